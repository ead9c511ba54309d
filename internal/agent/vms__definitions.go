package agent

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

// standing is what a master wants of this host's definitions.
type standing struct {
	at        time.Time
	protected []haven.VMStanding
	setAside  []haven.VMID
}

// keepTimeout bounds one change of a definition's standing, and keepFor how long
// what the master wanted counts: the next report brings it anew.
const (
	keepTimeout = 5 * time.Second
	keepFor     = 2 * time.Second
)

// keepLoop carries out what masters want of this host's definitions. It is not
// done between two reports: a VM manager that hangs must not make the host look
// silent (P8).
func (df *vmsDefinitions) keepLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case w := <-df.standing:
			if df.d.Hypervisor != nil {
				df.keepStarts(ctx, w)
				df.giveBack(ctx, w)
				df.setAside(ctx, w)
			}
		}
	}
}

// TakeOver takes the start of a VM over from the VM manager. What it was is on disk
// before it is changed. Only who leads may ask.
func (df *vmsDefinitions) TakeOver(ctx context.Context, from haven.HostID, q peer.TakeOverRequest) (peer.TakeOverAnswer, error) {
	var ans peer.TakeOverAnswer
	if df.d.Hypervisor == nil {
		return ans, haven.ErrNotFound
	}
	if master, known := df.d.Consensus.master(); known && from != master {
		return ans, fmt.Errorf("take over the start of VM %s for %s: the master is %s: %w", q.VM, from, master, haven.ErrNotMaster)
	}
	if err := df.d.Executor.See(q.Term); err != nil {
		return ans, err
	}
	ctx, cancel := context.WithTimeout(ctx, keepTimeout)
	defer cancel()
	info, ok := df.d.Inventory.fresh(ctx).Find(q.VM)
	if !ok {
		return ans, fmt.Errorf("take over the start of VM %s: %w", q.VM, haven.ErrNotFound)
	}
	if err := df.refuseManaged(q.VM); err != nil {
		return ans, err
	}
	was, err := df.takeStart(ctx, info, haven.VMStanding{VM: q.VM, Here: true})
	return peer.TakeOverAnswer{Autostart: was.Autostart}, err
}

// takeStart remembers a VM whose start is Haven's, and switches its autostart off.
func (df *vmsDefinitions) takeStart(ctx context.Context, info haven.VMInfo, told haven.VMStanding) (Taken, error) {
	was, err := df.taken.take(ctx, info, told, func() error {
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

// keepStarts takes the start of protected VMs out of the VM manager's hands, again
// and again: a user may have put it back.
func (df *vmsDefinitions) keepStarts(ctx context.Context, w standing) {
	inv, _, _, _ := df.d.Inventory.get()
	for _, told := range w.protected {
		info, ok := inv.Find(told.VM)
		if !ok || time.Since(w.at) > keepFor {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, keepTimeout)
		_, err := df.takeStart(ctx, info, told)
		if err != nil {
			df.d.Throttle.Warn(ctx, df.d.Log, "take-over/"+string(told.VM), "autostart of a protected VM could not be switched off", "vm", info.Name, "error", err)
		}
		if told.Define && !info.Persistent {
			df.define(ctx, info)
		}
		cancel()
	}
}

// define makes a definition of a VM that arrived without one.
func (df *vmsDefinitions) define(ctx context.Context, info haven.VMInfo) {
	if err := df.d.Hypervisor.Keep(ctx, info.ID); err != nil {
		df.d.Throttle.Warn(ctx, df.d.Log, "define/"+string(info.ID), "VM arrived without its definition, and none could be made here: it stays defined where it came from", "vm", info.Name, "error", err)
		return
	}
	df.d.Log.Info("VM arrived without its definition, and was defined here", "vm", info.Name, "uuid", info.ID)
}

// giveBack lets the VM manager start VMs again that are not protected any more, as
// it was before.
func (df *vmsDefinitions) giveBack(ctx context.Context, w standing) {
	inv, _, _, _ := df.d.Inventory.get()
	asking, cancel := context.WithTimeout(ctx, keepTimeout)
	free, err := df.taken.unprotected(asking, w, inv)
	cancel()
	if err != nil {
		return // what it waits for is told of when it is done
	}
	for id, was := range free {
		info, listed := inv.Find(id)
		if time.Since(w.at) > keepFor {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, keepTimeout)
		err := df.taken.giveBack(ctx, id, func() error {
			if !listed || !was.Here || !was.Autostart || info.Autostart {
				return nil
			}
			if !was.ours(df.d.Boot) {
				df.d.Notices.tellPeople(recovery.Notice{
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
			df.d.Throttle.Warn(ctx, df.d.Log, "give-back/"+string(id), "autostart of a VM that is not protected any more could not be given back", "vm", was.Name, "error", err)
		}
	}
}

// asideDir keeps definitions that were taken off this host.
func asideDir(cfg *config.Config) string { return filepath.Join(cfg.DataDir, "set-aside") }

// setAside takes stale definitions of VMs that run elsewhere off this host.
func (df *vmsDefinitions) setAside(ctx context.Context, w standing) {
	for _, id := range w.setAside {
		inv, _, _, _ := df.d.Inventory.get()
		info, listed := inv.Find(id)
		if !listed || info.Manager != "" || inv.Has(id) != haven.No || df.ordered(id) || time.Since(w.at) > keepFor {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, keepTimeout)
		err := df.d.Hypervisor.SetAside(ctx, id)
		cancel()
		if err != nil {
			df.d.Throttle.Warn(ctx, df.d.Log, "set-aside/"+string(id), "stale definition could not be set aside", "vm", id, "error", err)
			continue
		}
		df.d.Log.Info("stale definition of a VM that runs elsewhere was set aside", "vm", info.Name, "uuid", id, "kept_in", asideDir(df.d.Config))
	}
}

// ordered says whether an order for the VM is at work here.
func (df *vmsDefinitions) ordered(id haven.VMID) bool {
	all, _ := df.toOrders.reports()
	for _, r := range all {
		if r.VM == id && !r.Status.Final() {
			return true
		}
	}
	return false
}

// follow takes the master's latest instructions for the definitions on this host. Only the
// report loop calls it.
func (df *vmsDefinitions) follow(protected []haven.VMStanding, setAside []haven.VMID) {
	protected = df.withoutManaged(protected)
	df.protects.Store(&protected)
	select { // There is no other sender, so the channel has room after this.
	case <-df.standing:
	default:
	}
	df.standing <- standing{time.Now(), protected, setAside}
}

// protectedVMs returns the VMs that the master last reported as protected here, or nil if it has not yet.
func (df *vmsDefinitions) protectedVMs() *[]haven.VMStanding { return df.protects.Load() }

// protectedHere says which VMs the master told last to be protected.
func (df *vmsDefinitions) protectedHere() func(haven.VMID) bool {
	told := df.protectedVMs()
	return func(id haven.VMID) bool {
		return told != nil && slices.ContainsFunc(*told, func(s haven.VMStanding) bool { return s.VM == id })
	}
}

// Keeper changes the standing of definitions on this host.
type Keeper interface {
	// SetAutostart says whether the VM manager starts the VM by itself.
	SetAutostart(ctx context.Context, id haven.VMID, on bool) error
	// Keep makes a definition of an active VM that has none, as it is now.
	Keep(ctx context.Context, id haven.VMID) error
	// SetAside takes the definition of a VM that moved away off this host. It
	// must fail when the VM is active.
	SetAside(ctx context.Context, id haven.VMID) error
}

// refuseManaged returns an error if a VM on this host belongs to a cloud manager. A master of an
// older version does not know that.
func (df *vmsDefinitions) refuseManaged(id haven.VMID) error {
	inv, _, _, _ := df.d.Inventory.get()
	if info, _ := inv.Find(id); info.Manager != "" {
		return api.Refused("%s belongs to %s", info.Name, info.Manager.Title())
	}
	return nil
}

// withoutManaged drops the cloud managers' guests from what the master says is protected here.
func (df *vmsDefinitions) withoutManaged(protected []haven.VMStanding) []haven.VMStanding {
	inv, _, _, _ := df.d.Inventory.get()
	if !slices.ContainsFunc(inv.VMs, func(info haven.VMInfo) bool { return info.Manager != "" }) {
		return protected
	}
	return slices.DeleteFunc(slices.Clone(protected), func(s haven.VMStanding) bool {
		info, _ := inv.Find(s.VM)
		return info.Manager != ""
	})
}

// standings is how the protected VMs on this host stand, as the master told last. Of
// VMs that it did not tell of, an agent with a ledger knows from there.
func (df *vmsDefinitions) standings(inv haven.Inventory) map[haven.VMID]haven.VMStanding {
	all := map[haven.VMID]haven.VMStanding{}
	df.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range recovery.Instruct(s, df.d.Host, inv, df.d.Evidence.inventoryOf).Protected {
			all[vm.VM] = vm
		}
	})
	if told := df.protectedVMs(); told != nil {
		for _, vm := range *told {
			all[vm.VM] = vm
		}
	}
	return all
}
