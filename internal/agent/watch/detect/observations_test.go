package detect

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// P2, P5: of the neighbours' reports only the records of the host's agent count, and a host's report about itself
// does not.
func TestOnlyOthersReportsOfAgentHeartbeatsCount(t *testing.T) {
	now := time.Now()
	view := peer.HeartbeatView{Store: "nfs1", StoreID: "s1", Host: "kvm-02", Verified: true, Boot: "b1", Watchdog: 30000, ReadAge: 500, ChangedAge: 40000, Took: 700}
	helper, other, none := view, view, view
	helper.Helper, other.Host, none.Boot = true, "kvm-03", ""
	got := reportedHeartbeats("kvm-02", []evidence.NeighbourHeartbeats{
		{Observer: "kvm-01", Heartbeats: []peer.HeartbeatView{view, helper, other, none}, RequestedAt: now.Add(-time.Second), At: now},
		{Observer: "kvm-02", Heartbeats: []peer.HeartbeatView{view}, RequestedAt: now, At: now},
	}, time.Second)
	if len(got) != 1 {
		t.Fatalf("%+v", got)
	}
	s := got[0]
	if s.Store != "s1" || !s.Verified || s.Watchdog != 30*time.Second || s.Reader != "kvm-01" || s.ChangeTook < 700*time.Millisecond {
		t.Errorf("%+v", s)
	}
	if s.ReadAt.After(now.Add(-1500*time.Millisecond)) || s.ChangedAt.Before(now.Add(-40*time.Second)) {
		t.Errorf("read %s ago (must not be dated too late), changed %s ago (must not be dated too early)", now.Sub(s.ReadAt), now.Sub(s.ChangedAt))
	}
}

// P2: a neighbour's reading counts only together with the helper's record from the same store.
func TestReportedHeartbeatsIncludeTheHelper(t *testing.T) {
	now := time.Now()
	agent := peer.HeartbeatView{Store: "nfs1", Host: "kvm-02", Verified: true, Boot: "b1", ChangedAge: 40000}
	for name, tc := range map[string]struct {
		helper         peer.HeartbeatView
		unread, recent bool
	}{
		"it wrote later":   {helper: peer.HeartbeatView{Store: "nfs1", Verified: true, Boot: "b1", ChangedAge: 5000}, recent: true},
		"it never wrote":   {helper: peer.HeartbeatView{Store: "nfs1", Absent: true}},
		"it is damaged":    {helper: peer.HeartbeatView{Store: "nfs1"}, unread: true},
		"on another store": {helper: peer.HeartbeatView{Store: "nfs2", Verified: true, Boot: "b1"}, unread: true},
	} {
		tc.helper.Host, tc.helper.Helper = agent.Host, true
		s := reportedHeartbeats(agent.Host, []evidence.NeighbourHeartbeats{{Observer: "kvm-01", Heartbeats: []peer.HeartbeatView{agent, tc.helper}, RequestedAt: now, At: now}}, time.Second)[0]
		if s.HelperUnread != tc.unread || s.HelperWrote.After(now.Add(-4*time.Second)) != tc.recent {
			t.Errorf("%s: %+v", name, s)
		}
	}
}

// P2: either writer can withdraw the storage lease.
func TestLeaseNeedsTheRecordsOfBothWriters(t *testing.T) {
	for _, tc := range []struct {
		agent, helper bool
		helperBoot    haven.BootID
		want          bool
	}{{true, true, "b1", true}, {true, false, "b1", false}, {false, true, "b1", false}, {true, true, "b0", false}} {
		now := time.Now()
		reported := reportedHeartbeats("kvm-02", []evidence.NeighbourHeartbeats{{Observer: "kvm-01", RequestedAt: now, At: now, Heartbeats: []peer.HeartbeatView{
			{Host: "kvm-02", Boot: "b1", Lease: tc.agent}, {Host: "kvm-02", Helper: true, Boot: tc.helperBoot, Lease: tc.helper},
		}}}, time.Second)
		own := (&Loop{d: &Deps{}}).ownHeartbeats("kvm-02", now, now, []storagebeat.Snapshot{{Hosts: []storagebeat.HostView{{
			Host:   "kvm-02",
			Agent:  storagebeat.View{Seen: true, Heartbeat: storagebeat.Heartbeat{Boot: "b1", Lease: tc.agent}},
			Helper: storagebeat.View{Seen: true, Heartbeat: storagebeat.Heartbeat{Boot: tc.helperBoot, Lease: tc.helper}},
		}}}}, time.Second)
		if reported[0].Lease != tc.want || own[0].Lease != tc.want {
			t.Errorf("%+v: reported %t, read %t", tc, reported[0].Lease, own[0].Lease)
		}
	}
}
