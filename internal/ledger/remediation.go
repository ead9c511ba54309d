package ledger

import (
	"time"

	"github.com/haven-ha/haven"
)

// MaxRemediations is the number of recent remediations that are kept for each VM.
const MaxRemediations = 16

// RemediationAction is the action taken on a VM that is stuck on its host.
type RemediationAction string

// The remediation actions.
const (
	RemediationResume RemediationAction = "resume" // its storage is back
	RemediationReset  RemediationAction = "reset"  // its guest hung
	RemediationStop   RemediationAction = "stop"   // to be started again once it is confirmed stopped
)

// Remediation is one remediation of a VM. It is in the ledger before it begins (P7).
type Remediation struct {
	N      int               `json:"n"` // numbers the VM's remediations, from 1
	Epoch  haven.Epoch       `json:"epoch"`
	Host   haven.HostID      `json:"host"`
	Action RemediationAction `json:"do"`
	// HoldReason is the reason of the hold that the remediation is meant to resolve.
	HoldReason string     `json:"for"`
	Term       haven.Term `json:"term"`
	BegunAt    time.Time  `json:"begun_at"`
	EndedAt    time.Time  `json:"ended_at,omitzero"`
	Failed     bool       `json:"failed,omitempty"`
	Detail     string     `json:"detail,omitempty"`
}

// BeginRemediation records a remediation before it begins.
type BeginRemediation struct {
	VM          haven.VMID   `json:"vm"`
	Boot        haven.BootID `json:"boot"` // of the owner
	Remediation Remediation  `json:"remedy"`
}

// EndRemediation records the result of a remediation.
type EndRemediation struct {
	VM     haven.VMID `json:"vm"`
	N      int        `json:"n"`
	Failed bool       `json:"failed,omitempty"`
	Detail string     `json:"detail,omitempty"`
	At     time.Time  `json:"at"`
}

func (BeginRemediation) kind() string { return "begin-remedy" }
func (EndRemediation) kind() string   { return "end-remedy" }

// LastRemediation returns the VM's latest remediation, or the zero value.
func (vm *VM) LastRemediation() Remediation {
	if n := len(vm.Remediations); n > 0 {
		return vm.Remediations[n-1]
	}
	return Remediation{}
}

// CurrentRemediation returns the latest remediation, and whether it is in progress. A remediation from an earlier
// epoch counts as ended even without a result.
func (vm *VM) CurrentRemediation() (Remediation, bool) {
	r := vm.LastRemediation()
	return r, r.N > 0 && r.EndedAt.IsZero() && r.Epoch == vm.Epoch && vm.Phase == PhaseOwned
}

func (c BeginRemediation) apply(s *State, at Position) error {
	r := c.Remediation
	vm, err := s.ownedBy(c.VM, r.Epoch, r.Host, c.Boot)
	if err != nil {
		return err
	}
	last := vm.LastRemediation()
	if last.N == r.N && last.Term == r.Term && last.Action == r.Action && last.BegunAt.Equal(r.BegunAt) {
		return nil // a command may be in the log twice
	}
	_, busy := vm.CurrentRemediation()
	switch {
	case s.Disarm != nil:
		return reject("recovery is disarmed by %s", s.Disarm.By)
	case s.OutOfService(s.Hosts[r.Host]):
		return reject("host %s is in maintenance by %s", r.Host, s.Hosts[r.Host].Maintenance.By)
	case vm.Desired != DesiredRunning:
		return reject("VM %s was stopped by its user", c.VM)
	case vm.InAnyMigration():
		return reject("VM %s is on the move", c.VM)
	case busy || r.N != last.N+1:
		return rejectReworded(oldRemediationOrder, "remediation %d of VM %s does not follow remediation %d", r.N, c.VM, last.N)
	case r.Action != RemediationResume && r.Action != RemediationReset && r.Action != RemediationStop:
		return rejectReworded(oldNoRemediation, "%q is not a remediation", r.Action)
	case r.Term != haven.Term{Generation: s.Generation, Term: at.Term}:
		return rejectReworded(oldRemediationTerm, "remediation of term %s in a log entry of term %d.%d", r.Term, s.Generation, at.Term)
	}
	r.EndedAt, r.Failed, r.Detail = time.Time{}, false, ""
	vm.Remediations = keepLast(append(vm.Remediations, r), MaxRemediations)
	return nil
}

func (c EndRemediation) apply(s *State, _ Position) error {
	vm := s.VMs[c.VM]
	if vm == nil || vm.LastRemediation().N != c.N || c.N == 0 {
		return rejectReworded(oldRemediationNotLatest, "remediation %d is not the latest of VM %s", c.N, c.VM)
	}
	r := &vm.Remediations[len(vm.Remediations)-1]
	if r.EndedAt.IsZero() {
		r.EndedAt, r.Failed, r.Detail = c.At, c.Failed, c.Detail
	}
	return nil
}
