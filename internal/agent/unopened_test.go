package agent

import (
	"cmp"
	"log/slog"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/peer"
)

// unopened returns an agent whose parts have opened nothing. Before may replace shared objects, and
// after the state of parts.
func unopened(d Deps, before, after func(*Agent)) *Agent {
	d.Config, d.Log = cmp.Or(d.Config, config.Default(config.ProfileNormal)), cmp.Or(d.Log, slog.New(slog.DiscardHandler))
	a := newAgent(d)
	a.peers = peer.New(d.Host, nil)
	if before != nil {
		before(a)
	}
	a.d.Config, a.d.Log = a.cfg, a.log
	a.members = a.newMembers()
	a.assemble()
	if after != nil {
		after(a)
	}
	return a
}
