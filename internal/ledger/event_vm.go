package ledger

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"github.com/haven-ha/haven"
)

func (c ProtectVM) tell(s *State) []Event {
	vm := s.VMs[c.VM]
	switch {
	case c.Passenger:
	case vm == nil || vm.Passenger:
		return one(Event{Kind: "vm-protected", Host: c.Host, VM: c.VM, VMName: c.Name, Text: fmt.Sprintf("%s on %s is protected", c.Name, c.Host)})
	case vm.Definition.SHA != c.Definition.SHA:
		return one(Event{Kind: "vm-redefined", Host: c.Host, VM: c.VM, Text: fmt.Sprintf("the definition of %s has changed", c.Name)})
	}
	return nil
}

func (c ForgetVM) tell(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil || vm.Passenger {
		return nil
	}
	return one(Event{Kind: "vm-undefined", Host: vm.Owner, VM: c.VM, Text: vm.Name + " was undefined by its user and is not protected any more"})
}

func (c UnprotectVM) tell(s *State) []Event {
	if vm := s.VMs[c.VM]; vm == nil || vm.Passenger {
		return nil
	}
	return one(Event{Kind: "vm-unprotected", Host: c.Host, VM: c.VM, Text: s.nameOf(c.VM) + " is not protected any more"})
}

func (c SetWish) tell(s *State) []Event {
	w := s.Wishes[c.VM]
	if w != nil && w.By == c.By && w.At.Equal(c.At) {
		return nil
	}
	if w == nil && c.Protect != ProtectYes && c.Protect != ProtectNo && reflect.ValueOf(haven.Policy{}.With(c.Set)).IsZero() {
		return nil // It takes back what nobody had wished.
	}
	return acted(c.At, "", c.VM, "", "%s changed how %s is treated", c.By, s.nameOf(c.VM))
}

func (c ObserveVM) tell(s *State) []Event {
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
		e.Kind, e.Text = "vm-moves", fmt.Sprintf("%s leaves %s: somebody else than Haven migrates it", vm.Name, c.Host)
	default:
		return nil
	}
	return one(e)
}

func (c MoveVM) tell(s *State) []Event {
	if vm := s.VMs[c.VM]; vm == nil || vm.Epoch > c.Epoch {
		return nil
	}
	return one(Event{Kind: "vm-moved", At: c.At, Host: c.Host, VM: c.VM, Text: fmt.Sprintf("%s runs on %s now", s.nameOf(c.VM), c.Host)})
}

func (c BeginMigration) tell(s *State) []Event {
	m := c.Migration
	if vm := s.VMs[c.VM]; vm != nil && vm.Migration != nil && vm.Migration.N >= m.N {
		return nil
	}
	text := fmt.Sprintf("%s moves from %s to %s", s.nameOf(c.VM), m.From, m.To)
	if m.Errand.Cause == MoveFailback {
		text = because(text, m.Errand.Reason)
	}
	return one(Event{Kind: "vm-moves", At: m.BegunAt, Host: m.To, VM: c.VM, Text: text})
}

func (c EndMigration) tell(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil || vm.Moving() == nil || c.Result == "" {
		return nil
	}
	return one(Event{Kind: "vm-move-failed", At: c.At, Host: vm.Owner, VM: c.VM, Text: fmt.Sprintf("%s did not move to %s: %s", vm.Name, vm.Migration.To, cmp.Or(c.Detail, string(c.Result)))})
}

func (c DeferMigration) tell(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil || vm.Migration != nil && vm.Migration.Errand.Same(c.Errand) && vm.Migration.Detail == c.Detail {
		return nil
	}
	return one(Event{Kind: "vm-move-waits", At: c.At, Host: vm.Owner, VM: c.VM, Text: fmt.Sprintf("%s is to leave %s and does not: %s", vm.Name, vm.Owner, c.Detail)})
}

func (c AskMove) tell(s *State) []Event {
	vm, what := s.VMs[c.VM], "on another host"
	switch {
	case vm == nil, c.Cancel && vm.Move == nil, !c.Cancel && vm.Move != nil && vm.Move.At.Equal(c.Wish.At):
		return nil
	case c.Cancel:
		what = "moved no more"
	case c.carriedOut(vm):
		return nil
	case c.Wish.To != "":
		what = "on " + string(c.Wish.To)
	}
	return acted(c.Wish.At, c.Wish.To, c.VM, c.Wish.Reason, "%s wants %s %s", c.Wish.By, s.nameOf(c.VM), what)
}

func (c BeginRemedy) tell(s *State) []Event {
	r := c.Remedy
	if vm := s.VMs[c.VM]; vm != nil && vm.LastRemedy().N >= r.N {
		return nil
	}
	return one(Event{Kind: "vm-treated", At: r.BegunAt, Host: r.Host, VM: c.VM, Text: fmt.Sprintf("%s: %s, as its policy says: %s", s.nameOf(c.VM), r.Do, r.For)})
}

func (c EndRemedy) tell(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil || !vm.LastRemedy().EndedAt.IsZero() {
		return nil
	}
	word := "done"
	if c.Failed {
		word = "failed"
	}
	return one(Event{Kind: "vm-treatment-over", At: c.At, Host: vm.Owner, VM: c.VM, Text: because(fmt.Sprintf("%s: %s %s", vm.Name, vm.LastRemedy().Do, word), c.Detail)})
}

func (c FreeVM) tell(s *State) []Event {
	if vm := s.VMs[c.VM]; vm == nil || vm.Phase == PhaseFreed {
		return nil
	}
	e := Event{Kind: "vm-released", At: c.At, Host: c.Host, VM: c.VM, Text: because(fmt.Sprintf("%s is not on %s any more", s.nameOf(c.VM), c.Host), c.Detail)}
	if cmp.Or(c.By, FreedByGone) == FreedByGone {
		e.Kind, e.Text = "vm-ended", fmt.Sprintf("%s ended by itself (%s)", s.nameOf(c.VM), c.Detail)
	}
	return one(e)
}

func (c GiveUpVM) tell(s *State) []Event {
	if vm := s.VMs[c.VM]; vm == nil || vm.GaveUp != nil {
		return nil
	}
	return one(Event{Kind: "vm-given-up", At: c.At, VM: c.VM, Text: fmt.Sprintf("%s is started no more until somebody says so: %s", s.nameOf(c.VM), c.Why)})
}

func (c RetryVM) tell(s *State) []Event {
	switch {
	case c.DefinitionFrom != "":
		return acted(c.At, "", c.VM, "", "%s asked to start %s from its definition on %s", c.By, s.nameOf(c.VM), c.DefinitionFrom)
	case c.AcceptOldDisks:
		return acted(c.At, "", c.VM, "", "%s allowed %s to start from its recorded disks although it may have newer ones", c.By, s.nameOf(c.VM))
	}
	if vm := s.VMs[c.VM]; vm == nil || vm.Forgiven >= vm.Epoch && vm.GaveUp == nil {
		return nil
	}
	return acted(c.At, "", c.VM, "", "%s has %s tried again", c.By, s.nameOf(c.VM))
}

func (c StartVM) tell(s *State) []Event {
	if vm := s.VMs[c.VM]; vm == nil || vm.Phase != PhaseOwned {
		return nil
	}
	return acted(c.At, "", c.VM, "", "%s has %s started, which was stopped on a host that is gone", c.By, s.nameOf(c.VM))
}

func (c HoldVM) tell(s *State) []Event {
	vm := s.VMs[c.VM]
	if vm == nil || vm.Hold.Reason == c.Hold.Reason && vm.Hold.Detail == c.Hold.Detail {
		return nil
	}
	e := Event{Kind: "vm-held", Host: vm.Owner, VM: c.VM, Incident: vm.Incident, Text: because(vm.Name+": "+c.Hold.Reason, c.Hold.Detail)}
	if c.Hold.Reason == "" {
		e.Kind, e.Text = "hold-over", vm.Name+" is not held any more"
	}
	return one(e)
}

func (c CommitOrder) tell(s *State) []Event {
	o := c.Order
	vm := s.VMs[o.VM]
	if vm == nil || vm.Epoch >= o.Epoch {
		return nil
	}
	return one(Event{Kind: "vm-ordered", At: c.At, Host: o.Target, VM: o.VM, Incident: vm.Incident, Text: fmt.Sprintf("%s goes to %s", s.nameOf(o.VM), o.Target) + ExplainDark(c.Dark)})
}

func (c ReportOrder) tell(s *State) []Event {
	r := c.Report
	vm := s.VMs[r.VM]
	if vm == nil || vm.Order == nil || vm.Order.Status == r.Status || !r.Status.Final() {
		return nil
	}
	text := strings.TrimSpace(fmt.Sprintf("%s on %s: %s %s", vm.Name, c.Host, r.Status, r.Detail))
	return one(Event{Kind: "vm-" + string(r.Status), At: c.At, Host: c.Host, VM: r.VM, Incident: vm.Incident, Text: text})
}
