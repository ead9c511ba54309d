package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// These are the rules for an operator's requests to start a VM, to shut it down, and to move it while
// it is stopped. They change nothing.

// stopPatience is how long a guest may keep running after an operator's request to shut down. After
// that it has ignored the request, and is restarted after a failure as before.
const stopPatience = 5 * time.Minute

// stopExpired reports whether a VM may still be running stopPatience after the request to shut it down.
// The request stays if the host has failed before that, however long the proof takes.
func stopExpired(vm *ledger.VM, in Input) bool {
	if !vm.StopRequested() || in.Now.Sub(vm.Stop.At).Abs() <= stopPatience {
		return false
	}
	view := in.Hosts[vm.Owner]
	if view.Connected {
		return view.CurrentInventory().Has(vm.ID) != haven.No
	}
	mayBeOff := []haven.Verdict{"", haven.VerdictUnknown, haven.VerdictSuspect, haven.VerdictFailed, haven.VerdictDead, haven.VerdictShutdown}
	return !slices.Contains(mayBeOff, view.Verdict) && view.Known(nil, in.Now, 0).HadVM(vm.OwnerBoot, vm.ID, vm.Stop.At).Is != haven.No
}

// StaysOffAfterFailure reports whether a VM would be left off if its host failed now: its priority is off, or an
// operator has asked it to shut down. Every forecast uses this rule.
func StaysOffAfterFailure(s *ledger.State, vm *ledger.VM) bool {
	return vm.StopRequested() || s.PolicyOf(vm).Priority == haven.PriorityOff
}

// KeptOff reports whether a VM is down, and an operator has accepted that by giving it the priority off: while it
// was down, or between two crashes. It then counts as stopped. A VM that had that priority all along counts as down.
func KeptOff(s *ledger.State, vm *ledger.VM) bool {
	override := s.Overrides[vm.ID]
	if vm.Phase != ledger.PhaseFreed || vm.MayRunUnseen() || override == nil || override.Policy.Priority != haven.PriorityOff {
		return false
	}
	troubleSince := vm.QueuedAt
	if n := len(vm.Outages); n > 1 {
		previous := vm.Outages[n-2]
		if previous.Cause == ledger.FreedByGone && vm.QueuedAt.Sub(previous.Until) < ledger.AttemptsWindow {
			troubleSince = previous.From
		}
	}
	return override.At.After(troubleSince)
}

// LeftOffBy returns the VMs that went down with the host of an incident and are not restarted, because an operator
// had asked them to shut down.
func LeftOffBy(s *ledger.State, in *ledger.Incident) (vms []*ledger.VM) {
	if in.Proof == nil {
		return nil
	}
	for _, vm := range s.VMs {
		if vm.Owner != in.Host || vm.Unprotected || !vm.IsStopped() {
			continue
		}
		asked := !vm.Stop.At.IsZero() && vm.Stop.Epoch == vm.Epoch && vm.Stop.At.Before(in.Proof.At)
		if asked && !slices.ContainsFunc(in.Stopped, func(earlier ledger.StoppedVM) bool { return earlier.VM == vm.ID }) {
			vms = append(vms, vm)
		}
	}
	slices.SortFunc(vms, func(a, b *ledger.VM) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return vms
}

// withLeftOff adds the VMs of LeftOffBy to the closing text of an incident.
func withLeftOff(s *ledger.State, in *ledger.Incident, outcome string) string {
	var names []string
	for _, vm := range LeftOffBy(s, in) {
		names = append(names, vm.Name)
	}
	if len(names) == 0 {
		return outcome
	}
	clause := fmt.Sprintf("%s had been asked to shut down, and %s off until 'haven vm start'",
		plain.JoinAtMost(names, maxNamesInMessage), plain.SingularOrPlural(len(names), "stays", "stay"))
	if len(in.VMs) == 0 && in.TakeoverOutcome == "" {
		return clause
	}
	return outcome + "; " + clause
}

// CaughtUp reports whether the ledger is up to date about a VM that inv, its owner's inventory, shows as stopped:
// the ledger must have both the stop and the current definition. It returns true for any other VM.
func CaughtUp(vm *ledger.VM, inv haven.Inventory) bool {
	info, listed := inv.Find(vm.ID)
	settled := vm.Phase == ledger.PhaseOwned && !vm.InAnyMigration()
	showsStop := listed && inv.Has(vm.ID) == haven.No
	if !settled || !showsStop {
		return true
	}
	return vm.IsStopped() && (info.DefinitionSHA == vm.Definition.SHA || lostLiveChanges(vm, info))
}

// StartingOn returns the host on which the start of a VM is in progress, or "". Until an operator's
// start is placed, that is the host that it names, or the VM's own.
func StartingOn(s *ledger.State, id haven.VMID) haven.HostID {
	switch vm := s.VMs[id]; {
	case vm == nil:
	case vm.Phase == ledger.PhaseOrdered:
		return vm.Owner
	case vm.Phase == ledger.PhaseFreed && vm.Freed.By == ledger.FreedByOperator && vm.Hold.Reason == "":
		return cmp.Or(vm.Freed.StartOn, vm.Owner)
	}
	return s.ClaimOn(id).Host
}

// StartsOthers reports whether a host is starting a VM other than the given one.
func StartsOthers(s *ledger.State, host haven.HostID, id haven.VMID) bool {
	return slices.ContainsFunc(slices.Concat(s.VMIDs(), slices.Collect(maps.Keys(s.Claims))), func(other haven.VMID) bool {
		return other != id && StartingOn(s, other) == host
	})
}

// receivedInThisBoot reports whether a stopped VM was moved to its owner in that host's present boot.
// The owner has then had its definition, even if no report has shown that.
func receivedInThisBoot(vm *ledger.VM) bool {
	return vm.Relocated() && vm.Migration != nil && vm.Migration.ToBoot == vm.OwnerBoot
}

// StartsInPlace reports whether a VM must be started directly through libvirt on its own host, instead of by an
// order. An order would discard what a user has saved, and a VM that Haven does not restart stays on its host while
// that has its definition. vm is nil if the VM is neither protected nor tracked.
func StartsInPlace(s *ledger.State, vm *ledger.VM, info haven.VMInfo) bool {
	if vm == nil || (vm.Unprotected && s.Level < ledger.RecordedLevel) {
		return true
	}
	saved := vm.IsStopped() && info.ManagedSave
	return info.Persistent && (saved || s.PolicyOf(vm).Priority == haven.PriorityOff)
}

// CheckStartAway returns why a VM that StartsInPlace cannot be started on another host, by an order.
func CheckStartAway(vm *ledger.VM, info haven.VMInfo, own, on haven.HostID) error {
	name := vmArgument(info.Name)
	switch {
	case info.ManagedSave:
		return fmt.Errorf("its memory is saved on %s, and would be lost. Start it there, and then run: haven vm migrate %s %s", own, name, on)
	case vm == nil || vm.Unprotected:
		return fmt.Errorf("it is not protected, so it starts where it is defined, on %s. To move it first, run: haven vm migrate %s %s", own, name, on)
	}
	return nil
}

// CheckStartInPlace returns why libvirt on the claim's host should not be asked to start a VM.
func CheckStartInPlace(s *ledger.State, in Input, cfg Config, c ledger.Claim) error {
	if err := movesAllowed(s); err != nil {
		return err
	}
	if err := CheckReachable(s, in, c.Host); err != nil {
		return err
	}
	h, view := s.Hosts[c.Host], in.Hosts[c.Host]
	view.Quarantine = "" // A quarantine makes a host the last choice, but does not forbid a start.
	if why := whyRefusesVMs(s, h, view); why != "" {
		return fmt.Errorf("it can start only on %s, which takes no VMs: %s", h.ID, why)
	}
	vm := s.VMs[c.VM]
	if vm != nil && !vm.Unprotected && !h.EnforcesStartGuard() { // Nothing else would reserve the VM for this start (P1).
		return fmt.Errorf("it has saved memory or the priority off, and %s does not enforce the start guard. Run there: virsh start %s", h.ID, vmArgument(c.Name))
	}
	if err := CheckClaim(s, in, cfg, c, false); err != nil {
		return err
	}
	return checkDefinedOnce(s, in, c.VM)
}

// checkInventories returns an error for a VM that the ledger lacks while some host's VMs are unknown.
// Only the inventories show where such a VM runs (P1).
func checkInventories(s *ledger.State, in Input, id haven.VMID) error {
	unknown := slices.DeleteFunc(s.HostsThatMayHaveVMs(), func(host haven.HostID) bool {
		return in.Hosts[host].CurrentInventory().Complete
	})
	if s.VMs[id] != nil || len(unknown) == 0 {
		return nil
	}
	return fmt.Errorf("it is not protected, and may be running on %s, whose VMs Haven cannot list (see 'haven explain %s'). If you know where it is, use virsh there", listSomeHosts(unknown), unknown[0])
}

// checkDefinedOnce returns an error for a VM that the ledger lacks and several hosts may have.
func checkDefinedOnce(s *ledger.State, in Input, id haven.VMID) error {
	if err := checkInventories(s, in, id); err != nil {
		return err
	}
	hosts := slices.DeleteFunc(s.HostIDs(), func(host haven.HostID) bool {
		_, listed := in.Hosts[host].LastInventory().Find(id)
		return !listed
	})
	if s.VMs[id] != nil || len(hosts) < 2 {
		return nil
	}
	return fmt.Errorf("it is not protected and is defined on %s, so Haven cannot tell which definition is the newest. Undefine the others with virsh", plain.Join(hosts))
}

// checkRunsNowhere returns an error unless a stopped VM is known to run nowhere.
func checkRunsNowhere(s *ledger.State, in Input, cfg Config, vm *ledger.VM) error {
	view := in.Hosts[vm.Owner]
	switch {
	case !s.IsLiveBoot(vm.Owner, vm.OwnerBoot):
	case !view.Connected:
		return fmt.Errorf("its host %s does not respond and is not confirmed off (see 'haven explain %[1]s')", vm.Owner)
	case view.HungStore != "":
		return fmt.Errorf("the storage of %s hangs, so the VM's last writes may still be on their way (see 'haven explain %[1]s')", vm.Owner)
	}
	other := s.ClaimOn(vm.ID).Host
	if other == "" {
		other = dryRun(s, in, cfg).otherHost(s, ledger.Claim{VM: vm.ID, Host: vm.Owner})
	}
	if other != "" {
		return fmt.Errorf("it may be running or starting on %s", other)
	}
	return nil
}

// CheckStop returns why a VM that is active on a host should not be shut down now.
func CheckStop(s *ledger.State, in Input, cfg Config, host haven.HostID, info haven.VMInfo, force bool) error {
	vm, class := s.VMs[info.ID], info.StateClass()
	switch {
	case class == haven.ClassMoving || (vm != nil && vm.InAnyMigration()):
		return errors.New("it is migrating; try again when that has ended")
	case vm != nil && !vm.Unprotected && !info.Persistent:
		return fmt.Errorf("it is transient, so its definition and any UEFI or TPM state would be lost. "+
			"First run on %s: virsh dumpxml --migratable --security-info %s | virsh define /dev/stdin", host, vmArgument(info.Name))
	case !force && info.State == haven.VMPaused && !PausedByUser(info):
		advice := plain.StateAdvice(info, host).String()
		paused := client.Forceable(fmt.Sprintf("it is paused (%s), so its guest cannot shut down", info.Reason), advice)
		return paused.Err("; --force powers it off. " + advice)
	}
	// When a VM ends, libvirt takes its images away from any other VM that uses them (P4).
	m := dryRun(s, in, cfg)
	m.writers.step(s)
	writer := &ledger.VM{ID: info.ID, LastHost: host}
	for _, w := range in.Hosts[host].LastInventory().Writers {
		if w.VM == info.ID {
			writer.Facts.Needs.Writes = append(writer.Facts.Needs.Writes, w.Disk)
		}
	}
	shared := m.restarts.disks.conflict(s, writer).Detail
	if other := m.otherHost(s, ledger.Claim{VM: info.ID, Host: host}); other != "" {
		shared = "it may also be running on " + string(other)
	}
	if shared != "" {
		return fmt.Errorf("%s, which could lose access to the disks (see 'haven status')", shared)
	}
	return nil
}

// CheckStaysOff returns an error if a VM that is not active on its host may be running elsewhere, or will be
// restarted. cancel is true if the VM waits for a start, which the caller must cancel to keep the VM off.
func CheckStaysOff(s *ledger.State, in Input, cfg Config, host haven.HostID, id haven.VMID) (cancel bool, err error) {
	if err := checkInventories(s, in, id); err != nil {
		return false, err
	}
	if other := dryRun(s, in, cfg).otherHost(s, ledger.Claim{VM: id, Host: host}); other != "" {
		return false, fmt.Errorf("it is starting on %s or migrating there; try again in a moment", other)
	}
	switch vm := s.VMs[id]; {
	case vm != nil && vm.Phase == ledger.PhaseFreed && vm.StartRequested:
		return true, nil
	case vm == nil || vm.IsStopped() || vm.Unprotected:
		return false, nil
	case vm.Hold.Reason == haven.HoldContradiction || vm.Hold.Reason == haven.HoldLeaseRevoked:
		return false, fmt.Errorf("it may still be running on its former host (see 'haven explain %s')", vmArgument(vm.Name))
	case s.StartCancellable(vm):
		return true, nil
	case vm.Phase == ledger.PhaseOrdered || vm.InAnyMigration():
		return false, errors.New("it is starting or migrating; try again in a moment")
	case s.PolicyOf(vm).Priority == haven.PriorityOff:
		return false, nil
	default:
		return false, fmt.Errorf("it is down, and Haven is going to restart it. To keep it off, run: haven vm set %s priority=off", vmArgument(vm.Name))
	}
}

// PausedByUser reports whether a VM is paused on purpose, and not for an error or a job of libvirt.
func PausedByUser(info haven.VMInfo) bool {
	return info.State == haven.VMPaused && (info.Reason == "user" || info.Reason == "from-snapshot")
}

// PlaceStopped chooses the host to which a stopped VM should move. If the argument to is set, only that host is
// considered. refused maps the hosts that were already tried to their reasons. The VM need not be in the ledger.
//
// It prefers a host on which the VM could start now. Failing that, it ignores capacity and placement groups,
// because a stopped VM uses no memory and breaks no group's rule.
func PlaceStopped(s *ledger.State, in Input, cfg Config, vm *ledger.VM, to haven.HostID, refused map[haven.HostID]string) (haven.HostID, error) {
	if err := checkMovable(s, in, cfg, vm); err != nil {
		return "", err
	}
	hosts := slices.DeleteFunc(Candidates(s, in, cfg), func(h vmrestart.PlanHost) bool {
		requested := to == "" || h.ID == to
		return h.ID == vm.Owner || !requested
	})
	switch {
	case to == vm.Owner:
		return "", fmt.Errorf("it is already on %s", to)
	case len(hosts) == 0 && to != "":
		return "", fmt.Errorf("%s is not a hypervisor of this cluster", to)
	case len(hosts) == 0:
		return "", errors.New("the cluster has no other hypervisor")
	}
	for i := range hosts {
		hosts[i].Starting = 0
	}
	want := PlanVMFor(s, vm, cfg)
	want.Priority, want.Lacks = haven.PriorityMedium, map[haven.HostID]string{}
	maps.Copy(want.Lacks, unmetBy(vm, hostsLacking(in), in))
	maps.Copy(want.Lacks, refused)
	p := vmrestart.Plan([]vmrestart.PlanVM{want}, hosts, cfg.Limits)[0]
	if p.Host == "" {
		want.MemoryMiB = 0
		want.OverheadMiB = 0
		want.VCPUs = 0
		want.Groups = nil
		p = vmrestart.Plan([]vmrestart.PlanVM{want}, hosts, cfg.Limits)[0]
	}
	if p.Host == "" {
		return "", errors.New(p.Why)
	}
	return p.Host, nil
}

// checkMovable returns why a stopped VM can move to no host at all.
func checkMovable(s *ledger.State, in Input, cfg Config, vm *ledger.VM) error {
	if err := movesAllowed(s); err != nil {
		return err
	}
	info, _ := in.Hosts[vm.Owner].LastInventory().Find(vm.ID)
	switch {
	case !vm.IsStopped():
		return errors.New("it is no longer stopped")
	case info.ManagedSave || (vm.Saved() && StoppedInEndedBoot(s, vm)):
		return fmt.Errorf("its memory is saved on %s, and would be lost. Start it first with 'haven vm start %s'", vm.Owner, vmArgument(vm.Name))
	case vm.Revision.BlocksStart():
		return fmt.Errorf("its disks changed on %s after its definition was recorded. Start it first with 'haven vm start %s'", vm.Owner, vmArgument(vm.Name))
	}
	if err := checkRunsNowhere(s, in, cfg, vm); err != nil {
		return err
	}
	return checkDefinedOnce(s, in, vm.ID)
}

// StoppedOn returns the VMs that do not run, and that the removal of a host would take out of the cluster.
func StoppedOn(s *ledger.State, host haven.HostID) (all []*ledger.VM) {
	for _, id := range s.VMIDs() {
		if vm := s.VMs[id]; vm.Owner == host && (vm.IsStopped() || s.Stranded(id) != nil) {
			all = append(all, vm)
		}
	}
	if h := s.Hosts[host]; h != nil {
		for _, id := range s.RecordedAtRisk(h) {
			all = append(all, s.Recorded[id])
		}
	}
	return all
}

// StaysDefined reports whether a recorded VM stays in the cluster when its live host is removed, because another host
// has a definition of it. latest returns a host's last reported inventory.
func StaysDefined(s *ledger.State, vm *ledger.VM, latest func(haven.HostID) haven.Inventory) bool {
	return s.Recorded[vm.ID] != nil && !s.OwnerLost(vm) && definedElsewhere(s, vm, latest)
}

// CheckDrainStopped returns an error if one of the VMs of StoppedOn can move nowhere.
func CheckDrainStopped(s *ledger.State, in Input, cfg Config, host haven.HostID) error {
	latest := func(id haven.HostID) haven.Inventory { return in.Hosts[id].LastInventory() }
	for _, vm := range StoppedOn(s, host) {
		if StaysDefined(s, vm, latest) {
			continue
		}
		if _, err := PlaceStopped(s.WithStranded(vm.ID), in, cfg, cmp.Or(s.Stranded(vm.ID), vm), "", nil); err != nil {
			return fmt.Errorf("%s is shut off and cannot move (%w); --forget leaves such VMs there, unprotected", vm.Name, err)
		}
	}
	return nil
}
