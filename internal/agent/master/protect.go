package master

import (
	"context"

	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// FetchDefinition reads a VM's definition and facts from its host into d.
func (ac *Actions) FetchDefinition(ctx context.Context, act recovery.FetchDefinition, d *recovery.Done) {
	answer, err := ac.d.Peers.Definition.Call(ctx, act.Host, act.VM)
	if err != nil {
		d.Err = err
		return
	}
	if ac.d.Ledger.Level() >= ledger.EvidenceLevel {
		answer.Facts.Needs.Host = append(answer.Facts.Needs.Host, answer.FirmwarePlaces...)
	}
	d.Err = ac.takeDefinition(answer, d)
}

// takeDefinition copies a host's answer into d and packs its XML. It returns an error if the ledger could
// not store the facts or the definition.
func (ac *Actions) takeDefinition(answer peer.DefinitionAnswer, d *recovery.Done) (err error) {
	d.Info, d.Boot, d.Facts, d.MissingDisks = answer.Info, answer.Boot, answer.Facts, answer.MissingDisks
	d.FirmwareBlank = answer.FirmwareBlank
	if err = ledger.CheckFacts(answer.Facts); err == nil {
		d.Definition, err = ac.packer.Pack(answer.XML)
	}
	return err
}

// DisableAutostart asks a host to disable a VM's autostart, and returns the previous setting.
func (ac *Actions) DisableAutostart(ctx context.Context, m *consensus.Leadership, act recovery.DisableAutostart) (autostart bool, err error) {
	q := peer.DisableAutostartRequest{VM: act.VM, Term: m.Term}
	ans, err := ac.d.Peers.DisableAutostart.Call(ctx, act.Host, q)
	return ans.Autostart, err
}
