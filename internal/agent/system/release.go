package system

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/handover"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// ReleaseVMs hands this host's VMs back to libvirt for 'haven reset', which then moves the boot gate's
// list aside. The configuration may be missing or broken.
func ReleaseVMs(ctx context.Context, which handover.AutostartScope, configPath string, out io.Writer) (err error) {
	dataDir, err := config.DataDir(configPath)
	if err != nil {
		return err
	}
	if which != handover.AutostartCheckOnly {
		unlock, err := lockDir(dataDir)
		if err != nil {
			return err
		}
		defer unlock() //nolint:errcheck // The lock also ends with the process.
	}
	all, err := vms.AutostartFile(filepath.Join(dataDir, vms.AutostartFileName)).Load()
	if err != nil {
		return fmt.Errorf("%w; move the file away, and set the VMs' autostart yourself", err)
	}
	cfg, err := config.LoadLocal(configPath)
	if err != nil {
		cfg = config.Default(config.ProfileNormal)
	}
	virt := libvirt.New(libvirt.Options{Socket: cfg.Libvirt.Socket, Net: netx.Real{}})
	defer virt.Close()
	boot, err := service.BootID("")
	if err != nil {
		return err
	}
	if err := releaseVMs(ctx, which, all, boot, virt.SetAutostart, out); err != nil || which == handover.AutostartCheckOnly {
		return err
	}
	listing, cancel := context.WithTimeout(ctx, vms.DefinitionTimeout)
	defer cancel()
	if inv, err := virt.Inventory(listing); err == nil {
		nameVMsWithoutAutostart(inv, which, all, boot, out)
	} else if len(all) > 0 {
		fmt.Fprintf(out, "Some running VMs may have no autostart; libvirt failed: %v. To list them, run: virsh list --no-autostart\n", err)
	}
	return hook.System(configPath, dataDir).SaveScriptList(hook.GuardState{Mode: config.GuardOff})
}

// isOwn reports whether a scope gives a VM back to this host's libvirt.
func isOwn(which handover.AutostartScope, was vms.AutostartRecord, boot haven.BootID) bool {
	return (which == handover.AutostartAll && was.Here) || (which == handover.AutostartCurrentBoot && was.OwnedInBoot(boot))
}

// nameVMsWithoutAutostart names the running VMs that nothing will start after the next boot. It leaves out those that
// may belong to another host, which releaseVMs names with that warning.
func nameVMsWithoutAutostart(inv haven.Inventory, which handover.AutostartScope, all map[haven.VMID]vms.AutostartRecord, boot haven.BootID, out io.Writer) {
	var names []string
	for _, info := range inv.VMs {
		was, known := all[info.ID]
		belongsHere := !known || (was.Recorded && !was.Deferred) || isOwn(which, was, boot)
		ordinary := info.Persistent && info.Manager == ""
		if belongsHere && ordinary && info.State.Present() && !info.Autostart {
			names = append(names, info.Name)
		}
	}
	if len(names) > 0 {
		slices.Sort(names)
		fmt.Fprintf(out, "These running VMs have no autostart, and stay off after a reboot: %s. To change that, run for each: virsh autostart NAME\n", plain.Join(names))
	}
}

// releaseVMs restores the autostart of the VMs that this host owns. For the other VMs it switches
// autostart off once more, because the boot gate will no longer do so (P1). With handover.AutostartCheckOnly it
// changes nothing, and returns an error if this host owns protected VMs.
func releaseVMs(ctx context.Context, which handover.AutostartScope, all map[haven.VMID]vms.AutostartRecord, boot haven.BootID,
	set func(context.Context, haven.VMID, bool) error, out io.Writer,
) error {
	var owned []string
	for _, id := range slices.Sorted(maps.Keys(all)) {
		was := all[id]
		if which == handover.AutostartCheckOnly {
			if was.OwnedInBoot(boot) {
				owned = append(owned, was.Name)
			}
			continue
		}
		if was.Recorded && !was.Deferred { // libvirt has its autostart.
			continue
		}
		if was.Lost { // It is no longer protected, so its autostart is the operator's.
			fmt.Fprintf(out, "%s did not get its autostart back. If it belongs here, run: virsh autostart %s\n", was.Name, plain.ShellQuote(was.Name))
			continue
		}
		own := isOwn(which, was, boot)
		if own && !was.Autostart {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, vms.DefinitionTimeout)
		err := set(limited, id, own)
		cancel()
		switch {
		case errors.Is(err, haven.ErrNotFound):
		case err != nil && own:
			return fmt.Errorf("cannot restore the autostart of %s: %w", was.Name, err)
		case err != nil:
			fmt.Fprintf(out, "%s may run on another host. Make sure that it does not start here; libvirt failed: %v.\n", was.Name, err)
		case own:
			fmt.Fprintf(out, "%s has its autostart back.\n", was.Name)
		case was.Autostart:
			fmt.Fprintf(out, "%s may run on another host, so its autostart stays off. If it belongs here, run: virsh autostart %s\n", was.Name, plain.ShellQuote(was.Name))
		default:
			fmt.Fprintf(out, "%s may run on another host. Check that before you start it here.\n", was.Name)
		}
	}
	if len(owned) > 0 {
		return fmt.Errorf("the cluster protects VMs on this host: %s", plain.JoinAtMost(owned, 5))
	}
	return nil
}
