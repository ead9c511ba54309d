package report

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
)

// StampStore saves a stamp on disk: the time at which this host was last running, and the VMs that it ran. After
// a loss of power, the stamp shows when the downtime began.
type StampStore interface {
	Load() (lastalive.Stamp, error)
	Save(lastalive.Stamp) error
}

// reportStampFor is how long after its registration a host still reports the stamp of its previous boot,
// in case the master changes.
const reportStampFor = time.Minute

// KeepStamp loads the last stamp of the previous boot. It returns a loop that periodically saves new stamps.
func (rp *Reporter) KeepStamp(store StampStore) func(context.Context) {
	old, err := store.Load()
	if err != nil {
		rp.d.Log.Warn("cannot read when this host last ran; downtime may be recorded as a lower bound", "error", err)
	}
	if old.Boot != "" && old.Boot != rp.d.Boot {
		rp.oldStamp.Store(&old)
		if old.Rebooting {
			rp.d.Heartbeats.NoteRebooted(old.At)
		}
	}
	return func(ctx context.Context) { rp.saveStamps(ctx, store) }
}

// NoteReboot marks all further stamps as written during a planned reboot, so that the next boot can rule out a
// power cut.
func (rp *Reporter) NoteReboot() {
	rp.rebooting.Store(rp.d.Heartbeats.BootWait() == 0)
	select {
	case rp.stampNow <- struct{}{}: // The agent may be killed before the next one is due.
	default:
	}
}

func (rp *Reporter) saveStamps(ctx context.Context, store StampStore) {
	tick := time.NewTicker(lastalive.Interval)
	defer tick.Stop()
	var registered time.Time
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
		case <-rp.stampNow:
		}
		switch {
		case !registered.IsZero():
			if time.Since(registered) > reportStampFor {
				rp.oldStamp.Store(nil)
			}
		case rp.Registered():
			registered = time.Now()
		case rp.oldStamp.Load() != nil:
			continue // The master does not have the old stamp yet. Keep it on disk, in case the host reboots again.
		}
		inv, _, read, _ := rp.d.Inventory.Get()
		s := lastalive.Stamp{Boot: rp.d.Boot, At: time.Now(), VMs: lastalive.Running(&inv), Complete: inv.Complete && time.Since(read) < inventory.MaxAge}
		s.Rebooting = rp.rebooting.Load()
		if ctx.Err() != nil && rp.Leaving() != haven.LeaveShutdown {
			s = lastalive.Stamp{} // The host runs on without its agent.
		}
		if err := store.Save(s); err != nil { // Package datadisk raises the alarm.
			rp.d.Log.Debug("cannot save when this host last ran", "error", err)
		}
	}
}

// previousBoot returns the stamp of the previous boot for a report, or nil.
func (rp *Reporter) previousBoot() *peer.PreviousBoot {
	s := rp.oldStamp.Load()
	if s == nil || time.Since(s.At) <= 0 {
		return nil
	}
	return &peer.PreviousBoot{Boot: s.Boot, Age: client.MillisOf(time.Since(s.At)), VMs: s.VMs, Complete: s.Complete}
}
