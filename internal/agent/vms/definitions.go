package vms

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

// Instructions are the master's instructions for the definitions on this host.
type Instructions struct {
	At        time.Time
	Protected []haven.VMStanding
	setAside  []haven.VMID
}

// Limits of changes to definitions.
const (
	// KeepTimeout bounds one change to a definition.
	KeepTimeout = 5 * time.Second
	// instructionsTTL is how long instructions stay valid. The next report brings new ones.
	instructionsTTL = 2 * time.Second
)

// Run applies the master's instructions until ctx ends. It is separate from the report loop, so
// that a hung libvirt does not make the host look silent (P8).
func (df *Definitions) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case w := <-df.instructions:
			if df.d.Hypervisor != nil {
				df.disableAutostarts(ctx, w)
				df.GiveBack(ctx, w)
				df.setAside(ctx, w)
			}
		}
	}
}

// ServeTakeOver disables a VM's autostart in libvirt, after saving the previous setting on disk.
// Only the master may ask.
func (df *Definitions) ServeTakeOver(ctx context.Context, from haven.HostID, q peer.TakeOverRequest) (peer.TakeOverAnswer, error) {
	var ans peer.TakeOverAnswer
	if df.d.Hypervisor == nil {
		return ans, haven.ErrNotFound
	}
	if master, known := df.d.Consensus.Master(); known && from != master {
		return ans, fmt.Errorf("take over the start of VM %s for %s: the master is %s: %w", q.VM, from, master, haven.ErrNotMaster)
	}
	if err := df.d.Executor.See(q.Term); err != nil {
		return ans, err
	}
	ctx, cancel := context.WithTimeout(ctx, KeepTimeout)
	defer cancel()
	info, ok := df.d.Inventory.Refresh(ctx).Find(q.VM)
	if !ok {
		return ans, fmt.Errorf("take over the start of VM %s: %w", q.VM, haven.ErrNotFound)
	}
	if err := df.refuseManaged(q.VM); err != nil {
		return ans, err
	}
	was, err := df.takeAutostart(ctx, info, haven.VMStanding{VM: q.VM, Here: true})
	return peer.TakeOverAnswer{Autostart: was.Autostart}, err
}

// takeAutostart records that Haven starts a VM, and disables its autostart.
func (df *Definitions) takeAutostart(ctx context.Context, info haven.VMInfo, vm haven.VMStanding) (Taken, error) {
	was, err := df.Taken.Take(ctx, info, vm, func() error {
		err := df.d.Hypervisor.SetAutostart(ctx, info.ID, false)
		if err == nil {
			df.d.Log.Info("autostart was switched off, Haven starts this VM now", "vm", info.Name)
		}
		return err
	})
	if err != nil {
		return was, fmt.Errorf("take over the start of VM %s: %w", info.Name, err)
	}
	return was, nil
}

// disableAutostarts disables the autostart of all protected VMs. It runs on every instruction,
// because a user may have enabled it again.
func (df *Definitions) disableAutostarts(ctx context.Context, w Instructions) {
	inv, _, _, _ := df.d.Inventory.Get()
	for _, vm := range w.Protected {
		info, ok := inv.Find(vm.VM)
		if !ok || time.Since(w.At) > instructionsTTL {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, KeepTimeout)
		_, err := df.takeAutostart(ctx, info, vm)
		if err != nil {
			df.d.Throttle.Warn(ctx, df.d.Log, "take-over/"+string(vm.VM),
				"autostart of a protected VM could not be switched off", "vm", info.Name, "error", err)
		}
		if vm.Define && !info.Persistent {
			df.define(ctx, info)
		}
		cancel()
	}
}

// define makes a transient VM that migrated here persistent.
func (df *Definitions) define(ctx context.Context, info haven.VMInfo) {
	if err := df.d.Hypervisor.Keep(ctx, info.ID); err != nil {
		df.d.Throttle.Warn(ctx, df.d.Log, "define/"+string(info.ID),
			"VM arrived without its definition, and none could be made here: it stays defined where it came from", "vm", info.Name, "error", err)
		return
	}
	df.d.Log.Info("VM arrived without its definition, and was defined here", "vm", info.Name, "uuid", info.ID)
}

// GiveBack restores the autostart of VMs that are no longer protected.
func (df *Definitions) GiveBack(ctx context.Context, w Instructions) {
	inv, _, _, _ := df.d.Inventory.Get()
	asking, cancel := context.WithTimeout(ctx, KeepTimeout)
	free, err := df.Taken.Unprotected(asking, w, inv)
	cancel()
	if err != nil {
		return // The lock's holder is stuck on the disk, and reports its own error.
	}
	for id, was := range free {
		info, listed := inv.Find(id)
		if time.Since(w.At) > instructionsTTL {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, KeepTimeout)
		err := df.Taken.giveBack(ctx, id, func() error {
			if !listed || !was.Here || !was.Autostart || info.Autostart {
				return nil
			}
			if !was.Ours(df.d.Boot) {
				df.d.Notices.Publish(recovery.Notice{
					Kind: notify.KindAutostartLost, Alarm: true, Host: df.d.Host, VM: id, About: string(df.d.Boot),
					Text: fmt.Sprintf("%s is not protected, and may have been started elsewhere while %s was down: its autostart stays off", was.Name, df.d.Host),
				})
				return nil
			}
			df.d.Log.Info("VM is not protected any more, its autostart is switched on as it was", "vm", was.Name)
			return df.d.Hypervisor.SetAutostart(ctx, id, true)
		})
		cancel()
		if err != nil {
			df.d.Throttle.Warn(ctx, df.d.Log, "give-back/"+string(id),
				"autostart of a VM that is not protected any more could not be given back", "vm", was.Name, "error", err)
		}
	}
}

// AsideDir returns the directory that keeps the definitions removed from this host.
func AsideDir(cfg *config.Config) string { return filepath.Join(cfg.DataDir, "set-aside") }

// setAside removes stale definitions of VMs that run elsewhere.
func (df *Definitions) setAside(ctx context.Context, w Instructions) {
	for _, id := range w.setAside {
		inv, _, _, _ := df.d.Inventory.Get()
		info, listed := inv.Find(id)
		if !listed || info.Manager != "" || inv.Has(id) != haven.No || df.orderPending(id) || time.Since(w.At) > instructionsTTL {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, KeepTimeout)
		err := df.d.Hypervisor.SetAside(ctx, id)
		cancel()
		if err != nil {
			df.d.Throttle.Warn(ctx, df.d.Log, "set-aside/"+string(id), "stale definition could not be set aside", "vm", id, "error", err)
			continue
		}
		df.d.Log.Info("stale definition of a VM that runs elsewhere was set aside",
			"vm", info.Name, "uuid", id, "kept_in", AsideDir(df.d.Config))
	}
}

// orderPending reports whether this host has an unfinished order for the VM.
func (df *Definitions) orderPending(id haven.VMID) bool {
	all, _ := df.d.Executor.Reports()
	for _, r := range all {
		if r.VM == id && !r.Status.Final() {
			return true
		}
	}
	return false
}

// Follow takes the master's latest instructions for the definitions on this host. Only the
// report loop calls it.
func (df *Definitions) Follow(protected []haven.VMStanding, setAside []haven.VMID) {
	protected = df.withoutManaged(protected)
	df.Protects.Store(&protected)
	select { // There is no other sender, so the channel has room after this.
	case <-df.instructions:
	default:
	}
	df.instructions <- Instructions{time.Now(), protected, setAside}
}

// protectedVMs returns the VMs that the master last reported as protected here, or nil if it has not yet.
func (df *Definitions) protectedVMs() *[]haven.VMStanding { return df.Protects.Load() }

// ProtectedHere returns a function that reports whether a VM is in the master's latest list of
// protected VMs.
func (df *Definitions) ProtectedHere() func(haven.VMID) bool {
	protected := df.protectedVMs()
	return func(id haven.VMID) bool {
		return protected != nil && slices.ContainsFunc(*protected, func(s haven.VMStanding) bool { return s.VM == id })
	}
}

// Keeper changes VM definitions on this host.
type Keeper interface {
	// SetAutostart sets whether libvirt starts the VM at boot.
	SetAutostart(ctx context.Context, id haven.VMID, on bool) error
	// Keep makes a transient VM persistent, with its current configuration.
	Keep(ctx context.Context, id haven.VMID) error
	// SetAside removes the definition of a VM that moved away. It must fail if the VM is active.
	SetAside(ctx context.Context, id haven.VMID) error
}

// refuseManaged returns an error if a VM on this host belongs to a cloud manager. A master of an
// older version does not know that.
func (df *Definitions) refuseManaged(id haven.VMID) error {
	inv, _, _, _ := df.d.Inventory.Get()
	if info, _ := inv.Find(id); info.Manager != "" {
		return api.Refused("%s belongs to %s", info.Name, info.Manager.Title())
	}
	return nil
}

// withoutManaged drops the cloud managers' guests from what the master says is protected here.
func (df *Definitions) withoutManaged(protected []haven.VMStanding) []haven.VMStanding {
	inv, _, _, _ := df.d.Inventory.Get()
	if !slices.ContainsFunc(inv.VMs, func(info haven.VMInfo) bool { return info.Manager != "" }) {
		return protected
	}
	return slices.DeleteFunc(slices.Clone(protected), func(s haven.VMStanding) bool {
		info, _ := inv.Find(s.VM)
		return info.Manager != ""
	})
}

// statuses returns the status of the protected VMs on this host. The master's latest instructions
// take precedence over the local copy of the ledger, if there is one.
func (df *Definitions) statuses(inv haven.Inventory) map[haven.VMID]haven.VMStanding {
	all := map[haven.VMID]haven.VMStanding{}
	df.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range recovery.Instruct(s, df.d.Host, inv, df.d.Evidence.InventoryOf).Protected {
			all[vm.VM] = vm
		}
	})
	if protected := df.protectedVMs(); protected != nil {
		for _, vm := range *protected {
			all[vm.VM] = vm
		}
	}
	return all
}
