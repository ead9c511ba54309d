package command

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// Completion returns how long Set may need for an off command that must complete, and
// zero for any other device.
func (d *Driver) Completion() time.Duration {
	if d.cfg.OffTimeout == 0 {
		return 0
	}
	return d.cfg.Timeout + d.timeout(On) + d.timeout(Off)
}

// timeout limits one run. sbd waits for msgwait after any message, also after "clear".
func (d *Driver) timeout(a Action) time.Duration {
	if (a == Off && d.cfg.OffTimeout > 0) || (a == On && d.cfg.SBD) {
		return d.cfg.OffTimeout
	}
	return d.cfg.Timeout
}

// liftAgentTimeout sets the fence agent's power_timeout above the driver's own timeout. When
// power_timeout expires (30 s by default), fence_sbd kills sbd, finds its message in the host's
// slot on the SBD disk, and reports success too early.
func (d *Driver) liftAgentTimeout(options map[string]string) {
	maps.DeleteFunc(options, func(name, _ string) bool { return strings.ReplaceAll(name, "-", "_") == "power_timeout" })
	options["power_timeout"] = strconv.Itoa(int((max(d.cfg.OffTimeout, d.cfg.Timeout) + time.Minute).Seconds()))
}

// completeOff runs an off command that waits until the host must be down.
func (d *Driver) completeOff(ctx context.Context, permit fencing.Permit) error {
	if d.cfg.Words[Off] == "" {
		return fmt.Errorf("%w: %s has no off action", fencing.ErrUnsupported, d.cfg.Program)
	}
	if d.isStorageAgent.Load() {
		return fmt.Errorf("%w: %w", fencing.ErrUnsupported, d.storageAgentError())
	}
	if err := d.clearEarlierOff(ctx, permit); err != nil {
		return err
	}
	if err := permit.Check(ctx); err != nil {
		return err
	}
	_, out, err := d.output(ctx, Off)
	if err != nil {
		return fmt.Errorf("run %s for off: %w", d.cfg.Program, err)
	}
	// Another off command may have started since the status was read.
	if bytes.Contains(out.kept(), []byte("Already OFF")) {
		return d.alreadyOffError()
	}
	return nil
}

// clearEarlierOff handles an earlier off command that may not have completed, for example because
// its master died. A fence agent that finds the status off would succeed without waiting. For sbd,
// the "on" action clears the old message. With any other agent "on" might start the host, so
// clearEarlierOff returns an error instead.
func (d *Driver) clearEarlierOff(ctx context.Context, permit fencing.Permit) error {
	if d.cfg.Words[Status] == "" || (d.cfg.Style != StyleAgent && !d.cfg.SBD) {
		return nil
	}
	// An unknown status does not stop the command: not every agent has one, and fence_sbd
	// refuses it when one of several disks is lost.
	if r, _ := d.Power(ctx); r.State != haven.PowerOff {
		return nil
	}
	if d.cfg.SBD {
		return d.command(ctx, On, permit)
	}
	return d.alreadyOffError()
}

func (d *Driver) alreadyOffError() error {
	return fmt.Errorf("%w: %s already reports off, so its off command does not wait for the host", fencing.ErrRejected, d.cfg.Program)
}
