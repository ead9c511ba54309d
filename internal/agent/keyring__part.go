package agent

import (
	"context"
	"log/slog"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/peer"
)

// keyringDeps is what this package needs from the host and from other parts of the agent.
type keyringDeps struct {
	Config           *config.Config
	GossipKeyFile    string
	Host             haven.HostID
	Log              *slog.Logger
	RereadGossipKeys func() ([]cluster.Key, error)

	Ledger *ledger.Store
	Peers  *peer.Calls

	Consensus *consensusNode
	SelfFence *selffenceGuard

	// These come from parts that are built later. They are called only once all parts exist.
	ResealFirmware func(ctx context.Context, keyID string) error
}

// keyringRing holds this host's gossip keys and rotates those of the cluster.
type keyringRing struct {
	d *keyringDeps

	keysTurn chan struct{} // held while the gossip keys of this host change
	rotating chan struct{} // held while this master changes those of all hosts
}

// newKeyringPart returns the part without starting it. It does no I/O.
func newKeyringPart(d keyringDeps) *keyringRing {
	p := &keyringRing{d: &d}
	p.keysTurn, p.rotating = make(chan struct{}, 1), make(chan struct{}, 1)
	return p
}
