package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// TestListingBoot guards P1: a new boot speaks only for its own machine, and not for a VM of the old boot.
func TestListingBoot(t *testing.T) {
	s, h := &ledger.State{Level: ledger.Newest}, &ledger.Host{ID: "a", Boot: "old"}
	for _, tt := range []struct {
		owner    haven.HostID
		rebooted bool
		want     haven.BootID
	}{{"b", true, "new"}, {"b", false, "old"}, {"a", true, "old"}} {
		view := HostView{Rebooted: tt.rebooted, Heartbeat: HeartbeatList{Boot: "new"}}
		if got := listingBoot(s, &ledger.VM{Owner: tt.owner, OwnerBoot: "old"}, h, &view); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestNewMasterWaitsOnlyForAHelperThatMayWrite(t *testing.T) {
	h := &ledger.Host{ID: "a", Boot: "old", Proof: &haven.Proof{Kind: haven.ProofReboot, Boot: "old"}}
	s := &ledger.State{Hosts: map[haven.HostID]*ledger.Host{"a": h}}
	for _, stopped := range []bool{true, false} {
		m := New(Config{})
		m.in.Hosts = map[haven.HostID]HostView{"a": {LastHeartbeats: StoredHeartbeats{Stopped: stopped}}}
		if _, known := m.inventories.unregisteredVMs(s, "a"); known != stopped || (len(m.out.Timers) == 0) != stopped {
			t.Errorf("heartbeats stopped %t: known %t, timers %v", stopped, known, m.out.Timers)
		}
	}
}

// TestWatchdogProofAtStartNeedsSilence guards P2.
func TestWatchdogProofAtStartNeedsSilence(t *testing.T) {
	for name, change := range map[string]func(*HostView){
		"silent":         func(*HostView) {},
		"no store":       func(v *HostView) { v.LastHeartbeats.Stopped = false },
		"blind master":   func(v *HostView) { v.Hold.Reason = haven.HoldObserver },
		"kernel answers": func(v *HostView) { v.Evidence[1].Value = haven.Yes },
	} {
		m := New(Config{DarkAfter: time.Second})
		m.in.Starting = true
		view := HostView{Verdict: haven.VerdictUnknown, LastHeartbeats: StoredHeartbeats{Stopped: true}, Evidence: []haven.Evidence{
			{Kind: haven.EvidenceProbeAgent, Observer: "b", Value: haven.No}, {Kind: haven.EvidenceProbeTCP, Observer: "b", Value: haven.No},
		}}
		change(&view)
		if got := m.incidents.silentEverywhere(&ledger.Host{ID: "a"}, &view); got != (name == "silent") {
			t.Errorf("%s: counts as silent: %t", name, got)
		}
	}
}

func TestMastersProbesSufficeOnlyWithTwoHosts(t *testing.T) {
	for _, pair := range []bool{false, true} {
		m := New(Config{DarkAfter: time.Second})
		m.in.Starting = true
		view := HostView{InTwoHostCluster: pair, Verdict: haven.VerdictUnknown, LastHeartbeats: StoredHeartbeats{Stopped: true}}
		for _, kind := range []haven.EvidenceKind{haven.EvidenceGossip, haven.EvidenceProbeAgent, haven.EvidenceProbeTCP} {
			view.Evidence = append(view.Evidence, haven.Evidence{Kind: kind, Observer: "master", Value: haven.No})
		}
		if got := m.incidents.silentEverywhere(&ledger.Host{ID: "a"}, &view); got != pair {
			t.Errorf("two hosts: %t; counts as silent: %t", pair, got)
		}
	}
}
