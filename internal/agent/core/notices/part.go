// Package notices passes events from the other parts to the log and to the notifier.
package notices

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs/prom"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Log      *slog.Logger
	Metrics  *prom.Metrics
	Notifier Notifier // optional

	Consensus *consensus.Node
	Ledger    *ledger.Store // for the names of VMs; optional
}

// Sender logs notices and sends notifications to operators.
type Sender struct {
	d *Deps

	noticeCount *prom.Counter
	kinds       notify.Catalogue
	remindEvery atomic.Int64 // a time.Duration

	mu     sync.Mutex
	alarms []string // IDs that are not in the ledger yet

	lateMu   sync.Mutex           // taken before mu
	sentLate map[string]time.Time // when the notices of late commits were sent, by ID
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *Sender {
	return &Sender{d: &d, kinds: notify.NewCatalogue(), noticeCount: newNoticeCounter(d.Metrics), sentLate: map[string]time.Time{}}
}
