package heartbeat

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

func (hb *Stores) Snapshots() []storagebeat.Snapshot {
	all := make([]storagebeat.Snapshot, 0, len(hb.Monitors))
	for _, m := range hb.Monitors {
		all = append(all, m.Snapshot())
	}
	return all
}

// BorrowSnapshots is snapshots for who asks many times a second, and keeps no view after done.
func (hb *Stores) BorrowSnapshots() (snaps []storagebeat.Snapshot, done func()) {
	kept, _ := hb.glances.Get().(*[]storagebeat.Snapshot)
	if kept == nil {
		kept = new(make([]storagebeat.Snapshot, len(hb.Monitors)))
	}
	snaps = *kept
	for i, m := range hb.Monitors {
		snaps[i] = m.SnapshotOver(snaps[i].Hosts)
	}
	return snaps, func() { hb.glances.Put(kept) }
}

func (hb *Stores) Open() error {
	if hb.d.Config.Hosts[hb.d.Host].Role == haven.RoleWitness {
		return nil
	}
	hosts := hb.d.Config.Hypervisors()
	for _, s := range hb.d.Stores {
		content, wrote := hb.d.WatchedBeats()
		m, err := storagebeat.NewMonitor(storagebeat.MonitorConfig{
			Store: s.Name, Cluster: hb.d.Config.Cluster, Self: hb.d.Host, Writer: storagebeat.WriterAgent,
			Boot: hb.d.Boot, State: hb.d.State, Incarnation: hb.d.Incarnation, Hosts: hosts,
			Interval: hb.d.Config.Heartbeat.Interval, StaleAfter: hb.d.Config.Heartbeat.StaleAfter, Timeout: hb.d.Config.Heartbeat.IOTimeout,
			Focus: hb.newFocus(), Wrote: wrote, Boottime: hb.d.Boottime,
		}, s.Device, content, hb.d.Log)
		if err != nil {
			return fmt.Errorf("store %s: %w", s.Name, err)
		}
		hb.Monitors = append(hb.Monitors, m)
	}
	return nil
}

// StoreID is the identity of the store that a snapshot is of; empty when it is
// not known.
func StoreID(s storagebeat.Snapshot) string {
	if s.Health.ID.IsZero() {
		return ""
	}
	return s.Health.ID.String()
}

// StoreNames names stores as people do, where this agent knows how.
func (hb *Stores) StoreNames(ids []string) []string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = id
		for _, s := range hb.Snapshots() {
			if StoreID(s) == id {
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

// ReadNow has the stores read at once, unless they were less than apart ago.
func (hb *Stores) ReadNow(apart time.Duration) {
	for _, m := range hb.Monitors {
		m.ReadNow(apart)
	}
}

// WriteFinal gives the stores a moment to take one more beat, which says what this
// host does. It is for people: nobody concludes anything from it.
func (hb *Stores) WriteFinal(since time.Time) {
	end := time.NewTimer(finalWriteTimeout)
	defer end.Stop()
	tick := time.NewTicker(finalWriteTimeout / 20)
	defer tick.Stop()
	for _, m := range hb.Monitors {
		m.BeatNow()
	}
	for {
		missing := false
		for _, m := range hb.Monitors {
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

// finalWriteTimeout is how long a host that obeys a pill waits for its final heartbeat to be written.
const finalWriteTimeout = time.Second

// HungStore names a store of which an operation does not come back, or of which that is not
// known: an agent that was just started has not read any (P1).
func (hb *Stores) HungStore() string {
	for _, snap := range hb.Snapshots() {
		if snap.Health.HungFor > 0 || snap.Health.Readable == haven.Unknown {
			return snap.Store
		}
	}
	return ""
}

// WaitForWrite gives every store the time for one beat more. A store that hangs
// is not waited for any longer.
func (hb *Stores) WaitForWrite(ctx context.Context) {
	t := time.NewTimer(hb.d.Config.Heartbeat.Interval + hb.d.Config.Heartbeat.IOTimeout/2)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
	}
}
