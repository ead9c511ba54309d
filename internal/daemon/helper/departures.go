package helper

import (
	"context"

	"github.com/haven-ha/haven"
)

// DepartureStore is the agent's record of this host's outgoing migrations.
type DepartureStore interface {
	Load() (haven.Departures, error)
	Save(all haven.Departures) error
}

// saveDepartures records which VMs migrated away, after each change of the inventory, until ctx ends. A running
// agent does the same. While the agent is down, this keeps a VM that migrated before a reboot from being started twice (P1).
func (b *Heartbeats) saveDepartures(ctx context.Context) {
	var recorded haven.Inventory
	for warned := false; b.Departures != nil; {
		select {
		case <-ctx.Done():
			return
		case <-b.polled:
		}
		inv := b.last.Load().inv
		if inv.Equal(recorded) {
			continue
		}
		saved, err := b.Departures.Load()
		if next := saved.After(recorded, inv); next != saved {
			err = b.Departures.Save(next)
		}
		if err != nil && !warned {
			b.log.Warn("cannot save which VMs migrated away from this host; check the data directory", "error", err)
		}
		if warned = err != nil; !warned {
			recorded = inv
		}
	}
}
