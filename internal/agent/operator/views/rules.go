package views

import (
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/rules"
)

// WithRules calls use with the rules of all VMs, while the ledger is locked.
func (vw *Views) WithRules(use func(*ledger.State, *rules.Site)) {
	guests := vw.d.Platform.Listing()
	vw.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		use(s, rules.NewSite(s, func(add func(rules.Listed)) {
			vw.eachEntry(s, guests, func(e vmEntry) {
				switch e.source {
				case fromReport:
					add(rules.Listed{ID: e.VM, Name: e.Name, Host: e.Owner, Manager: e.info.Manager})
				case fromTakeover:
					add(rules.Listed{ID: e.VM, Name: e.Name, Host: e.Owner, Manager: e.guest.Manager})
				case fromLedger, fromRecord:
				}
			})
		}))
	})
}

// Rules lists the rules of all VMs, and whether they hold.
func (vw *Views) Rules() client.Rules {
	out := client.Rules{Stale: !vw.d.Consensus.IsMaster()}
	var input *recovery.Input
	if m := vw.d.Master.CurrentTerm(); m != nil {
		input = m.LastInput()
	}
	vw.WithRules(func(s *ledger.State, site *rules.Site) {
		var failing []recovery.FailingWait
		if input != nil {
			failing = recovery.FindFailingWaits(s, input.Hosts)
		}
		out.Rules = site.List(failing)
	})
	return out
}

// RulesFile returns the rules that operators have set, as a file.
func (vw *Views) RulesFile() client.RulesFile {
	out := client.RulesFile{Stale: !vw.d.Consensus.IsMaster()}
	vw.WithRules(func(_ *ledger.State, site *rules.Site) { out.YAML = site.Export().YAML() })
	return out
}

// policyWarnings returns as many problems of the rules as fit in a status.
func (vw *Views) policyWarnings() (all []string) {
	const room = 20
	vw.WithRules(func(_ *ledger.State, site *rules.Site) { all = site.Warnings(room) })
	return all
}
