package agent

import (
	"cmp"
	"context"

	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/config"
)

func (a *Agent) newSettings() *settings.Store {
	return settings.New(settings.Deps{
		Cache: a.d.Settings, Config: a.cfg, Host: a.d.Host, Log: a.log, ReadFile: a.d.ReadFile, ReadLocal: a.d.ReadLocal,
		Save: a.d.SaveSettings, Secrets: cmp.Or(a.d.Secrets, config.NewSecrets(a.log)),
		Evidence: a.ev, Ledger: a.ledger, Peers: a.peers, Throttle: a.quiet,
		Consensus: a.consensus, Hosts: a.members,
		Audit:      func() settings.Audit { return a.operator.Audit },
		ReportSoon: func() { a.report.Soon() },
		Waiting:    func() string { return a.transition.Waiting() },
		CheckCuts:  func(next *config.Config) error { return a.power.CheckCuts(next) },
		TestDevices: func(ctx context.Context, p *settings.Proposal) error {
			return a.power.TestCandidate(ctx, p.New, p.Secrets, p.ChangedSecrets)
		},
	})
}

// Settings returns the part that keeps the cluster's settings.
func (a *Agent) Settings() *settings.Store { return a.settings }
