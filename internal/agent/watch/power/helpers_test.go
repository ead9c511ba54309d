package power

import (
	"log/slog"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs"
)

// recorder is a notifier that records the events it is given.
type recorder struct {
	notices.Notifier
	events []notify.Event
}

func (r *recorder) Notify(e notify.Event) { r.events = append(r.events, e) }

// newDevices returns the Devices of an agent that is not the master, and the notifier that records its notices.
func newDevices(fences map[haven.HostID][][]Device) (*Devices, *recorder) {
	cfg := &config.Config{Hosts: map[haven.HostID]config.Host{}}
	for id := range fences {
		cfg.Hosts[id] = config.Host{ID: id}
	}
	r, log, node := &recorder{}, slog.New(slog.DiscardHandler), consensus.New(consensus.Deps{})
	return New(Deps{
		Config: config.NewLive(cfg), Fences: fences, Host: "kvm-01", Log: log, Throttle: obs.NewThrottle(),
		Evidence: evidence.NewStore(), Ledger: ledger.NewStore(), Consensus: node, Notices: notices.New(notices.Deps{Log: log, Notifier: r, Consensus: node}),
	}), r
}
