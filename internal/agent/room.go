package agent

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/notify"
)

// roomEvery is how often an agent looks whether it could write an order down.
const roomEvery = 5 * time.Second

// watchRoom tells the master and people when the data directory takes no writes. It has to be
// known before an order comes: one that is not on disk cannot even be refused (P1).
func (a *Agent) watchRoom(ctx context.Context) {
	tick := time.NewTicker(roomEvery)
	defer tick.Stop()
	for {
		switch err, was := a.d.Room(), a.noRoom.Load(); {
		case err != nil && was == nil:
			why := "its data directory takes no writes: " + err.Error()
			a.noRoom.Store(&why)
			a.reportSoon()
			a.log.Error("the data directory takes no writes: this host is given no VMs", "error", err)
			a.notify(notify.Event{
				Kind: notify.KindDataDir, Host: a.d.Host, Text: string(a.d.Host) + " is given no VMs: " + why,
				ID: notify.NewID(notify.KindDataDir, string(a.d.Host), time.Now().UTC().Format(time.DateOnly)),
			})
		case err == nil && was != nil:
			a.noRoom.Store(nil)
			a.log.Info("the data directory takes writes again")
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
