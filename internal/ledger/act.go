package ledger

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain/audit"
)

// The number of audit entries kept in each category. A flood in one category evicts nothing from another.
const (
	MaxPowerActs   = 256  // about a host's power
	MaxLesserActs  = 64   // for identification lights, and separately for resets of the power-off limit
	MaxOtherActs   = 1024 // of each audit.Class of the others that were carried out
	MaxRefusedActs = 256

	maxActs = MaxPowerActs + 2*MaxLesserActs + 3*MaxOtherActs + MaxRefusedActs
)

// Audited actions that are not power commands.
const (
	// ActCapReset resets the count of the power-off limit.
	ActCapReset haven.FenceAction = "cap-reset"
	// ActConfirm is an operator's confirmation that a host is off.
	ActConfirm haven.FenceAction = "confirm"
	// ActRelease lets a host that was fenced be given VMs again.
	ActRelease haven.FenceAction = "release"
	// ActTrust clears the distrust of a host's fence devices.
	ActTrust haven.FenceAction = "trust-bmc"
)

// Outcome is the result of an audited action.
type Outcome string

// The outcomes.
const (
	OutcomeBegun   Outcome = "begun" // the result is not recorded yet
	OutcomeDone    Outcome = "done"
	OutcomeRefused Outcome = "refused" // by a rule of the cluster: nothing was done
	OutcomeFailed  Outcome = "failed"
)

// Act is an audit entry: an action that an operator took or attempted. At and By together identify it.
type Act struct {
	// Action is set if the entry concerns a host's power or the power-off limit.
	Action haven.FenceAction `json:"action,omitempty"`
	Host   haven.HostID      `json:"host,omitempty"`
	By     string            `json:"by"`
	Reason string            `json:"reason,omitempty"`
	Force  bool              `json:"force,omitempty"`
	At     time.Time         `json:"at"`
	// What is the HTTP method and path of the request.
	What string `json:"what,omitempty"`
	// Role is the operator's role, Via the method of authentication, From the remote address, if any, and
	// Agent the host that received the request.
	Role    string       `json:"role,omitempty"`
	Via     string       `json:"via,omitempty"`
	From    string       `json:"from,omitempty"`
	Agent   haven.HostID `json:"agent,omitempty"`
	Outcome Outcome      `json:"outcome,omitempty"`
	Detail  string       `json:"detail,omitempty"` // the result, or the reason for a refusal
	// Migration is set if a policy migrated a VM to Host.
	Migration PolicyMigration `json:"migration,omitzero" level:"5"`
	// Guest is set if the action migrated a VM. It says whether the guest worked afterwards.
	Guest VerificationResult `json:"guest,omitzero" level:"8"`
}

// PolicyMigration describes a migration that no operator's request explains.
type PolicyMigration struct {
	Policy string       `json:"policy"` // such as audit.Failback
	VMName string       `json:"vm_name"`
	From   haven.HostID `json:"from"`
}

// RecordAct adds an audit entry, either before the action or in the same log entry as the commands
// that perform it. If Outcome is empty, the results of those commands set it. ActCapReset also clears
// the history that the power-off limit counts.
type RecordAct struct{ Act }

// EndAct records the result of an audited action that had begun.
type EndAct struct {
	By      string    `json:"by"`
	At      time.Time `json:"at"` // identifies the audit entry, together with By
	Outcome Outcome   `json:"outcome"`
	Detail  string    `json:"detail,omitempty"`
}

func (RecordAct) kind() string { return "record-act" }
func (EndAct) kind() string    { return "end-act" }

func (c RecordAct) apply(s *State, _ Position) error {
	switch c.Action {
	case "":
		if c.What == "" {
			return rejectReworded(oldNoAction, "the audit entry has no action")
		}
	case haven.ActionOn, haven.ActionOff, haven.ActionBlink:
		if s.Hosts[c.Host] == nil {
			return notRegistered(c.Host)
		}
	case ActCapReset:
	case haven.ActionNone, haven.ActionReboot, haven.ActionStatus, haven.ActionTest:
		fallthrough
	default:
		return rejectReworded(oldUnknownAction, "%q is not an audited action", c.Action)
	}
	if c.By == "" || c.At.IsZero() {
		return rejectReworded(oldAnonymousAction, "the audit entry has no operator or time")
	}
	if old := s.findAudit(c.Act); old != nil { // a command may be in the log twice
		if old.Outcome == OutcomeBegun && c.Outcome != "" {
			old.Outcome, old.Detail = c.Outcome, c.Detail
		}
		return nil
	}
	s.addAudit(c.Act)
	if c.Action == ActCapReset {
		s.Fences = nil
	}
	return nil
}

func (c EndAct) apply(s *State, _ Position) error {
	if c.Outcome == "" {
		return reject("an end without an outcome")
	}
	if a := s.findAudit(Act{By: c.By, At: c.At}); a != nil {
		a.Outcome, a.Detail = c.Outcome, c.Detail
	}
	return nil
}

// findAudit finds an entry in the audit log.
func (s *State) findAudit(a Act) *Act {
	i := slices.IndexFunc(s.AuditLog, func(o Act) bool { return o.At.Equal(a.At) && o.By == a.By })
	if i < 0 {
		return nil
	}
	return &s.AuditLog[i]
}

// addAudit adds an entry to the audit log. If the entry exists but has no Action, it fills in Action,
// Host and Force.
func (s *State) addAudit(a Act) {
	known := s.findAudit(a)
	switch {
	case known == nil:
		s.AuditLog = s.trimAuditLog(append(s.AuditLog, a))
	case known.Action == "":
		known.Action, known.Host, known.Force = a.Action, a.Host, a.Force
	}
}

// auditMigration adds the VM's migration, which a policy caused and which is ending, to the audit log.
func (s *State) auditMigration(vm *VM, policy string, outcome Outcome, detail string) {
	m := vm.OpenMigration()
	a := Act{
		By: policyAuthor(policy, vm), Via: "policy", At: m.BegunAt, Host: m.To, Reason: m.Request.Reason,
		What: fmt.Sprintf("migrate from %s to %s", m.From, m.To), Outcome: outcome, Detail: detail,
	}
	if s.Level >= policyMigrationLevel {
		a.Migration = PolicyMigration{Policy: policy, VMName: vm.Name, From: m.From}
	}
	s.addAudit(a)
}

// policyAuthor returns the name under which the audit log has a migration that a policy caused.
func policyAuthor(policy string, vm *VM) string {
	if policy == audit.NetworkLost || policy == audit.Hardware {
		policy += " policy"
	}
	return policy + " of " + vm.Name
}

// auditEntryOf identifies the audit entry of a VM's migration. by is empty if there is none for this VM alone.
func auditEntryOf(vm *VM, m *Migration) (by string, at time.Time) {
	switch m.Request.Cause {
	case MoveOperator:
		return m.Request.By, m.Request.Since
	case MoveFailback:
		return policyAuthor(audit.Failback, vm), m.BegunAt
	case MoveRebalance:
		return policyAuthor(audit.Rebalance, vm), m.BegunAt
	case MoveNetwork:
		return policyAuthor(audit.NetworkLost, vm), m.BegunAt
	case MoveHardware:
		return policyAuthor(audit.Hardware, vm), m.BegunAt
	case MoveMaintenance, MoveShutdown, MoveBack:
	}
	return "", time.Time{}
}

// setAuditOutcomes sets the outcome of the audit entries in one log entry from the results of its commands.
func (s *State) setAuditOutcomes(cmds []Command, errs []error) {
	outcome, detail := OutcomeDone, ""
	for _, err := range errs {
		if err != nil && outcome == OutcomeDone {
			outcome, detail = OutcomeRefused, s.rejectionText(err)
		}
	}
	for _, c := range cmds {
		if r, ok := c.(RecordAct); ok && r.Outcome == "" {
			if a := s.findAudit(r.Act); a != nil && a.Outcome == "" {
				a.Outcome, a.Detail = outcome, detail
			}
		}
	}
}

// auditCategory identifies the audit entries that share one limit.
type auditCategory struct {
	limit  int
	action haven.FenceAction
	class  audit.Class
}

func (s *State) auditCategoryOf(a *Act) auditCategory {
	switch {
	case a.Outcome == OutcomeRefused:
		return auditCategory{limit: MaxRefusedActs}
	case a.Action == haven.ActionBlink, a.Action == ActCapReset:
		return auditCategory{limit: MaxLesserActs, action: a.Action}
	case a.Action != "":
		return auditCategory{limit: MaxPowerActs, action: haven.ActionOff}
	case s.Level < auditClassLevel:
		return auditCategory{limit: MaxOtherActs}
	}
	return auditCategory{limit: MaxOtherActs, class: audit.ClassOf(a.What)}
}

// trimAuditLog drops the oldest audit entries of each category that has too many.
func (s *State) trimAuditLog(acts []Act) []Act {
	count := map[auditCategory]int{}
	kept := make([]Act, 0, len(acts))
	for i := range slices.Backward(acts) {
		category := s.auditCategoryOf(&acts[i])
		count[category]++
		if count[category] <= category.limit {
			kept = append(kept, acts[i])
		}
	}
	slices.Reverse(kept)
	return kept
}
