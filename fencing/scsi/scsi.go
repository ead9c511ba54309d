// Package scsi verifies the "off" of the fence agents fence_scsi and fence_mpath, which
// use SCSI-3 persistent reservations.
//
// These agents report off whenever they do not find the host's key on the LUNs. But a LUN
// rejects writes of a host without a key only while it is reserved. It is not before the
// first host registers, or after the array has restarted and lost its reservations. The
// agents also compare keys as text, and so miss one that is spelled another way.
package scsi

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// ErrNoReservation is returned for a LUN that nobody has reserved. It comes with fencing.ErrUnfit.
var ErrNoReservation = errors.New("no reservation")

// Runner runs a program once, with a time limit.
type Runner interface {
	Run(ctx context.Context, args []string, input string) (stdout, stderr []byte, err error)
}

// Config describes one host's registration.
type Config struct {
	// Agent drives the fence agent.
	Agent fencing.Driver
	// Persist runs sg_persist or mpathpersist. Only commands that read are sent.
	Persist Runner
	// Blockdev runs blockdev.
	Blockdev Runner
	// Devices are the LUNs' block devices.
	Devices []string
	// Key is the host's reservation key.
	Key uint64
}

// Driver is a fencing.Driver that reports off only if the LUNs reject the host's writes.
type Driver struct{ cfg Config }

var (
	_ fencing.Driver   = (*Driver)(nil)
	_ fencing.Examiner = (*Driver)(nil)
)

// New checks the configuration and returns a driver. It runs nothing.
func New(cfg Config) (*Driver, error) {
	if cfg.Agent == nil || cfg.Persist == nil || cfg.Blockdev == nil || len(cfg.Devices) == 0 || cfg.Key == 0 {
		return nil, errors.New("scsi: an agent, both programs, a device and a key other than 0 are needed")
	}
	return &Driver{cfg}, nil
}

// Power reports on if the host's key is registered on any LUN, and off if it is on none and
// all are reserved. It reads the LUNs itself, which is also faster than the agent's status.
func (d *Driver) Power(ctx context.Context) (fencing.Reading, error) {
	start := time.Now()
	state, err := d.state(ctx)
	return fencing.Reading{State: state, Start: start, Finish: time.Now()}, err
}

func (d *Driver) state(ctx context.Context) (haven.PowerState, error) {
	for _, device := range d.cfg.Devices {
		registered, err := d.registered(ctx, device)
		if err != nil {
			return haven.PowerUnknown, err
		}
		if registered {
			return haven.PowerOn, nil
		}
	}
	if err := d.checkReserved(ctx); err != nil {
		return haven.PowerUnknown, err
	}
	return haven.PowerOff, nil
}

// Set runs the agent. After ActionOff it checks that the host is cut off.
func (d *Driver) Set(ctx context.Context, action haven.FenceAction, permit fencing.Permit) error {
	d.clearAttentions(ctx)
	err := d.cfg.Agent.Set(ctx, action, permit)
	if action != haven.ActionOff {
		return err
	}
	if err != nil {
		return unreachable(err)
	}
	state, err := d.state(ctx)
	if state == haven.PowerOn {
		return fmt.Errorf("the fence agent reported success, but key %x is still registered; write the key in lower case, without 0x and leading zeros", d.cfg.Key)
	}
	return err
}

// Examine checks that all LUNs are reserved, and runs the agent's own test.
func (d *Driver) Examine(ctx context.Context) error {
	if err := d.checkReserved(ctx); err != nil {
		return err
	}
	if e, ok := d.cfg.Agent.(fencing.Examiner); ok {
		return e.Examine(ctx)
	}
	return nil
}

// Drain is for the host that was cut off, after it has stopped its stale copies. It empties the
// page cache of the LUNs while they still reject writes, so that nothing old is written later.
func (d *Driver) Drain(ctx context.Context) error {
	if _, stderr, err := d.cfg.Blockdev.Run(ctx, append([]string{"--flushbufs"}, d.cfg.Devices...), ""); err != nil {
		return fmt.Errorf("discard cached writes: %w: %.200q", err, strings.TrimSpace(string(stderr)))
	}
	return nil
}

// Identity is empty, because a key belongs to no machine.
func (d *Driver) Identity(context.Context) (fencing.GUID, error) { return "", nil }

// What sg_persist and mpathpersist print.
var (
	keyCount    = regexp.MustCompile(`(?i)(\d+|NO) registered reservation key`)
	keyLine     = regexp.MustCompile(`(?m)^\s+0x([0-9a-fA-F]{1,16})\s*$`)
	reservation = regexp.MustCompile(`(?i)\bkey\s*=\s*0x[0-9a-f]+`)
)

func (d *Driver) registered(ctx context.Context, device string) (bool, error) {
	out, err := d.read(ctx, "-k", device)
	if err != nil {
		return false, fmt.Errorf("read the registered keys of %s: %w", device, err)
	}
	count, keys := keyCount.FindStringSubmatch(out), keyLine.FindAllStringSubmatch(out, -1)
	for _, k := range keys {
		if key, _ := strconv.ParseUint(k[1], 16, 64); key == d.cfg.Key {
			return true, nil
		}
	}
	// The key is absent only if the whole list was understood.
	if count == nil || strings.Replace(count[1], "NO", "0", 1) != strconv.Itoa(len(keys)) {
		return false, fmt.Errorf("read the registered keys of %s: unexpected output %.200q", device, out)
	}
	return false, nil
}

// checkReserved accepts a reservation of any type, because each rejects writes of hosts
// without a key.
func (d *Driver) checkReserved(ctx context.Context) error {
	for _, device := range d.cfg.Devices {
		out, err := d.read(ctx, "-r", device)
		if err != nil {
			return fmt.Errorf("read the reservation of %s: %w", device, err)
		}
		if !reservation.MatchString(out) {
			return fmt.Errorf("%w: %s has %w, so every host can write to it; suspend the VMs that use it, run the fence agent's on action on each host, and resume them",
				fencing.ErrUnfit, device, ErrNoReservation)
		}
	}
	return nil
}

// read sends one PERSISTENT RESERVE IN command. A change of the reservations makes the LUN
// answer the next command with a unit attention instead, so that one is sent again.
func (d *Driver) read(ctx context.Context, action, device string) (string, error) {
	const attentionsMax = 4
	for attentions := 0; ; attentions++ {
		stdout, stderr, err := d.cfg.Persist.Run(ctx, []string{"-i", action, "-d", device}, "")
		if err == nil {
			return string(stdout), nil
		}
		if attentions == attentionsMax || !strings.Contains(strings.ToLower(string(stderr)), "unit attention") {
			return "", unreachable(fmt.Errorf("%w: %.200q", err, strings.TrimSpace(string(stderr))))
		}
	}
}

// clearAttentions consumes the LUNs' pending unit attentions. fence_scsi clears only one and
// fails on the next, and newer versions cause more of them by preempting their own key.
func (d *Driver) clearAttentions(ctx context.Context) {
	for _, device := range d.cfg.Devices {
		if _, err := d.read(ctx, "-k", device); err != nil {
			return // The agent reports a LUN that cannot be used.
		}
	}
}

// unreachable classifies the failure of a program, so that the master tries another host. This
// one may have no path to the LUN or no key on it, as a witness does.
func unreachable(err error) error {
	if fencing.FailureOf(err) != fencing.FailureOther {
		return err
	}
	return fmt.Errorf("%w: %w", fencing.ErrUnreachable, err)
}
