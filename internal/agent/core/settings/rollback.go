package settings

import (
	"fmt"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// rolledBack returns the values of the version that the proposal returns to. The host list and the
// values of secrets stay as they are.
func (p *Proposal) rolledBack() (config.Settings, error) {
	now := p.base.source
	values, ok := now.ValuesAt(p.rollback)
	if !ok {
		return nil, fmt.Errorf("version %d of the settings is not in the history, which goes from %d to %d: %w",
			p.rollback, now.Oldest(), now.Version, haven.ErrNotFound)
	}
	p.kind = ledger.RevisionRollback
	then := config.Settings(values)
	was := then.Hosts()
	// ofList reports whether a key is part of the host list, and so is not rolled back. These keys are each host's
	// address and role, and all keys of a host that is in only one of the two versions.
	ofList := func(key string) bool {
		id, rest, ofHost := config.SplitHostKey(key)
		_, listed := p.Old.Host(id)
		return ofHost && (!listed || !slices.Contains(was, id) || rest == "address" || rest == "role")
	}
	maps.DeleteFunc(then, func(key, _ string) bool { return ofList(key) })
	for key, value := range now.Values {
		if ofList(key) {
			then[key] = value
		}
	}
	if !slices.Equal(was, then.Hosts()) {
		p.Warnings = append(p.Warnings, "the host list has changed since then, and stays as it is")
	}
	kept := slices.DeleteFunc(then.SecretNames(), func(name string) bool { return now.Secrets[name].Version <= p.rollback })
	if len(kept) > 0 {
		p.Warnings = append(p.Warnings, "these secrets were set since then, and keep their present values: "+plain.JoinAtMost(kept, maxNamed))
	}
	return then, nil
}
