// Package messenger sends people the messages that package messages makes from the status.
package messenger

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/master/predict"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/messages"
	"github.com/haven-ha/haven/internal/ledger"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Live
	Host   haven.HostID

	Evidence *evidence.Store
	Ledger   *ledger.Store
	Peers    *peer.Calls

	Consensus *consensus.Node
	Notices   *notices.Sender
	Planner   *predict.Planner
	Views     *views.Views
}

// Messenger watches the status for changes.
type Messenger struct {
	d *Deps
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Messenger { return &Messenger{d: &d} }

const (
	// interval is the longest pause between two readings of the status, unless a reading is slow.
	interval = time.Second
	// pauseFactor is how many times longer than a reading the pause after it is, at least.
	pauseFactor = 20
)

// records returns what the ledger says that people were told, oldest first.
func (ms *Messenger) records() (all []messages.Record) {
	ms.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, a := range s.SentAlarms {
			if r, ok := messages.Decode(a.ID, a.At); ok {
				all = append(all, r)
			}
		}
	})
	return all
}
