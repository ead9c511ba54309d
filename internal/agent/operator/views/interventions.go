package views

import (
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// Limits on the required actions that a view lists.
const (
	maxStatusActions = 50
	maxActionVMs     = 100
)

// ActionsRequired returns what needs an operator. An agent that is not the master uses only its
// ledger copy.
func (vw *Views) ActionsRequired(s *ledger.State) []client.ActionRequired {
	var in recovery.Input
	var unrecorded []recovery.Intervention
	if m := vw.d.Master.CurrentTerm(); m != nil {
		unrecorded = m.UnrecordedInterventions()
		if last := m.LastInput(); last != nil {
			in = *last
		}
	}
	in.Now = time.Now()
	var all []client.ActionRequired
	for _, iv := range slices.Concat(recovery.Interventions(s, in, vw.d.Master.RecoveryConfig()), unrecorded) {
		v := client.ActionRequired{
			Reason: iv.Reason, Host: iv.Host, Incident: iv.Incident, Since: iv.Since, Count: len(iv.VMs), Down: iv.Down,
			Summary: iv.Summary(), Advice: iv.Advice.Text, Command: iv.Advice.Command, Step: iv.Advice.Step(), Why: iv.Why,
		}
		for _, vm := range iv.VMs[:min(len(iv.VMs), maxActionVMs)] {
			v.VMs = append(v.VMs, client.NamedVM{VM: vm.ID, Name: vm.Name})
		}
		all = append(all, v)
	}
	return all
}

// actionsAbout selects the actions that belong on one host's or incident's view.
func actionsAbout(all []client.ActionRequired, belongs func(client.ActionRequired) bool) []client.ActionRequired {
	return slices.DeleteFunc(slices.Clone(all), func(v client.ActionRequired) bool { return !belongs(v) })
}
