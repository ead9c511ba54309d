package operator

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// untrackedVM describes a VM that is on a host in maintenance and not in the ledger. If the result
// gives no reason why it stays, the VM is about to be enrolled.
func (vw *Views) untrackedVM(s *ledger.State, work *ledger.Maintenance, info haven.VMInfo) client.LeftVM {
	why := recovery.WhyNoPassenger(s, info)
	switch {
	case work.VMs == ledger.MaintenanceLeave:
		why = "it is not protected"
	case why == "" && !work.Passengers:
		why = "it is not protected, and the maintenance is from before Haven took such VMs along (ask for it again, and it does)"
	case why == "" && vw.enrolment.waited(info.ID, work.At) > enrolmentTimeout:
		why = cmp.Or(vw.d.Actions.ProtectErrors.Of(info.ID), "its definition is not in the ledger yet")
	}
	return client.LeftVM{VM: info.ID, Name: info.Name, Unprotected: why != "", Why: why}
}

// enrolmentTimeout is how long the enrolment of a host's VMs may take before it is reported to a
// waiting operator.
const enrolmentTimeout = time.Minute

// enrolment records when each VM was first shown as about to be enrolled.
type enrolment struct {
	mu    sync.Mutex
	since map[haven.VMID]time.Time
}

// waited returns how long a VM has awaited enrolment in the maintenance that started at begun.
func (b *enrolment) waited(id haven.VMID, begun time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if since, known := b.since[id]; known && !since.Before(begun) {
		return time.Since(since)
	}
	if b.since == nil || len(b.since) >= master.MaxProtectErrors {
		b.since = map[haven.VMID]time.Time{}
	}
	b.since[id] = time.Now()
	return 0
}

// enrol takes over the autostart of a VM that is not in the ledger, and returns the command that
// tracks it as an unprotected VM. If that is never committed, the host restores the autostart.
func (cm *Commands) enrol(ctx context.Context, vm client.VM, q client.Act) (ledger.Command, error) {
	m := cm.d.Consensus.Leading()
	if m == nil {
		return nil, haven.ErrNotMaster
	}
	info, listed := cm.d.Evidence.InventoryOf(vm.Owner).Find(vm.VM)
	why := "no host that reports has it"
	if listed && vm.State == haven.VMUnknown {
		why = string(vm.Owner) + " does not report its state"
	} else if listed {
		cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { why = recovery.WhyNoPassenger(s, info) })
	}
	if why != "" {
		return nil, api.Refused("%s cannot move: %s", cmp.Or(vm.Name, string(vm.VM)), why)
	}
	ctx, cancel := context.WithTimeout(ctx, master.FetchTimeout)
	defer cancel()
	fetch, d := recovery.Fetch{Host: vm.Owner, VM: vm.VM}, recovery.Done{}
	if cm.d.Actions.FetchDefinition(ctx, fetch, &d); d.Err != nil {
		return nil, d.Err
	}
	if d.Info.DefinitionSHA != d.Definition.SHA {
		return nil, api.Refused("the definition of %s is changing: ask again", vm.Name)
	}
	unlisted := &ledger.VM{
		ID: vm.VM, Name: vm.Name, Owner: vm.Owner, OwnerBoot: d.Boot, Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning,
		MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs, Facts: d.Facts, Passenger: true,
	}
	if err := cm.checkMove(vm.Name, vm.VM, unlisted, q); err != nil {
		return nil, err
	}
	record := fetch.Record(d, true)
	var err error
	record.Autostart, err = cm.d.Actions.TakeOver(ctx, m, recovery.TakeOver{Host: vm.Owner, VM: vm.VM})
	return record, err
}
