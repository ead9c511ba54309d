package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// TestNewBootListsOnlyForItsOwnMachine guards P1: a new boot's list counts only after a reboot of the same machine, and
// not for a VM of the old boot.
func TestNewBootListsOnlyForItsOwnMachine(t *testing.T) {
	s, h := &ledger.State{Level: ledger.Newest}, &ledger.Host{ID: "a", Boot: "old"}
	for _, tt := range []struct {
		owner    haven.HostID
		rebooted bool
		want     haven.BootID
	}{{"b", true, "new"}, {"b", false, "old"}, {"a", true, "old"}} {
		m := New(Config{})
		m.in.Hosts = map[haven.HostID]HostView{"a": {Rebooted: tt.rebooted, Observed: observed(knowledge.Heartbeat{Boot: "new", Complete: true, Listed: at(time.Unix(1, 0))})}}
		if got := m.listingBoot(s, &ledger.VM{Owner: tt.owner, OwnerBoot: "old"}, h); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestNewMasterWaitsOnlyForAHelperThatMayWrite(t *testing.T) {
	h := &ledger.Host{ID: "a", Boot: "old", Proof: &haven.Proof{Kind: haven.ProofReboot, Boot: "old"}}
	s := &ledger.State{Hosts: map[haven.HostID]*ledger.Host{"a": h}}
	for _, stopped := range []bool{true, false} {
		m := New(Config{})
		m.in.Hosts = map[haven.HostID]HostView{"a": {Observed: knowledge.Observations{HeartbeatsStopped: stopped}}}
		if _, known := m.inventories.unregisteredVMs(s, "a"); known != stopped || (len(m.out.Timers) == 0) != stopped {
			t.Errorf("heartbeats stopped %t: known %t, timers %v", stopped, known, m.out.Timers)
		}
	}
}

// TestWatchdogProofAtStartNeedsSilence guards P2.
func TestWatchdogProofAtStartNeedsSilence(t *testing.T) {
	for name, change := range map[string]func(*HostView){
		"silent":                      func(*HostView) {},
		"no store":                    func(v *HostView) { v.Observed.HeartbeatsStopped = false },
		"the master distrusts itself": func(v *HostView) { v.Hold.Reason = haven.HoldObserver },
		"kernel answers":              func(v *HostView) { v.Evidence[1].Value = haven.Yes },
	} {
		m := New(Config{DarkAfter: time.Second})
		m.in.Starting = true
		view := HostView{Verdict: haven.VerdictUnknown, Observed: knowledge.Observations{HeartbeatsStopped: true}, Evidence: []haven.Evidence{
			{Kind: haven.EvidenceProbeAgent, Observer: "b", Value: haven.No}, {Kind: haven.EvidenceProbeTCP, Observer: "b", Value: haven.No},
		}}
		change(&view)
		m.now, m.in.Hosts = time.Unix(1e9, 0), map[haven.HostID]HostView{"a": view}
		if got := m.incidents.silentEverywhere(&ledger.Host{ID: "a"}); got != (name == "silent") {
			t.Errorf("%s: counts as silent: %t", name, got)
		}
	}
}

func TestMastersProbesSufficeOnlyWithTwoHosts(t *testing.T) {
	for _, pair := range []bool{false, true} {
		m := New(Config{DarkAfter: time.Second})
		m.in.Starting = true
		view := HostView{InTwoHostCluster: pair, Verdict: haven.VerdictUnknown, Observed: knowledge.Observations{HeartbeatsStopped: true}}
		for _, kind := range []haven.EvidenceKind{haven.EvidenceGossip, haven.EvidenceProbeAgent, haven.EvidenceProbeTCP} {
			view.Evidence = append(view.Evidence, haven.Evidence{Kind: kind, Observer: "master", Value: haven.No})
		}
		m.now, m.in.Hosts = time.Unix(1e9, 0), map[haven.HostID]HostView{"a": view}
		if got := m.incidents.silentEverywhere(&ledger.Host{ID: "a"}); got != pair {
			t.Errorf("two hosts: %t; counts as silent: %t", pair, got)
		}
	}
}
