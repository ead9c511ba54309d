package heartbeat

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// Verified says whether a record was read whole, in a read in which this reader
// found its own beat as well.
func Verified(s storagebeat.Snapshot, v storagebeat.View) bool {
	return v.Whole && s.Health.OwnReadBack == haven.Yes && !s.Health.ID.IsZero()
}

// selfTest is how long a host may take from its power to its first beat: those with much
// memory test it for minutes.
const selfTest = 15 * time.Minute

// CountsAsStopped says whether a beat that this reader never saw move, and that should have moved,
// counts as still. After a power cut of the whole room its host may be on its way up, which
// the reader's own boot tells.
func (hb *Stores) CountsAsStopped(still bool) bool { return still && hb.d.Boottime() >= selfTest }

func (hb *Stores) SetWatched(hosts []haven.HostID) {
	hb.watchMu.Lock()
	defer hb.watchMu.Unlock()
	hb.troubled = hosts
}

func StoreView(s storagebeat.Snapshot) peer.StoreView {
	h := s.Health
	v := peer.StoreView{Store: s.Store, OwnBack: h.OwnReadBack, Hung: h.HungFor > 0, Why: h.Problem}
	switch {
	case h.OthersMoving > 0:
		v.Others = haven.Yes
	case h.OthersStopped > 0:
		v.Others = haven.No
	}
	if h.Readable == haven.No {
		v.OwnBack = haven.No
	}
	return v
}

// BeatViews is what this agent reads of other hosts' beats: whatever it is of
// those that are watched, and of the others only that a beat stands still. In
// quiet times there is nothing to tell, however many hosts there are.
func (hb *Stores) BeatViews(snaps []storagebeat.Snapshot, watched []haven.HostID) []peer.BeatView {
	var all []peer.BeatView
	for _, s := range snaps {
		for i := range s.Hosts {
			h := &s.Hosts[i]
			watch := slices.Contains(watched, h.Host)
			if h.Host == hb.d.Host {
				continue
			}
			if watch || h.Agent.Moving == haven.No {
				all = append(all, hb.beatView(s, h.Host, false, h.Agent))
			}
			if watch || h.Helper.Moving == haven.No {
				all = append(all, hb.beatView(s, h.Host, true, h.Helper))
			}
		}
	}
	return all
}

// Watched are the hosts of whose beats the master wants to hear.
func (hb *Stores) Watched() []haven.HostID {
	hb.watchMu.Lock()
	defer hb.watchMu.Unlock()
	return hb.troubled
}

func (hb *Stores) beatView(s storagebeat.Snapshot, host haven.HostID, helper bool, v storagebeat.View) peer.BeatView {
	b := peer.BeatView{
		Store: s.Store, Host: host, Helper: helper, Absent: v.Missing, Moving: v.Moving, Still: hb.CountsAsStopped(v.Still),
		StoreID: StoreID(s), Vouched: Verified(s, v), Watchdog: client.MillisOf(v.Beat.Watchdog),
		ReadAge: client.MillisOf(s.Health.ReadAge), ChangedAge: client.MillisOf(v.Age), Undated: v.Undated, Late: client.MillisOf(v.Late), Left: v.Left,
	}
	if v.Seen {
		b.Boot, b.Interval = v.Beat.Boot, client.MillisOf(v.Beat.Interval)
		b.State, b.Incarnation, b.Sequence = v.Beat.State, v.Beat.Incarnation, v.Beat.Sequence
		b.Isolated, b.SeesOthers = haven.TriOf(v.Beat.Isolated), haven.TriOf(v.Beat.Master != "")
	}
	return b
}
