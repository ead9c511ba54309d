package master

import (
	"context"
	"sync"

	"github.com/haven-ha/haven"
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

// ProtectErrors holds the latest reason why each VM could not be protected.
type ProtectErrors struct {
	mu  sync.Mutex
	why map[haven.VMID]string
}

// MaxProtectErrors limits the number of reasons kept. They are informational only.
const MaxProtectErrors = 1000

func (u *ProtectErrors) note(id haven.VMID, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if err == nil {
		delete(u.why, id)
		return
	}
	if u.why == nil || len(u.why) >= MaxProtectErrors {
		u.why = map[haven.VMID]string{}
	}
	u.why[id] = err.Error()
}

// Of returns why a VM could not be protected, or "".
func (u *ProtectErrors) Of(id haven.VMID) string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.why[id]
}
