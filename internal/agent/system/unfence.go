package system

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/agent/vms"
	"github.com/haven-ha/haven/internal/handover"
	"github.com/haven-ha/haven/internal/sys/service"
)

// Unfencer returns this host's unfencer.
func (r Real) Unfencer(fences map[haven.HostID][][]power.Device, storage map[haven.HostID][]power.Device, boot haven.BootID) vms.Unfencer {
	return vms.Unfencer{
		Devices: append(slices.Concat(fences[r.Host]...), storage[r.Host]...), Boot: boot, Log: r.Log,
		DoneFile: filepath.Join(filepath.Dir(handover.WatchdogFile), "unfenced"), DomainDir: "/run/libvirt/qemu",
	}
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
