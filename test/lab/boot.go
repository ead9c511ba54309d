package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

// RestorePolicy is what a host does when its mains power returns.
type RestorePolicy string

// The restore policies, with ipmitool's names.
const (
	RestoreOn       RestorePolicy = "always-on"
	RestoreOff      RestorePolicy = "always-off"
	RestorePrevious RestorePolicy = "previous" // on, if it was on when the power failed
)

// Boot describes how a host and its BMC start. With the zero value they take no time.
type Boot struct {
	// POST is how long the host is silent after each power-on or reset, while its BMC reads "on".
	POST time.Duration
	// BMC is how long the BMC is silent after mains power returns. The host does not wait for it.
	BMC time.Duration
	// Restore may be empty. The host then stays off after [Host.RestoreMains], and boots when an
	// outlet is switched on.
	Restore RestorePolicy
}

// Check returns what is wrong with b, if anything.
func (b Boot) Check() error {
	if b.POST < 0 || b.BMC < 0 {
		return fmt.Errorf("boot times %s and %s: want 0 or more", b.POST, b.BMC)
	}
	if !slices.Contains([]RestorePolicy{"", RestoreOn, RestoreOff, RestorePrevious}, b.Restore) {
		return fmt.Errorf("restore policy %q: want %s, %s or %s", b.Restore, RestoreOn, RestoreOff, RestorePrevious)
	}
	return nil
}

// SetBoot changes the host's later boots.
func (h *Host) SetBoot(b Boot) error {
	if err := b.Check(); err != nil {
		return err
	}
	return writeJSON(h.chassis().bootFile(), b)
}

func (c chassis) bootFile() string { return filepath.Join(c.spec.hostDir(c.host), "boot.json") }

// outageFile exists while the host has no mains power, and records whether it was on before.
func (c chassis) outageFile() string { return filepath.Join(c.spec.hostDir(c.host), "outage.json") }

func (c chassis) boot() (Boot, error) {
	var b Boot
	if err := readJSON(c.bootFile(), &b); err != nil && !errors.Is(err, os.ErrNotExist) {
		return Boot{}, err
	}
	return b, nil
}

// recordOutage must be called before the host loses its mains power.
func (c chassis) recordOutage() error {
	if begun, err := isThere(c.outageFile()); begun || err != nil {
		return err
	}
	on, err := c.power()
	if err != nil {
		return err
	}
	return writeJSON(c.outageFile(), on)
}

// endOutage reports whether the host's restore policy now powers it on.
func (c chassis) endOutage(policy RestorePolicy) (bool, error) {
	var wasOn bool
	if err := errors.Join(readJSON(c.outageFile(), &wasOn), os.Remove(c.outageFile())); err != nil && !errors.Is(err, os.ErrNotExist) {
		return false, err
	}
	return policy == RestoreOn || policy == RestorePrevious && wasOn, nil
}

// powerReturns starts the BMC and applies the restore policy, or fallback if the host has none.
// The caller holds the chassis lock.
func (c chassis) powerReturns(ctx context.Context, fallback RestorePolicy) ([]*daemon, error) {
	h, err := c.spec.host(c.host)
	if err != nil {
		return nil, err
	}
	boot, err := c.boot()
	if err != nil {
		return nil, err
	}
	bmc, bmcErr := c.spec.bmcOn(ctx, h, boot.BMC)
	var host *daemon
	on, hostErr := c.endOutage(cmp.Or(boot.Restore, fallback))
	if on {
		host, hostErr = c.onLocked(ctx)
	}
	return slices.DeleteFunc([]*daemon{bmc, host}, func(d *daemon) bool { return d == nil }), errors.Join(bmcErr, hostErr)
}

// runPOST waits in the host's init, so that a power-off ends the boot, and then connects the host.
func (c chassis) runPOST(ctx context.Context, length time.Duration) error {
	if length == 0 {
		return nil // onLocked has connected it.
	}
	if !sleep.For(ctx, length) {
		return errors.New("the power button was pressed during the POST")
	}
	ctx, cancel := context.WithTimeout(ctx, powerTimeout)
	defer cancel()
	unlock, err := c.lock(ctx) // A power-off that has begun must leave the links down.
	if err != nil {
		return err
	}
	defer unlock()
	return errors.Join(setLinks("/proc/self/ns/net", true, networks()...), ipBatch(ctx, "", defaultRoute))
}
