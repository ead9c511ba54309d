package system

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/scsi"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/daemon/service"
)

// Unfencer returns the object that restores this host's access to storage after the host was fenced.
func (r Real) Unfencer(fences map[haven.HostID][][]power.Device, storage map[haven.HostID][]power.Device, boot haven.BootID) vms.Unfencer {
	return vms.Unfencer{
		Devices: append(slices.Concat(fences[r.Host]...), storage[r.Host]...), Boot: boot, Log: r.Log,
		DoneFile: filepath.Join(filepath.Dir(handover.WatchdogFile), "unfenced"), DomainDir: "/run/libvirt/qemu",
		Harmless: r.checkFirstReservation,
	}
}

// checkFirstReservation returns an error if a LUN has no reservation while other hosts run VMs, as
// after an array has lost it. The on command of fence_scsi and fence_mpath would reserve the LUN,
// which then rejects the writes of every host without a key.
func (r Real) checkFirstReservation(ctx context.Context, d power.Device) error {
	if _, reserves := r.Config.Hosts[r.Host].Fencing.Devices[d.Name].Command.Reservation(); !reserves {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, d.SessionLimit())
	defer cancel()
	unreserved := power.ExamineDriver(limited, d.Driver)
	if !errors.Is(unreserved, scsi.ErrNoReservation) {
		return nil // The on command reports a LUN that cannot be used.
	}
	hosts, err := r.othersWithVMs(ctx)
	if err != nil {
		return fmt.Errorf("find out whether other hosts run VMs: %w", err)
	}
	if len(hosts) > 0 {
		return fmt.Errorf("this host was not registered, because that could cut off the VMs on %s: %w", strings.Join(hosts, ", "), unreserved)
	}
	return nil
}

// Unfence restores this host's storage access without an agent, for the time before libvirt starts.
func (r Real) Unfence(ctx context.Context) error {
	if _, ok := r.Config.Host(r.Host); !ok {
		return fmt.Errorf("host %q is not in the hosts section of the configuration; add it, or set the name with --host", r.Host)
	}
	boot, err := service.BootID(r.BootIDFile)
	if err != nil {
		return err
	}
	secrets := r.cachedSecrets()
	fences, err := r.Fences(secrets)
	if err != nil {
		return err
	}
	storage, err := r.StorageFences(secrets)
	if err != nil {
		return err
	}
	return r.Unfencer(fences, storage, boot).Run(ctx)
}
