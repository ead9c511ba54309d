package ledger

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/plain"
)

// MaxGuestDetail is the most bytes of the clause that explains the result of a verification.
const MaxGuestDetail = 300

// Verification records whether a guest works after its latest restart or migration as it did before. It is replaced,
// never modified.
type Verification struct {
	// Epoch is the VM's epoch that the move began. The record is about the present only while the VM has that epoch.
	Epoch haven.Epoch      `json:"epoch"`
	Move  gueststatus.Move `json:"move"`
	// From is the host on which the VM ran before, and Host the one on which it arrived.
	From    haven.HostID `json:"from,omitempty"`
	Host    haven.HostID `json:"host"`
	BegunAt time.Time    `json:"begun_at"`
	// Resumed is set if an order started the VM from saved memory. The guest does not boot then, so Move is Migrated.
	Resumed bool `json:"resumed,omitempty"`
	// Booting is set if a guest that was in use has migrated before it worked after its restart. It may be booting
	// still, or be stuck in its firmware, so its host waits for it as after a restart.
	Booting bool `json:"booting,omitempty"`
	// ByHand is set if a user migrated the VM without Haven.
	ByHand bool `json:"by_hand,omitempty"`
	// Result is empty until the VM's host has one. Detail is a clause that explains it.
	Result   gueststatus.Result `json:"result,omitempty"`
	Detail   string             `json:"detail,omitempty"`
	ResultAt time.Time          `json:"result_at,omitzero"`
	// Path is set if Result is ResultCutOff.
	Path gueststatus.Path `json:"path,omitzero"`
	// Earlier is set if the guest was already cut off before this move, which is therefore its one try.
	Earlier *CutOff `json:"earlier,omitempty"`
	// TestsRepair is set if the guest was cut off on this host when it was last there.
	TestsRepair bool `json:"tests_repair,omitempty"`
	// AwaitedBy has the hosts in maintenance that the guest has left, and that must stay up for it. It is empty for a
	// guest that nobody talks to, and from the moment when the guest is neither being verified nor cut off.
	AwaitedBy []HostBoot `json:"awaited_by,omitempty"`
	// Incident is the one whose restart began these moves. It gets a copy of the result.
	Incident haven.IncidentID `json:"incident,omitempty"`
	// AuditBy and AuditAt identify the migration's entry in the audit log, if it has one. That gets a copy too.
	AuditBy string    `json:"audit_by,omitempty"`
	AuditAt time.Time `json:"audit_at,omitzero"`
}

// Open reports whether the verification has no result yet. It is false for nil.
func (v *Verification) Open() bool { return v != nil && v.Result == "" }

// Final reports whether the result can no longer change.
func (v *Verification) Final() bool {
	return v.Result == gueststatus.ResultWorks || v.Result == gueststatus.ResultCannotTell
}

// FollowsMigration reports whether the VM came to its host live, and not by a start.
func (v *Verification) FollowsMigration() bool { return v.Move == gueststatus.Migrated && !v.Resumed }

// awaitsBoot reports whether a guest has been restarted, and is not known to have booted since. It is false for nil.
func (v *Verification) awaitsBoot() bool {
	if v == nil || (v.Move != gueststatus.Restarted && !v.Booting) {
		return false
	}
	return v.Open() || v.Result == gueststatus.ResultFails
}

// Outcome returns the verification's present result.
func (v *Verification) Outcome() VerificationResult {
	return VerificationResult{Host: v.Host, Result: v.Result, Detail: v.Detail}
}

// CurrentVerification returns the verification of the VM's present run, or nil.
func (vm *VM) CurrentVerification() *Verification {
	if v := vm.Verification; v != nil && v.Epoch == vm.Epoch {
		return v
	}
	return nil
}

// AwaitsTraffic reports whether a guest that was in use has yet to show that it can be reached on its new host.
func (vm *VM) AwaitsTraffic() bool {
	return vm.Runs() && vm.CurrentVerification().Open() && vm.Baseline.InUse()
}

// VerificationResult is the result of a verification, as incidents and the audit log keep it.
type VerificationResult struct {
	Host haven.HostID `json:"host"`
	// Result is empty while the verification is open.
	Result gueststatus.Result `json:"result,omitempty"`
	Detail string             `json:"detail,omitempty"`
}

// Text returns a clause for people, which is also true when it is read later. It is empty for the zero value.
func (r VerificationResult) Text() string {
	on := " on " + string(r.Host)
	switch r.Result {
	case gueststatus.ResultWorks:
		return "the guest worked" + on + " as before"
	case gueststatus.ResultCannotTell:
		return plain.Detailed("Haven could not tell whether the guest worked"+on, r.Detail)
	case gueststatus.ResultCutOff:
		return plain.Detailed("the guest was cut off"+on, r.Detail)
	case gueststatus.ResultFails:
		return plain.Detailed("the guest did not work"+on, r.Detail)
	}
	if r.Host == "" {
		return ""
	}
	return "Haven is verifying that the guest works" + on
}

// RestartedGuest says what became of a guest that was restarted in an incident.
type RestartedGuest struct {
	VM        haven.VMID         `json:"vm"`
	Restarted VerificationResult `json:"restarted"`
	// Migrated is set if the VM migrated on while its guest was cut off, or before there was a result.
	Migrated VerificationResult `json:"migrated,omitzero"`
}

// RestartedGuest returns the incident's record of a VM's guest, or nil.
func (i *Incident) RestartedGuest(id haven.VMID) *RestartedGuest {
	for k := range i.Restarted {
		if i.Restarted[k].VM == id {
			return &i.Restarted[k]
		}
	}
	return nil
}

// RecordGuest records what a host has seen of a guest in one epoch of its VM.
type RecordGuest struct {
	VM    haven.VMID  `json:"vm"`
	Epoch haven.Epoch `json:"epoch"`
	// Result and Detail are those of the verification in that epoch. An empty Result leaves it as it is.
	Result gueststatus.Result `json:"result,omitempty"`
	Detail string             `json:"detail,omitempty"`
	// CutOff is the path on which the guest is cut off now, or zero. LinkDown is as in [CutOff].
	CutOff   gueststatus.Path `json:"cut_off,omitzero"`
	LinkDown bool             `json:"link_down,omitempty"`
	At       time.Time        `json:"at"`
}

func (RecordGuest) kind() string { return "record-guest" }
func (RecordGuest) since() int   { return GuestStatusLevel }

func (c RecordGuest) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	if vm == nil {
		return reject("VM %s is not in the ledger", c.VM)
	}
	if err := c.check(vm); err != nil {
		return err
	}
	if vm.Epoch == c.Epoch {
		vm.setCutOff(c)
	}
	if vm.Verification == nil || vm.Verification.Epoch != c.Epoch {
		return nil
	}
	v := *vm.Verification
	if c.Result != "" && c.Result != v.Result {
		v.Result = c.Result
		v.Detail = c.Detail
		v.ResultAt = c.At
		v.Path = gueststatus.Path{}
		if v.Result == gueststatus.ResultCutOff {
			v.Path = c.CutOff
			s.withdrawBlame(vm, &v)
		}
		if v.Result == gueststatus.ResultWorks && v.TestsRepair {
			s.forgetCutOffsOn(v.Host)
		}
	}
	isCutOff := v.Result == gueststatus.ResultCutOff && vm.CurrentCutOff() != nil
	if !v.Open() && !isCutOff {
		v.AwaitedBy = nil
	}
	s.setVerification(vm, v)
	return nil
}

func (c RecordGuest) check(vm *VM) error {
	v := vm.Verification
	isVerified := v != nil && v.Epoch == c.Epoch
	isCutOff := c.CutOff != gueststatus.Path{}
	switch {
	case !isVerified && (c.Result != "" || vm.Epoch != c.Epoch):
		return reject("VM %s has no verification in epoch %d", c.VM, c.Epoch)
	case c.Result != "" && !KnownResult(c.Result):
		return reject("%q is not a result of a verification", c.Result)
	case c.Result != "" && v.Final() && c.Result != v.Result:
		return reject("the verification of VM %s is over: %s", c.VM, v.Result)
	case len(c.Detail) > MaxGuestDetail:
		return reject("the detail is longer than %d bytes", MaxGuestDetail)
	case (isCutOff || c.Result == gueststatus.ResultCutOff) && !ValidPath(c.CutOff):
		return reject("the guest of VM %s is cut off from no valid network", c.VM)
	case isCutOff && (vm.Epoch != c.Epoch || !vm.Runs()):
		return reject("VM %s does not run in epoch %d", c.VM, c.Epoch)
	}
	return nil
}

// KnownResult reports whether the ledger accepts a result.
func KnownResult(r gueststatus.Result) bool {
	switch r {
	case gueststatus.ResultWorks, gueststatus.ResultCannotTell, gueststatus.ResultCutOff, gueststatus.ResultFails:
		return true
	}
	return false
}

// verifyRestart opens the verification of a VM that an order has started. It must be called before LastHost changes.
func (s *State) verifyRestart(vm *VM, at time.Time) {
	if s.Level < GuestStatusLevel {
		return
	}
	v := Verification{Epoch: vm.Epoch, Move: gueststatus.Restarted, From: vm.LastHost, Host: vm.Owner, BegunAt: at}
	v.Incident = vm.Order.Incident
	if vm.Order.Resumes {
		v.Move, v.Resumed = gueststatus.Migrated, true
	}
	s.openVerification(vm, v)
}

// verifyMigration opens the verification of a VM that c moves live. It must be called before the VM's migration ends.
func (s *State) verifyMigration(vm *VM, c MoveVM) {
	byHaven := vm.arrivesAtTarget(c)
	if s.Level < GuestStatusLevel || (!byHaven && !c.Live) {
		return
	}
	v := Verification{Epoch: c.Epoch + 1, Move: gueststatus.Migrated, From: vm.Owner, Host: c.Host, BegunAt: c.At}
	v.ByHand = !byHaven
	cut, last := vm.CurrentCutOff(), vm.CurrentVerification()
	v.Booting = last.awaitsBoot() && vm.Baseline.InUse()
	if last.Open() || (cut != nil && last != nil && last.Result == gueststatus.ResultCutOff) {
		v.Earlier = last.Earlier
		v.Incident = last.Incident
	}
	if last != nil && vm.Runs() { // No host has waited for a VM that lost its owner.
		v.AwaitedBy = withoutMatches(last.AwaitedBy, func(b HostBoot) bool { return b.Host == c.Host })
	}
	if cut != nil {
		v.Earlier = cut
		s.blame(vm, cut, c.At)
	}
	if byHaven {
		m := vm.OpenMigration()
		v.AuditBy, v.AuditAt = auditEntryOf(vm, m)
		source := s.Hosts[m.From]
		if source != nil && source.Maintenance != nil && vm.Baseline.InUse() {
			v.AwaitedBy = append(v.AwaitedBy, HostBoot{Host: m.From, Boot: m.FromBoot})
		}
	}
	s.openVerification(vm, v)
}

// openVerification replaces a VM's verification with that of its next move.
func (s *State) openVerification(vm *VM, next Verification) {
	if vm.Verification.Open() {
		last := *vm.Verification
		last.Result, last.Detail = gueststatus.ResultCannotTell, "it moved again before there was a result"
		s.setVerification(vm, last)
	}
	vm.CutOff = nil
	next.TestsRepair = vm.wasCutOffOn(next.Host)
	vm.forgetCutOffOn(next.Host)
	s.setVerification(vm, next)
}

// setVerification stores a VM's verification, and copies its result to its incident and its audit entry.
func (s *State) setVerification(vm *VM, v Verification) {
	vm.Verification = &v
	if v.AuditBy != "" {
		if entry := s.findAudit(Act{By: v.AuditBy, At: v.AuditAt}); entry != nil {
			entry.Guest = v.Outcome()
		}
	}
	in := s.Incidents[v.Incident]
	if in == nil {
		return
	}
	switch known := in.RestartedGuest(vm.ID); {
	case known == nil:
		in.Restarted = append(in.Restarted, RestartedGuest{VM: vm.ID, Restarted: v.Outcome()})
	case !v.FollowsMigration():
		*known = RestartedGuest{VM: vm.ID, Restarted: v.Outcome()}
	default:
		known.Migrated = v.Outcome()
	}
}
