package vms

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/recovery"
)

// Load reads which autostart flags earlier runs of this agent switched off, and which VMs they had left as candidates.
func (df *Definitions) Load() {
	df.takeovers = newTakeovers(df.d.AutostartStore, df.d.Boot, df.d.Log)
	if df.d.CandidatesFile != "" {
		df.candidates.load(df.d.CandidatesFile, time.Now())
	}
}

// ServeDisableAutostart disables a VM's autostart in libvirt, after saving the previous setting on disk.
// Only the master may ask.
func (df *Definitions) ServeDisableAutostart(ctx context.Context, from haven.HostID, q peer.DisableAutostartRequest) (peer.DisableAutostartAnswer, error) {
	var ans peer.DisableAutostartAnswer
	if df.d.Hypervisor == nil {
		return ans, haven.ErrNotFound
	}
	if master, known := df.d.Consensus.Master(); known && from != master {
		return ans, fmt.Errorf("take over autostart of VM %s for %s: the master is %s: %w", q.VM, from, master, haven.ErrNotMaster)
	}
	if err := df.d.Executor.See(q.Term); err != nil {
		return ans, err
	}
	ctx, cancel := context.WithTimeout(ctx, DefinitionTimeout)
	defer cancel()
	info, ok := df.d.Inventory.Refresh(ctx).Find(q.VM)
	if !ok {
		return ans, fmt.Errorf("take over autostart of VM %s: %w", q.VM, haven.ErrNotFound)
	}
	if err := df.refuseManaged(q.VM); err != nil {
		return ans, err
	}
	was, err := df.takeAutostart(ctx, info, haven.VMAssignment{VM: q.VM, Here: true})
	return peer.DisableAutostartAnswer{Autostart: was.Autostart}, err
}

// takeAutostart records that Haven starts a VM, and disables its autostart.
func (df *Definitions) takeAutostart(ctx context.Context, info haven.VMInfo, vm haven.VMAssignment) (AutostartRecord, error) {
	was, err := df.takeovers.Take(ctx, info, vm, func() error {
		err := df.d.Hypervisor.SetAutostart(ctx, info.ID, false)
		if err == nil {
			df.d.Log.Info("disabled libvirt autostart; Haven starts this VM now", "vm", info.Name)
		}
		return err
	})
	if err != nil {
		return was, fmt.Errorf("take over autostart of VM %s: %w", info.Name, err)
	}
	return was, nil
}

// disableAutostarts disables the autostart of all protected VMs. It runs on every instruction,
// because a user may have enabled it again.
func (df *Definitions) disableAutostarts(ctx context.Context, w instructions) {
	inv, _, _, _ := df.d.Inventory.Get()
	for _, vm := range w.Protected {
		info, ok := inv.Find(vm.VM)
		if !ok || time.Since(w.At) > instructionsTTL {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, DefinitionTimeout)
		_, err := df.takeAutostart(ctx, info, vm)
		if err != nil {
			df.d.Throttle.Warn(ctx, df.d.Log, "take-over/"+string(vm.VM),
				"autostart of a protected VM could not be switched off", "vm", info.Name, "error", err)
		}
		if vm.Define && !info.Persistent {
			df.makePersistent(ctx, info)
		}
		cancel()
	}
}

// restoreAutostarts restores the autostart of VMs that are no longer protected.
func (df *Definitions) restoreAutostarts(ctx context.Context, w instructions) {
	inv, _, _, _ := df.d.Inventory.Get()
	asking, cancel := context.WithTimeout(ctx, DefinitionTimeout)
	free, err := df.takeovers.unprotected(asking, w, inv)
	cancel()
	if err != nil {
		return // The lock's holder is stuck on the disk, and reports its own error.
	}
	for id, was := range free {
		info, listed := inv.Find(id)
		if time.Since(w.At) > instructionsTTL {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, DefinitionTimeout)
		err := df.restoreAutostart(ctx, id, was, listed && was.Autostart && !info.Autostart)
		cancel()
		if err != nil {
			df.d.Throttle.Warn(ctx, df.d.Log, "give-back/"+string(id),
				"cannot restore autostart of a VM that is no longer protected", "vm", was.Name, "error", err)
		}
	}
}

// restoreAutostart hands a VM that is no longer protected back to libvirt. missing is true if the VM is defined
// here, originally had autostart on, and has it off now. If this host has rebooted since it last owned the VM,
// the VM may run elsewhere. Autostart then stays off, and operators are notified (P1).
func (df *Definitions) restoreAutostart(ctx context.Context, id haven.VMID, was AutostartRecord, missing bool) error {
	switch {
	case missing && was.Lost:
		return nil
	case !missing || !was.Here:
		return df.takeovers.giveBack(ctx, id, func() error { return nil })
	case !was.OwnedInBoot(df.d.Boot):
		return df.takeovers.markLost(ctx, id, func() {
			df.d.Notices.Publish(recovery.Notice{
				Kind: notify.KindAutostartLost, Alarm: true, Host: df.d.Host, VM: id, DedupKey: string(df.d.Boot), Title: "The autostart of " + was.Name + " stays off",
				Text: fmt.Sprintf("%s is not protected, and may have been started elsewhere while %s was down: its autostart stays off", was.Name, df.d.Host),
			})
		})
	}
	return df.takeovers.giveBack(ctx, id, func() error {
		df.d.Log.Info("restoring autostart of a VM that is no longer protected", "vm", was.Name)
		return df.d.Hypervisor.SetAutostart(ctx, id, true)
	})
}

// LostAutostarts returns the names of unprotected VMs whose autostart Haven has left off. The caller
// must not change the result.
func (df *Definitions) LostAutostarts() []string { return *df.takeovers.lost.Load() }
