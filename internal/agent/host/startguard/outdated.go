package startguard

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// isOrderedStart reports whether the hook was called for a start that this agent is making on the master's order.
// Matching the VM is not enough: a user's "virsh start" may reach libvirt just before the agent's start, while
// this host still has an old definition or a managed-save image of the VM.
func (g *Guard) isOrderedStart(s hook.StartRequest) bool {
	xml, calling := g.d.Orders.CallsLibvirtFor(s.VM)
	if !calling {
		return false
	}
	want, _ := libvirt.Drives(xml) // Both have been parsed before.
	have, _ := libvirt.Drives(s.XML)
	memoryFits := g.d.Orders.MayResume(s.VM) || !g.d.Hook.HasSavedMemory(s.Name)
	return libvirt.DiskSum(have) == libvirt.DiskSum(want) && memoryFits
}

// checkNotOutdated returns an error if a VM would start from an outdated definition or resume an outdated
// managed-save image (P10). The master has already reserved the VM for this host, so it cannot start elsewhere
// during the check.
func (g *Guard) checkNotOutdated(ctx context.Context, s hook.StartRequest, last *peer.LastRun) error {
	if last == nil || s.Override {
		return nil
	}
	start := "virsh start " + plain.ShellQuote(s.Name)
	oldMemory := (last.MemoryOutdated && g.d.Hook.HasSavedMemory(s.Name)) || g.savedBefore(s.Name, last.Began)
	if oldMemory {
		start += " --force-boot" // libvirt then deletes the image before it calls the hook.
	}
	if err := g.d.Orders.CheckHandStart(ctx, s.XML, *last, start); err != nil {
		if oldMemory {
			return hook.DataLossError("its saved memory on this host is older than its disks, and " + err.Error())
		}
		return err
	}
	if oldMemory {
		return hook.DataLossError("it has been started on another host since its memory was saved here, and resuming that would damage its disks. To discard the saved memory and boot it, run: " + start)
	}
	return nil
}

// savedBefore reports whether a VM has a managed-save image here that is older than a time, which may be zero.
func (g *Guard) savedBefore(name string, t time.Time) bool {
	if t.IsZero() {
		return false
	}
	savedAt := g.d.Hook.ManagedSaveTime(name)
	return !savedAt.IsZero() && savedAt.Before(t)
}
