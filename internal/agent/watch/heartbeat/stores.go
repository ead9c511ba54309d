package heartbeat

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/daemon/storeset"
	"github.com/haven-ha/haven/storagebeat"
)

// Store is one shared storage location that holds heartbeats.
type Store = storeset.Store

// Open creates a monitor for each store. A witness has none.
func (hb *Stores) Open() (err error) {
	if hb.d.Config.Current().Hosts[hb.d.Host].Role != haven.RoleWitness {
		hb.set, err = storeset.New(storeset.Options{Config: hb.d.Config, Stores: hb.d.Stores, Open: hb.d.OpenStore, NewMonitor: hb.newMonitor, Log: hb.d.Log})
	}
	return err
}

func (hb *Stores) newMonitor(c storagebeat.MonitorConfig, dev storagebeat.Device) (*storagebeat.Monitor, error) {
	content, wrote := hb.d.HeartbeatSource()
	c.Self, c.Writer, c.Boot, c.State, c.Incarnation = hb.d.Host, storagebeat.WriterAgent, hb.d.Boot, hb.d.State, hb.d.Incarnation
	c.Focus, c.Wrote, c.Boottime = hb.newHostSelector(), wrote, hb.d.Boottime
	c.Paused = hb.paused
	return storagebeat.NewMonitor(c, dev, content, hb.d.Log)
}

// Run writes and reads heartbeats until ctx ends, and follows changes of the stores and their timing.
func (hb *Stores) Run(ctx context.Context) { hb.set.Run(ctx) }

// Monitors returns the monitor of each store that is in use. The caller must not modify the slice.
func (hb *Stores) Monitors() []*storagebeat.Monitor { return hb.set.Monitors() }

// Snapshots returns a copy of the latest state of each store.
func (hb *Stores) Snapshots() []storagebeat.Snapshot {
	all := make([]storagebeat.Snapshot, 0, len(hb.Monitors()))
	for _, m := range hb.Monitors() {
		all = append(all, m.Snapshot())
	}
	return all
}

// BorrowSnapshots is like Snapshots but reuses buffers, for frequent callers. The result is valid until
// done is called.
func (hb *Stores) BorrowSnapshots() (snaps []storagebeat.Snapshot, done func()) {
	kept, _ := hb.snapshotPool.Get().(*[]storagebeat.Snapshot)
	monitors := hb.Monitors()
	if kept == nil || len(*kept) != len(monitors) {
		kept = new(make([]storagebeat.Snapshot, len(monitors)))
	}
	snaps = *kept
	for i, m := range monitors {
		snaps[i] = m.SnapshotOver(snaps[i].Hosts)
	}
	return snaps, func() { hb.snapshotPool.Put(kept) }
}

// StoreID returns the ID of a snapshot's store, or an empty string if it is unknown.
func StoreID(s storagebeat.Snapshot) string {
	if s.Health.ID.IsZero() {
		return ""
	}
	return s.Health.ID.String()
}

// StoreNames maps store IDs to configured names. Unknown IDs are returned unchanged.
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

// ReadNow triggers a read of each store, unless the last one was less than apart ago.
func (hb *Stores) ReadNow(apart time.Duration) {
	for _, m := range hb.Monitors() {
		m.ReadNow(apart)
	}
}

// finalWriteTimeout is how long a host waits for its final heartbeat to be written when a poison pill has
// ordered it to reset itself.
const finalWriteTimeout = time.Second

// WriteFinal triggers a last heartbeat with this host's state, and waits briefly until each store has a
// write after since. It only informs operators: no decision depends on it.
func (hb *Stores) WriteFinal(since time.Time) {
	end := time.NewTimer(finalWriteTimeout)
	defer end.Stop()
	tick := time.NewTicker(finalWriteTimeout / 20)
	defer tick.Stop()
	for _, m := range hb.Monitors() {
		m.WriteNow()
	}
	for {
		missing := false
		for _, m := range hb.Monitors() {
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

// HungStore returns the name of a store that hangs or may hang, or an empty string. An agent that just
// started has read no store and cannot rule it out (P1).
func (hb *Stores) HungStore() string {
	for _, snap := range hb.Snapshots() {
		if snap.Health.HungFor > 0 || snap.Health.Readable == haven.Unknown {
			return snap.Store
		}
	}
	return ""
}

// WaitForWrite waits long enough for each store to take one more heartbeat. A hung store does not extend
// the wait.
func (hb *Stores) WaitForWrite(ctx context.Context) {
	t := time.NewTimer(hb.d.Config.Current().Heartbeat.Interval + hb.d.Config.Current().Heartbeat.IOTimeout/2)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
	}
}
