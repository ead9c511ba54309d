package recovery

import (
	"errors"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Lookups are the answers of hosts about the single VMs that are in the way of a claim. Such a VM may have just been
// stopped or deleted. The master cannot learn that from inventories, because the claimant lists nothing while its hook
// waits for the answer.
//
// They describe one moment, so they are valid only while no other claim is committed (P1).
type Lookups map[haven.VMID]Lookup

// Lookup has the answers about one VM.
type Lookup struct {
	// epoch is the VM's epoch before the first question, or 0 if the ledger did not have it.
	epoch haven.Epoch
	// answers has each host that was asked. The answer of one that did not reply is incomplete.
	answers map[haven.HostID]haven.Inventory
}

// otherVMError refuses a start because of another VM, which host is thought to have.
type otherVMError struct {
	error
	vm   haven.VMID
	host haven.HostID
}

func (e otherVMError) Unwrap() error { return e.error }

// Next returns the VM that causes a refusal of CheckClaim, and the hosts to ask about it now. Each of them counts as
// not answering until Add is called. It returns no hosts if more answers cannot change the refusal.
func (ls Lookups) Next(s *ledger.State, in Input, refusal error) (haven.VMID, []haven.HostID) {
	other, ok := errors.AsType[otherVMError](refusal)
	if !ok {
		return "", nil
	}
	vm := s.VMs[other.vm]
	l, begun := ls[other.vm]
	if !begun {
		l = Lookup{epoch: epochOf(vm), answers: map[haven.HostID]haven.Inventory{}}
		ls[other.vm] = l
	}
	wanted := []haven.HostID{other.host}
	switch {
	case vm == nil:
	case l.undefinedOn(s, vm.Owner, vm.ID): // It may have migrated.
		wanted = s.HostsThatMayHaveVMs()
	default:
		wanted = append(wanted, vm.Owner)
	}
	var ask []haven.HostID
	for _, host := range wanted {
		if _, asked := l.answers[host]; !asked && in.Hosts[host].Connected {
			l.answers[host] = haven.Inventory{}
			ask = append(ask, host)
		}
	}
	return other.vm, ask
}

// Add stores the answer of a host that Next has returned for a VM.
func (ls Lookups) Add(id haven.VMID, host haven.HostID, answer haven.Inventory) {
	ls[id].answers[host] = answer
}

func epochOf(vm *ledger.VM) haven.Epoch {
	if vm == nil {
		return 0
	}
	return vm.Epoch
}

// inactiveOn reports whether a host has confirmed, in its registered boot, that a VM is not active there.
func (l Lookup) inactiveOn(s *ledger.State, host haven.HostID, id haven.VMID) bool {
	answer := l.answers[host]
	return answer.Has(id) == haven.No && s.IsLiveBoot(host, answer.Boot)
}

// undefinedOn is like inactiveOn, and also requires that the host has no definition of the VM.
func (l Lookup) undefinedOn(s *ledger.State, host haven.HostID, id haven.VMID) bool {
	_, defined := l.answers[host].Find(id)
	return !defined && l.inactiveOn(s, host, id)
}

// Applied returns the ledger and the input as they will be once inventories have shown what the answers say. It changes
// neither s nor in.
func (ls Lookups) Applied(s *ledger.State, in Input, cfg Config) (*ledger.State, Input) {
	if len(ls) == 0 {
		return s, in
	}
	trial := *s
	trial.Claims = maps.Clone(s.Claims)
	trial.VMs = maps.Clone(s.VMs)
	in.Hosts = maps.Clone(in.Hosts)
	for _, id := range slices.Sorted(maps.Keys(ls)) {
		l, vm := ls[id], s.VMs[id]
		if vm != nil && vm.Epoch != l.epoch {
			continue // Haven may have started it since.
		}
		for host, answer := range l.answers {
			if l.inactiveOn(s, host, id) {
				in.Hosts[host] = withEndedVM(in.Hosts[host], id, answer)
			}
		}
		if l.inactiveOn(s, s.Claims[id].Host, id) {
			delete(trial.Claims, id)
		}
		if vm != nil {
			l.applyToRecord(&trial, in, cfg, vm)
		}
	}
	return &trial, in
}

// applyToRecord stops or forgets a VM in a copy of the ledger, on the evidence that vmMonitor needs for that.
func (l Lookup) applyToRecord(trial *ledger.State, in Input, cfg Config, vm *ledger.VM) {
	settled := vm.Phase == ledger.PhaseOwned && !vm.InAnyMigration() && trial.IsLiveBoot(vm.Owner, vm.OwnerBoot)
	owner := in.Hosts[vm.Owner]
	storageFails := owner.HungStore != "" || owner.Verdict == haven.VerdictStorageLost
	mayRestart := storageFails || slices.Contains(owner.StoppedByHaven, vm.ID)
	if !settled || mayRestart || !l.inactiveOn(trial, vm.Owner, vm.ID) {
		return
	}
	m := dryRun(trial, in, cfg)
	info, defined := l.answers[vm.Owner].Find(vm.ID)
	switch {
	case defined && info.StateClass() != haven.ClassStopped: // It has crashed or migrated.
	case !defined && !m.answersWith(trial, vm, l.answers).absentEverywhere():
	case !defined && !definedElsewhere(trial, vm, m.lastInventory) && ownerHadIt(trial, vm):
		delete(trial.VMs, vm.ID)
	default:
		stopped := *vm
		stopped.Desired = ledger.DesiredStopped
		trial.VMs[vm.ID] = &stopped
	}
}

// ownerHadIt reports whether a VM that its owner lacks was undefined there, and not lost with a system disk.
func ownerHadIt(s *ledger.State, vm *ledger.VM) bool {
	ranThere := vm.Runs() && !fromRestore(s, vm)
	return ranThere || ledgerShowsListed(s, vm) || receivedInThisBoot(vm)
}

// withEndedVM returns a host's view, corrected by its answer that a VM is not active.
func withEndedVM(view HostView, id haven.VMID, answer haven.Inventory) HostView {
	inv := &view.RawInventory
	if was, _ := inv.Find(id); inv.Has(id) == haven.Yes {
		view.Load.MemoryFreeMiB = min(view.Load.MemoryMiB, view.Load.MemoryFreeMiB+was.MemoryMiB)
		view.Load.VCPUsRunning = max(0, view.Load.VCPUsRunning-was.VCPUs)
	}
	ofVM := func(w haven.DiskWriter) bool { return w.VM == id }
	inv.Writers = slices.DeleteFunc(slices.Clone(inv.Writers), ofVM)
	inv.BackingFiles = slices.DeleteFunc(slices.Clone(inv.BackingFiles), ofVM)
	inv.Processes = slices.DeleteFunc(slices.Clone(inv.Processes), func(other haven.VMID) bool { return other == id })
	inv.VMs = slices.Clone(inv.VMs)
	i := slices.IndexFunc(inv.VMs, func(info haven.VMInfo) bool { return info.ID == id })
	switch now, defined := answer.Find(id); {
	case i < 0:
	case defined:
		inv.VMs[i].State, inv.VMs[i].Reason = now.State, now.Reason
	default:
		inv.VMs = slices.Delete(inv.VMs, i, i+1)
	}
	return view
}
