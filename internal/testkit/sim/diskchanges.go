package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

const (
	// diskChangeEvery is the mean time between two changes of VMs' disks in a random run.
	diskChangeEvery = 8 * time.Second
	// copyKnownAfter is how long a host must be able to report a block copy until Haven has to know it.
	copyKnownAfter = 6 * time.Second
	slowCopyTakes  = 10 * time.Second
)

// changeDisks switches VMs to other images at random moments, whatever state their hosts are in.
func (c *Cluster) changeDisks(until time.Duration) {
	r := rand.New(rand.NewPCG(c.s.Seed, 1<<40)) // Its own, so that the seed's faults stay the same.
	changes := []world.DiskChange{world.Snapshot, world.Snapshot, world.Snapshot, world.Commit, world.Commit, world.CommitAndKeep, world.Copy}
	var next func()
	next = func() {
		c.After(time.Duration(r.ExpFloat64()*float64(diskChangeEvery)), func() {
			if c.Now() < until && !c.ended.Load() {
				n, how := c.vms.any(r), changes[r.IntN(len(changes))]
				if how == world.Copy && n%2 == 0 {
					c.copySlowly(n, until)
				} else {
					c.ChangeDisk(n, how)
				}
				next()
			}
		})
	}
	next()
}

// copySlowly begins a block copy, and pivots it later unless that is after until.
func (c *Cluster) copySlowly(n int, until time.Duration) {
	if !c.ChangeDisk(n, world.BeginCopy) {
		return
	}
	c.After(slowCopyTakes, func() {
		if c.Now() < until && !c.ended.Load() {
			c.ChangeDisk(n, world.Copy)
		}
	})
}

// ChangeDisk switches the n-th VM to another image, and reports whether it could.
func (c *Cluster) ChangeDisk(n int, how world.DiskChange) bool {
	h := c.home(n)
	pivots := h != nil && h.Machine.Copying(VMID(n))
	if h == nil || !c.pool.writable(h.ID, DatastoreDir(c.DatastoreOf(n))) || !h.Machine.ChangeDisk(VMID(n), how) {
		return false
	}
	c.emit(Event{What: User, Host: h.ID, VM: VMID(n), Text: fmt.Sprintf("changes the disk of vm%d: %s", n, how)})
	if how == world.BeginCopy || (how == world.Copy && !pivots) {
		c.check.mu.Lock()
		c.check.copied[VMID(n)] = true
		c.check.unheard[VMID(n)]++
		c.check.mu.Unlock()
		c.followCopy(n, 0)
	}
	return true
}

// followCopy waits until Haven must know that a block copy has begun. Unlike the other changes it leaves no sign in
// the images, so P10 has a window for it. The pivot opens no new window; see docs/reference/changed-disks.md.
func (c *Cluster) followCopy(n int, heardFor time.Duration) {
	const every = 250 * time.Millisecond
	if heardFor += every; !c.reportsDisks(n) {
		heardFor = 0
	}
	if heardFor <= copyKnownAfter {
		c.After(every, func() { c.followCopy(n, heardFor) })
		return
	}
	c.check.mu.Lock()
	defer c.check.mu.Unlock()
	c.check.unheard[VMID(n)]--
}

// reportsDisks reports whether a VM runs on its owner, and that host's heartbeats reach a master.
func (c *Cluster) reportsDisks(n int) (owned bool) {
	h, master := c.home(n), c.Master()
	if h == nil || master == nil || master.frozen() || !h.Machine.Lists(VMID(n)) || !h.Up() && !h.helperUp() {
		return false
	}
	boot := h.Boot()
	c.Ledger(func(s *ledger.State) {
		vm := s.VMs[VMID(n)]
		owned = vm != nil && vm.Owner == h.ID && vm.OwnerBoot == boot
	})
	for _, s := range c.heartbeatStores() {
		if s.fault(h.ID) == "" && s.fault(master.ID) == "" && (!master.Witness || c.healthyFor(0)) {
			return owned
		}
	}
	return false
}

// outdatedStart checks a start from an old image or from old memory (P10). A restored ledger has
// forgotten block copies.
func (k *checker) outdatedStart(e Event) {
	inWindow := k.unheard[e.VM] > 0 || k.copied[e.VM] && k.ordered[e.VM].Term.Generation > 1
	covered := e.Order.Name == string(world.ByOrder) || e.Order.Name == string(world.ByUser) && k.guarded[e.VM]
	if covered && !inWindow {
		k.broken("P10", "%s", e.Text)
	}
}

// repairDefinitions is an operator who follows the advice for VMs that wait for their newer definition.
func (c *Cluster) repairDefinitions() {
	var held []ledger.VM
	c.Ledger(func(s *ledger.State) {
		for _, id := range s.VMIDs() {
			if vm := s.VMs[id]; vm.Phase != ledger.PhaseOwned && vm.Hold.Reason != "" && time.Since(vm.Hold.Since) > time.Minute {
				held = append(held, *vm)
			}
		}
	})
	for _, vm := range held {
		recorded, err := vm.Definition.Unpack()
		c.must(err)
		xml, h := c.World.WithNewestDisk(vm.ID, recorded), c.Host(vm.Owner)
		drives, err := libvirt.Drives(xml)
		c.must(err)
		recordIsRight := libvirt.DiskSum(drives) == vm.Facts.Source.DiskSum && !vm.Revision.Outdated
		if recordIsRight && suspectsSwitch(&vm) {
			c.trace.add(Event{At: c.Now(), What: User, VM: vm.ID, Text: "an operator confirms the recorded disks of " + vm.Name})
			_ = c.Operate(client.PathVM(string(vm.ID))+"/retry", client.Act{AcceptOldDisks: true})
		}
		if h == nil || recordIsRight || len(c.World.RunsOn(vm.ID)) > 0 || !h.Machine.UserDefine(xml) {
			continue
		}
		c.trace.add(Event{At: c.Now(), What: User, Host: h.ID, VM: vm.ID, Text: "an operator corrects the definition of " + vm.Name})
		if vm.Phase == ledger.PhaseFreed {
			_ = c.Operate(client.PathVM(string(vm.ID))+"/retry", client.Act{DefinitionFrom: h.ID})
		} else if vm.Hold.Reason == haven.HoldOrderUnknown {
			h.Machine.UserStartDefined(vm.ID)
		}
	}
}

// suspectsSwitch reports whether a VM is held for a block copy that was running, or for an image without its lock.
func suspectsSwitch(vm *ledger.VM) bool {
	signs := vm.Revision.Seen.Copying || len(vm.Facts.Source.Copies)+len(vm.Revision.Unlocked) > 0
	return signs && vm.Hold.Reason == haven.HoldOutdated
}

// acceptUnidentifiedDisks is an operator who follows the advice for a VM whose last host could not identify a new disk.
// Only that host may start the VM without the operator's word, and an affinity group rules it out.
func (c *Cluster) acceptUnidentifiedDisks() {
	var held []haven.VMID
	c.Ledger(func(s *ledger.State) {
		for _, id := range s.VMIDs() {
			vm := s.VMs[id]
			unidentified := strings.Contains(vm.Hold.Detail, "may not be the one that the VM uses")
			cannotReturn := strings.Contains(vm.Hold.Detail, string(vm.LastHost)+": does not run the other VMs of affinity group")
			if unidentified && cannotReturn && !vm.ChangedDisksAccepted {
				held = append(held, id)
			}
		}
	})
	for _, id := range held {
		c.trace.add(Event{At: c.Now(), What: User, VM: id, Text: "an operator accepts the disks of " + shortVM(id)})
		_ = c.Operate(client.PathVM(string(id))+"/retry", client.Act{AcceptChangedDisks: true})
	}
}

// Source reads a VM's definitions.
func (h hypervisor) Source(ctx context.Context, id haven.VMID) (libvirt.Source, error) {
	if err := h.l.gate(ctx); err != nil {
		return libvirt.Source{}, err
	}
	return h.v.Source(ctx, id)
}
