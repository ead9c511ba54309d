package agent

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// board has a host hand over the start of a VM that the ledger does not have, and returns
// what makes it a passenger. If that is never committed, the host takes the start back.
func (a *Agent) board(ctx context.Context, vm client.VM, q client.Act) (ledger.Command, error) {
	m := a.leading()
	if m == nil {
		return nil, haven.ErrNotMaster
	}
	info, listed := a.ev.inventoryOf(vm.Owner).Find(vm.VM)
	why := "no host that reports has it"
	if listed && vm.State == haven.VMUnknown {
		why = string(vm.Owner) + " does not report its state"
	} else if listed {
		a.ledger.View(func(s *ledger.State, _ ledger.Position) { why = recovery.WhyNoPassenger(s, info) })
	}
	if why != "" {
		return nil, api.Refused("%s cannot move: %s", cmp.Or(vm.Name, string(vm.VM)), why)
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	fetch, d := recovery.Fetch{Host: vm.Owner, VM: vm.VM}, recovery.Done{}
	if a.performFetch(ctx, fetch, &d); d.Err != nil {
		return nil, d.Err
	}
	if d.Info.DefinitionSHA != d.Definition.SHA {
		return nil, api.Refused("the definition of %s is changing: ask again", vm.Name)
	}
	unlisted := &ledger.VM{
		ID: vm.VM, Name: vm.Name, Owner: vm.Owner, OwnerBoot: d.Boot, Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning,
		MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs, Facts: d.Facts, Passenger: true,
	}
	if err := a.checkMove(vm.Name, vm.VM, unlisted, q); err != nil {
		return nil, err
	}
	record := fetch.Record(d, true)
	var err error
	record.Autostart, err = a.askTakeOver(ctx, m, recovery.TakeOver{Host: vm.Owner, VM: vm.VM})
	return record, err
}

// outsider tells of a VM on a host in maintenance that the ledger does not have. Without a
// reason to stay it is about to be a passenger.
func (a *Agent) outsider(s *ledger.State, work *ledger.Maintenance, info haven.VMInfo) client.LeftVM {
	why := recovery.WhyNoPassenger(s, info)
	switch {
	case work.VMs == ledger.MaintenanceLeave:
		why = "it is not protected"
	case why == "" && !work.Passengers:
		why = "it is not protected, and the maintenance is from before Haven took such VMs along (ask for it again, and it does)"
	case why == "" && a.boarding.waited(info.ID, work.At) > boardPatience:
		why = cmp.Or(a.unread.of(info.ID), "its definition is not in the ledger yet")
	}
	return client.LeftVM{VM: info.ID, Name: info.Name, Unprotected: why != "", Why: why}
}

// boardPatience is how long it may take to make passengers of a host's VMs, before an
// operator who waits is told.
const boardPatience = time.Minute

// boarding is since when VMs have been shown as about to be passengers.
type boarding struct {
	mu    sync.Mutex
	since map[haven.VMID]time.Time
}

// waited says for how long that is so of a VM, in the maintenance that began at begun.
func (b *boarding) waited(id haven.VMID, begun time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if since, known := b.since[id]; known && !since.Before(begun) {
		return time.Since(since)
	}
	if b.since == nil || len(b.since) >= maxUnread {
		b.since = map[haven.VMID]time.Time{}
	}
	b.since[id] = time.Now()
	return 0
}

// passengerView shows a passenger as the unprotected VM that it is, with its migration.
func (a *Agent) passengerView(s *ledger.State, vm *ledger.VM) client.VM {
	info := a.infoOf(vm)
	v := client.VM{
		VM: vm.ID, Name: vm.Name, Owner: vm.Owner, State: info.State, Reason: info.Reason, MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs,
		Obstacles: vm.Facts.Obstacles, Hold: vm.Hold, Migration: a.migrationView(vm), ToMove: vm.Move != nil,
	}
	v.NotProtected, v.Why = a.whyUnprotected(s, haven.VMInfo{ID: vm.ID, Name: vm.Name, State: info.State, Persistent: true, HasPolicy: vm.Facts.HasPolicy})
	return v
}
