package ledger

import (
	"cmp"
	"fmt"
	"reflect"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
)

func (c ProtectVM) events(s *State) []Event {
	vm := s.VMs[c.VM]
	switch {
	case c.Unprotected:
	case vm == nil || vm.Unprotected:
		return singleEvent(Event{Kind: "vm-protected", Host: c.Host, VM: c.VM, VMName: c.Name, Text: fmt.Sprintf("%s on %s is now protected", c.Name, c.Host)})
	case vm.Definition.SHA != c.Definition.SHA:
		return singleEvent(Event{Kind: "vm-redefined", Host: c.Host, VM: c.VM, Text: fmt.Sprintf("The definition of %s has changed", c.Name)})
	}
	return nil
}

func (c ForgetVM) events(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil || vm.Unprotected {
		return nil
	}
	return singleEvent(Event{Kind: "vm-undefined", Host: vm.Owner, VM: c.VM, Text: vm.Name + " was undefined by its user and is no longer protected"})
}

func (c UnprotectVM) events(s *State) []Event {
	if vm := s.VMs[c.VM]; vm == nil || vm.Unprotected {
		return nil
	}
	return singleEvent(Event{Kind: "vm-unprotected", Host: c.Host, VM: c.VM, Text: s.nameOf(c.VM) + " is no longer protected"})
}

func (c SetOverride) events(s *State) []Event {
	w := s.Overrides[c.VM]
	if w != nil && w.By == c.By && w.At.Equal(c.At) {
		return nil
	}
	if w == nil && c.Protect != ProtectYes && c.Protect != ProtectNo && reflect.ValueOf(haven.Policy{}.With(c.Set)).IsZero() {
		return nil // It removes an override that does not exist.
	}
	return operatorEvent(c.At, "", c.VM, "", "%s changed the policy of %s", c.By, s.nameOf(c.VM))
}

func (c ObserveVM) events(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil {
		return nil
	}
	e := Event{Host: c.Host, VM: c.VM}
	switch {
	case vm.Desired != c.Desired && c.Desired == DesiredStopped:
		e.Kind, e.Text = "vm-stopped", vm.Name+" was stopped by its user"
	case vm.Desired != c.Desired:
		e.Kind, e.Text = "vm-runs", vm.Name+" was started by its user"
	case c.Migrating && !vm.Migrating:
		e.Kind, e.Text = "vm-moves", fmt.Sprintf("%s is being migrated away from %s, but not by Haven", vm.Name, c.Host)
	default:
		return nil
	}
	return singleEvent(e)
}

func (c MoveVM) events(s *State) []Event {
	if vm := s.VMs[c.VM]; vm == nil || vm.Epoch > c.Epoch {
		return nil
	}
	return singleEvent(Event{Kind: "vm-moved", At: c.At, Host: c.Host, VM: c.VM, Text: fmt.Sprintf("%s is now running on %s", s.nameOf(c.VM), c.Host)})
}

func (c BeginMigration) events(s *State) []Event {
	m := c.Migration
	if vm := s.VMs[c.VM]; vm != nil && vm.Migration != nil && vm.Migration.N >= m.N {
		return nil
	}
	text := fmt.Sprintf("%s is migrating from %s to %s", s.nameOf(c.VM), m.From, m.To)
	if m.Request.Cause.IsPolicy() {
		text = plain.Detailed(text, m.Request.Reason)
	}
	return singleEvent(Event{Kind: "vm-moves", At: m.BegunAt, Host: m.To, VM: c.VM, Text: text})
}

func (c EndMigration) events(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil || vm.OpenMigration() == nil || c.Result == "" {
		return nil
	}
	return singleEvent(Event{Kind: "vm-move-failed", At: c.At, Host: vm.Owner, VM: c.VM, Text: fmt.Sprintf("%s could not migrate to %s: %s", vm.Name, vm.Migration.To, cmp.Or(c.Detail, string(c.Result)))})
}

func (c DeferMigration) events(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil || (vm.Migration != nil && vm.Migration.Request.Same(c.Request) && vm.Migration.Detail == c.Detail) {
		return nil
	}
	return singleEvent(Event{Kind: "vm-move-waits", At: c.At, Host: vm.Owner, VM: c.VM, Text: fmt.Sprintf("%s cannot leave %s yet: %s", vm.Name, vm.Owner, c.Detail)})
}

func (c AskMove) events(s *State) []Event {
	vm := s.VMs[c.VM]
	switch {
	case vm == nil, c.Cancel && vm.MoveRequest == nil, !c.Cancel && vm.MoveRequest != nil && vm.MoveRequest.At.Equal(c.Request.At):
		return nil
	case c.Cancel:
		return operatorEvent(c.Request.At, c.Request.To, c.VM, c.Request.Reason, "%s cancelled the migration of %s", c.Request.By, s.nameOf(c.VM))
	case c.carriedOut(vm):
		return nil
	}
	return operatorEvent(c.Request.At, c.Request.To, c.VM, c.Request.Reason, "%s asked to migrate %s to %s", c.Request.By, s.nameOf(c.VM), cmp.Or(c.Request.To, "another host"))
}

func (c BeginRemediation) events(s *State) []Event {
	r := c.Remediation
	if vm := s.VMs[c.VM]; vm != nil && vm.LastRemediation().N >= r.N {
		return nil
	}
	return singleEvent(Event{Kind: "vm-treated", At: r.BegunAt, Host: r.Host, VM: c.VM, Text: plain.RemediationBegun(s.nameOf(c.VM), string(r.Action), r.HoldReason)})
}

func (c EndRemediation) events(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil || !vm.LastRemediation().EndedAt.IsZero() {
		return nil
	}
	return singleEvent(Event{Kind: "vm-treatment-over", At: c.At, Host: vm.Owner, VM: c.VM, Text: plain.RemediationEnded(vm.Name, string(vm.LastRemediation().Action), c.Failed, c.Detail)})
}

func (c FreeVM) events(s *State) []Event {
	if vm := s.VMs[c.VM]; vm == nil || vm.Phase == PhaseFreed {
		return nil
	}
	e := Event{Kind: "vm-released", At: c.At, Host: c.Host, VM: c.VM, Text: plain.Detailed(fmt.Sprintf("%s is no longer running on %s", s.nameOf(c.VM), c.Host), c.Detail)}
	if cmp.Or(c.By, FreedByGone) == FreedByGone {
		e.Kind, e.Text = "vm-ended", fmt.Sprintf("%s stopped unexpectedly (%s)", s.nameOf(c.VM), c.Detail)
	}
	return singleEvent(e)
}

func (c GiveUpVM) events(s *State) []Event {
	if vm := s.VMs[c.VM]; vm == nil || vm.GaveUp != nil {
		return nil
	}
	return singleEvent(Event{Kind: "vm-given-up", At: c.At, VM: c.VM, Text: fmt.Sprintf("%s will not be restarted without an operator: %s", s.nameOf(c.VM), c.Why)})
}

func (c RetryVM) events(s *State) []Event {
	switch {
	case c.DefinitionFrom != "":
		return operatorEvent(c.At, "", c.VM, "", "%s asked to start %s from its definition on %s", c.By, s.nameOf(c.VM), c.DefinitionFrom)
	case c.AcceptOldDisks:
		return operatorEvent(c.At, "", c.VM, "", "%s allowed %s to start from its recorded disks although it may have newer ones", c.By, s.nameOf(c.VM))
	}
	if vm := s.VMs[c.VM]; vm == nil || (vm.AttemptsResetEpoch >= vm.Epoch && vm.GaveUp == nil) {
		return nil
	}
	return operatorEvent(c.At, "", c.VM, "", "%s asked to retry %s", c.By, s.nameOf(c.VM))
}

func (c StartVM) events(s *State) []Event {
	vm := s.RecordOf(c.VM)
	if vm == nil || (vm.Phase != PhaseOwned && !s.WaitsForStartRequest(vm)) {
		return nil
	}
	return operatorEvent(c.At, "", c.VM, "", "%s asked to start %s", c.By, s.nameOf(c.VM))
}

func (c HoldVM) events(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil || (vm.Hold.Reason == c.Hold.Reason && vm.Hold.Detail == c.Hold.Detail) {
		return nil
	}
	e := Event{Kind: "vm-held", Host: vm.Owner, VM: c.VM, Incident: vm.Incident, Text: plain.WithSubject(vm.Name, plain.HoldClause(c.Hold))}
	if c.Hold.Reason == "" {
		e.Kind, e.Text = "hold-over", vm.Name+" is no longer on hold"
	}
	return singleEvent(e)
}

// StartVerb is "started" for a VM that an operator starts, and otherwise "restarted".
func (vm *VM) StartVerb() string {
	if vm.StartRequested || (vm.Freed != nil && vm.Freed.By == FreedByOperator) {
		return "started"
	}
	return "restarted"
}

func (c CommitOrder) events(s *State) []Event {
	o := c.Order
	vm := s.VMs[o.VM]
	if vm == nil || vm.Epoch >= o.Epoch {
		return nil
	}
	return singleEvent(Event{Kind: "vm-ordered", At: c.At, Host: o.Target, VM: o.VM, Incident: vm.Incident, Text: fmt.Sprintf("%s is being %s on %s", s.nameOf(o.VM), vm.StartVerb(), o.Target) + ExplainDark(c.Dark)})
}

func (c ReportOrder) events(s *State) []Event {
	r := c.Report
	vm := s.VMs[r.VM]
	if vm == nil || vm.Order == nil || vm.Order.Status == r.Status || !r.Status.Final() {
		return nil
	}
	text := plain.StartOutcome(vm.Name, c.Host, r)
	return singleEvent(Event{Kind: "vm-" + string(r.Status), At: c.At, Host: c.Host, VM: r.VM, Incident: vm.Incident, Text: text})
}
