package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

func (a *Agent) snapshots() []storagebeat.Snapshot {
	all := make([]storagebeat.Snapshot, 0, len(a.monitors))
	for _, m := range a.monitors {
		all = append(all, m.Snapshot())
	}
	return all
}

// glance is snapshots for who asks many times a second, and keeps no view after done.
func (a *Agent) glance() (snaps []storagebeat.Snapshot, done func()) {
	kept, _ := a.glances.Get().(*[]storagebeat.Snapshot)
	if kept == nil {
		kept = new(make([]storagebeat.Snapshot, len(a.monitors)))
	}
	snaps = *kept
	for i, m := range a.monitors {
		snaps[i] = m.SnapshotOver(snaps[i].Hosts)
	}
	return snaps, func() { a.glances.Put(kept) }
}

func (a *Agent) openMonitors() error {
	if a.d.Config.Hosts[a.d.Host].Role == haven.RoleWitness {
		return nil
	}
	hosts := a.cfg.Hypervisors()
	for _, s := range a.d.Stores {
		content, wrote := a.watchedBeats()
		m, err := storagebeat.NewMonitor(storagebeat.MonitorConfig{
			Store: s.Name, Cluster: a.cfg.Cluster, Self: a.d.Host, Writer: storagebeat.WriterAgent,
			Boot: a.d.Boot, State: a.d.State, Incarnation: a.d.Incarnation, Hosts: hosts,
			Interval: a.cfg.Heartbeat.Interval, StaleAfter: a.cfg.Heartbeat.StaleAfter, Timeout: a.cfg.Heartbeat.IOTimeout,
			Focus: a.newFocus(), Wrote: wrote, Boottime: a.d.Boottime,
		}, s.Device, content, a.d.Log)
		if err != nil {
			return fmt.Errorf("store %s: %w", s.Name, err)
		}
		a.monitors = append(a.monitors, m)
	}
	return nil
}

// storeID is the identity of the store that a snapshot is of; empty when it is
// not known.
func storeID(s storagebeat.Snapshot) string {
	if s.Health.ID.IsZero() {
		return ""
	}
	return s.Health.ID.String()
}

// storeNames names stores as people do, where this agent knows how.
func (a *Agent) storeNames(ids []string) []string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = id
		for _, s := range a.snapshots() {
			if storeID(s) == id {
				names[i] = s.Store
			}
		}
	}
	return names
}

// Store is one place where beats are written.
type Store struct {
	Name   string
	Device storagebeat.Device
}

// readBeats has the stores read at once, unless they were less than apart ago.
func (a *Agent) readBeats(apart time.Duration) {
	for _, m := range a.monitors {
		m.ReadNow(apart)
	}
}

// sayLast gives the stores a moment to take one more beat, which says what this
// host does. It is for people: nobody concludes anything from it.
func (a *Agent) sayLast(since time.Time) {
	end := time.NewTimer(lastWord)
	defer end.Stop()
	tick := time.NewTicker(lastWord / 20)
	defer tick.Stop()
	for _, m := range a.monitors {
		m.BeatNow()
	}
	for {
		missing := false
		for _, m := range a.monitors {
			h := m.Snapshot().Health
			missing = missing || h.WriteAge == 0 || time.Now().Add(-h.WriteAge).Before(since)
		}
		if !missing {
			return
		}
		select {
		case <-tick.C:
		case <-end.C:
			return
		}
	}
}

// lastWord is how long a host that obeys a pill waits for its final heartbeat to be written.
const lastWord = time.Second

// hungStore names a store of which an operation does not come back, or of which that is not
// known: an agent that was just started has not read any (P1).
func (a *Agent) hungStore() string {
	for _, snap := range a.snapshots() {
		if snap.Health.HungFor > 0 || snap.Health.Readable == haven.Unknown {
			return snap.Store
		}
	}
	return ""
}

// waitForBeat gives every store the time for one beat more. A store that hangs
// is not waited for any longer.
func (a *Agent) waitForBeat(ctx context.Context) {
	t := time.NewTimer(a.cfg.Heartbeat.Interval + a.cfg.Heartbeat.IOTimeout/2)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
	}
}
