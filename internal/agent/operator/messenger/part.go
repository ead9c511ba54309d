// Package messenger sends people the messages that package messages makes from the status.
package messenger

import (
	"log/slog"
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
	Config       *config.Live
	Host         haven.HostID
	State        haven.StateID
	Log          *slog.Logger
	SentMessages []SentStore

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
	d      *Deps
	toSave chan SentMessages
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Messenger { return &Messenger{d: &d, toSave: make(chan SentMessages, 1)} }

const (
	// interval is the longest pause between two readings of the status, unless a reading is slow.
	interval = time.Second
	// pauseFactor is how many times longer than a reading the pause after it is, at least.
	pauseFactor = 20
)

// records returns what the ledger says that people were told, oldest first.
func (ms *Messenger) records() (all []messages.Record) {
	ms.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { all = decodeRecords(s.SentAlarms) })
	return all
}

// decodeRecords returns the records among the alarms, in the same order.
func decodeRecords(alarms []ledger.SentAlarm) (records []messages.Record) {
	for _, a := range alarms {
		if r, ok := messages.Decode(a.ID, a.At); ok {
			records = append(records, r)
		}
	}
	return records
}

func encodeRecords(records []messages.Record) (alarms []ledger.SentAlarm) {
	for _, r := range records {
		alarms = append(alarms, ledger.SentAlarm{ID: r.Encode(), At: r.At})
	}
	return alarms
}
