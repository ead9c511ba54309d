package heartbeat

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/storagebeat"
)

// Verified reports whether a record was read intact, in a read that also returned this reader's own
// heartbeat.
func Verified(s storagebeat.Snapshot, v storagebeat.View) bool {
	return v.Whole && s.Health.OwnReadBack == haven.Yes && !s.Health.ID.IsZero()
}

// StoreView summarises a store's health for a report.
func StoreView(s storagebeat.Snapshot) peer.StoreView {
	h := s.Health
	v := peer.StoreView{Store: s.Store, ID: StoreID(s), OwnReadBack: h.OwnReadBack, Hung: h.HungFor > 0, Why: h.Problem, Mirror: h.Mirror}
	v.ReadMicros, v.WriteMicros = h.ReadLatency.Microseconds(), h.WriteLatency.Microseconds()
	switch {
	case h.OthersMoving > 0:
		v.OthersMoving = haven.Yes
	case h.OthersStopped > 0:
		v.OthersMoving = haven.No
	}
	if h.Readable == haven.No {
		v.OwnReadBack = haven.No
	}
	return v
}

// AgentJustWrote reports whether a store has a heartbeat that the agent of a boot wrote in about its last two intervals.
func (hb *Stores) AgentJustWrote(host haven.HostID, boot haven.BootID) bool {
	return slices.ContainsFunc(hb.Snapshots(), func(s storagebeat.Snapshot) bool {
		v := s.Host(host).Agent
		recent := v.Age+v.Late < 2*v.Heartbeat.Interval+time.Second
		return v.Moving == haven.Yes && !v.Undated && v.Heartbeat.Boot == boot && recent
	})
}

// HeartbeatViews returns this agent's views of other hosts' heartbeats: all those of watched hosts, and only
// stopped ones of the rest. In a healthy cluster of any size the result is empty.
func (hb *Stores) HeartbeatViews(snaps []storagebeat.Snapshot, watched []haven.HostID) []peer.HeartbeatView {
	var all []peer.HeartbeatView
	for _, s := range snaps {
		for i := range s.Hosts {
			h := &s.Hosts[i]
			watch := slices.Contains(watched, h.Host)
			if h.Host == hb.d.Host {
				continue
			}
			if watch || h.Agent.Moving == haven.No {
				all = append(all, hb.heartbeatView(s, h, false, h.Agent))
			}
			if watch || h.Helper.Moving == haven.No {
				all = append(all, hb.heartbeatView(s, h, true, h.Helper))
			}
		}
	}
	return all
}

func (hb *Stores) heartbeatView(s storagebeat.Snapshot, host *storagebeat.HostView, helper bool, v storagebeat.View) peer.HeartbeatView {
	b := peer.HeartbeatView{
		Store: s.Store, Host: host.Host, Helper: helper, Absent: v.Missing, Moving: v.Moving, Still: hb.CountsAsStopped(host, &v),
		StoreID: StoreID(s), Verified: Verified(s, v), Watchdog: client.MillisOf(v.Heartbeat.Watchdog), Lease: v.Heartbeat.Lease,
		ReadAge: client.MillisOf(s.Health.ReadAge), ReadTook: client.MillisOf(s.Health.ReadLatency), ChangedAge: client.MillisOf(v.Age),
		Undated: v.Undated, Late: client.MillisOf(v.Late), Took: client.MillisOf(v.Took), LeaveReason: v.Left,
	}
	if v.Seen {
		b.Boot, b.Interval = v.Heartbeat.Boot, client.MillisOf(v.Heartbeat.Interval)
		b.State, b.Incarnation, b.Sequence = v.Heartbeat.State, v.Heartbeat.Incarnation, v.Heartbeat.Sequence
		b.Isolated, b.SeesOthers = haven.TriOf(v.Heartbeat.Isolated), haven.TriOf(v.Heartbeat.Master != "")
	}
	if f := v.Former(); f.Writing() {
		b.FormerBoot, b.FormerAge = f.Heartbeat.Boot, client.MillisOf(f.Age)
	}
	return b
}
