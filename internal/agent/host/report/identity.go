package report

import (
	"context"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// Identity returns how this agent identifies itself to others.
func (rp *Reporter) Identity() peer.Identity {
	host, _ := rp.d.Config.Current().Host(rp.d.Host)
	return peer.Identity{
		Host: rp.d.Host, Boot: rp.d.Boot, State: rp.d.State, Incarnation: rp.d.Incarnation,
		Role: host.Role, Address: host.Address.String(), ServerID: string(rp.d.Consensus.Election.ServerID()),
		UUID: rp.d.UUID, Version: rp.d.Version, Level: ledger.Newest,
	}
}

// CleanVersion returns a version in the form that gossip and the ledger accept: at most 64 printable
// ASCII characters, without spaces.
func CleanVersion(v string) string {
	v = strings.Map(func(r rune) rune {
		if r <= ' ' || r > '~' {
			return '-'
		}
		return r
	}, v)
	return v[:min(len(v), 64)]
}

// ServeHello returns this agent's identity and its view of the cluster.
func (rp *Reporter) ServeHello(context.Context, haven.HostID, peer.None) (peer.Hello, error) {
	master, _ := rp.d.Consensus.Master()
	return peer.Hello{
		Identity: rp.Identity(), Cluster: rp.d.Config.Current().Cluster, Generation: rp.d.Ledger.Generation(), Term: rp.d.Executor.Highest(), Master: master, At: time.Now(),
		Uptime: client.MillisOf(rp.d.Clock.At(time.Now())), Raft: rp.d.Consensus.RaftRole(),
	}, nil
}
