// Package keyring reads, changes and rotates the gossip keys.
package keyring

import (
	"context"
	"log/slog"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config        *config.Live
	GossipKeyFile string
	Host          haven.HostID
	Log           *slog.Logger
	// RereadGossipKeys reads the keys again, for Reload.
	RereadGossipKeys func() ([]cluster.Key, error)

	Ledger   *ledger.Store
	Peers    *peer.Calls
	Throttle *obs.Throttle

	Consensus *consensus.Node
	SelfFence *selffence.Guard

	// ResealFirmware encrypts the saved firmware state again so that a key can be removed. It comes
	// from a part that is built later, and is called only once all parts exist.
	ResealFirmware func(ctx context.Context, keyID string) error
	// ResealHistories does the same for snapshot and checkpoint metadata.
	ResealHistories func(ctx context.Context, keyID string) error
	// ResealSecrets does the same for the secrets of the cluster's settings.
	ResealSecrets func(ctx context.Context, keyID string) error
	// SealsSecrets reports whether this host needs a key for a secret or for the signer.
	SealsSecrets func(keyID string) bool
}

// Ring holds this host's gossip keys and rotates those of the cluster.
type Ring struct {
	d *Deps

	keysLock chan struct{} // held while the gossip keys of this host change
	rotating chan struct{} // held while this master changes those of all hosts
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Ring {
	return &Ring{d: &d, keysLock: make(chan struct{}, 1), rotating: make(chan struct{}, 1)}
}
