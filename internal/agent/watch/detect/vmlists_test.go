package detect

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/storagebeat"
)

// P1: a heartbeat's list shows that a host lacks a VM only up to the time when the list was made. The writer's
// store works, hangs or completes a write late, and the reader reads at random times. No list may be dated later
// than it was made.
func TestHeartbeatListIsNeverDatedTooLate(t *testing.T) {
	start := time.Now()
	rapid.Check(t, func(t *rapid.T) {
		lists := newHeartbeatLists(0)
		now := start
		made := map[uint64]time.Time{} // when the content of each record was made
		var seq, onDisk, hanging, shown uint64
		trusted := 0
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			now = now.Add(time.Duration(rapid.IntRange(1, 30_000).Draw(t, "ms")) * time.Millisecond)
			switch rapid.SampledFrom([]string{"write", "write", "hang", "complete", "read", "read", "read"}).Draw(t, "what") {
			case "write":
				if seq++; hanging == 0 { // Otherwise it fails: one operation at a time.
					made[seq], onDisk = now, seq
				}
			case "hang":
				if seq++; hanging == 0 {
					made[seq], hanging = now, seq
				}
			case "complete":
				if hanging != 0 {
					onDisk, hanging = hanging, 0
				}
			case "read":
				v := storagebeat.View{Seen: onDisk > 0, Heartbeat: storagebeat.Heartbeat{Boot: "b", Sequence: onDisk, Complete: true}}
				if v.Seen && (shown != 0 && onDisk != shown || rapid.Bool().Draw(t, "moved lately")) {
					v.Moving = haven.Yes
				}
				shown = onDisk
				age := time.Duration(rapid.IntRange(0, 1000).Draw(t, "read age")) * time.Millisecond
				snap := storagebeat.Snapshot{Store: "s", Health: storagebeat.Health{ReadAge: age}, Hosts: []storagebeat.HostView{{Host: "kvm-02", Agent: v}}}
				heartbeats := lists.Update(now.Add(age), []storagebeat.Snapshot{snap})["kvm-02"]
				now = now.Add(age)
				if len(heartbeats) > 0 && !heartbeats[0].Listed.Earliest.IsZero() {
					trusted++
					if earliest := heartbeats[0].Listed.Earliest; made[onDisk].Before(earliest) {
						t.Fatalf("record %d was made %s before its earliest possible time", onDisk, earliest.Sub(made[onDisk]))
					}
				}
			}
		}
		t.Logf("%d lists were trusted", trusted)
	})
}

// hostWith returns a host with these heartbeats that has announced a shutdown of the boot b1.
func hostWith(heartbeats []knowledge.Heartbeat) *knowledge.Host {
	return &knowledge.Host{Boot: "b1", Verdict: haven.VerdictShutdown, Observed: knowledge.Observations{Heartbeats: heartbeats}}
}

// P1: the helper does not know of starts that its agent has begun, so the agent's last list of the same boot
// counts too.
func TestAgentsLastListSupplementsTheHelpers(t *testing.T) {
	for _, tt := range []struct {
		boot haven.BootID
		want bool
	}{{"b1", true}, {"b0", false}} {
		lists, now := newHeartbeatLists(0), time.Now()
		var got *knowledge.Host
		for seq := range uint64(4) {
			now = now.Add(time.Second)
			agent := storagebeat.View{Seen: true, Moving: haven.No, Heartbeat: storagebeat.Heartbeat{Boot: tt.boot, Sequence: 7, Complete: true, VMs: []haven.VMID{"x"}}}
			helper := storagebeat.View{Seen: true, Moving: haven.Yes, Heartbeat: storagebeat.Heartbeat{Boot: "b1", Sequence: seq + 1, Complete: true}}
			got = hostWith(lists.Update(now, []storagebeat.Snapshot{{Store: "s", Hosts: []storagebeat.HostView{{Host: "kvm-02", Agent: agent, Helper: helper}}}})["kvm-02"])
		}
		if got.HadVM("b1", "x", time.Time{}).Is != haven.No || got.AgentListed("b1", "x") != tt.want {
			t.Errorf("agent's last heartbeat of boot %s: %+v", tt.boot, got)
		}
	}
}

// With one heartbeat and one read per second, a list is trusted from the third record on, and is a few seconds old
// at most.
func TestHeartbeatListOfAHealthyHostIsRecent(t *testing.T) {
	lists := newHeartbeatLists(2 * time.Second)
	now := time.Now()
	var got *knowledge.Host
	for seq := range uint64(5) {
		now = now.Add(time.Second)
		view := storagebeat.View{Seen: true, Moving: haven.Yes, Heartbeat: storagebeat.Heartbeat{Boot: "b", Sequence: seq + 1, Complete: true, VMs: []haven.VMID{"x"}}}
		got = hostWith(lists.Update(now, []storagebeat.Snapshot{{Store: "s", Hosts: []storagebeat.HostView{{Host: "kvm-02", Helper: view}}}})["kvm-02"])
		if trusted := seq >= 2; (got.ListingBoot() == "b") != trusted {
			t.Errorf("record %d: its boot is %q, want trusted %t", seq+1, got.ListingBoot(), trusted)
		}
	}
	if got.HadVM("b", "x", now.Add(-5*time.Second)).Is != haven.Yes {
		t.Errorf("the list of a healthy host is over 5 s old: %+v", got)
	}
}

// P1, P7: the final heartbeat of a host that shut down cleanly stays valid until its helper writes one in another
// boot. After that, VMs may have been started there.
func TestFinalHeartbeatCountsUntilTheNextBoot(t *testing.T) {
	host := storagebeat.HostView{Host: "kvm-02", Agent: storagebeat.View{
		Seen: true, Whole: true, Left: haven.LeaveShutdown,
		Heartbeat: storagebeat.Heartbeat{Boot: "b1", Left: haven.LeaveShutdown, Complete: true, VMs: []haven.VMID{diskVM}},
	}}
	hadVM := func() knowledge.Answer {
		snap := storagebeat.Snapshot{Store: "s", Hosts: []storagebeat.HostView{host}}
		return hostWith(newHeartbeatLists(0).Update(time.Now(), []storagebeat.Snapshot{snap})["kvm-02"]).HadVM("b1", "other", time.Now())
	}
	if b := hadVM(); b != (knowledge.Answer{Is: haven.No, Why: knowledge.ByFinalHeartbeat}) {
		t.Errorf("it shut down: %+v", b)
	}
	host.Helper = storagebeat.View{Seen: true, Whole: true, Moving: haven.Yes, Heartbeat: storagebeat.Heartbeat{Boot: "b2"}}
	if b := hadVM(); b.Is != haven.Unknown {
		t.Errorf("it is up again: %+v", b)
	}
}

func TestFirstReadOfAHeartbeatListsItsVMs(t *testing.T) {
	snaps := []storagebeat.Snapshot{{Store: "s", Hosts: []storagebeat.HostView{{Host: "kvm-02", Agent: storagebeat.View{
		Seen: true, Whole: true, Undated: true, Heartbeat: storagebeat.Heartbeat{Boot: "b1", Complete: true, VMs: []haven.VMID{diskVM}},
	}}}}}
	host := hostWith(newHeartbeatLists(0).Update(time.Now(), snaps)["kvm-02"])
	if got := host.HadVM("b1", diskVM, time.Time{}); got != (knowledge.Answer{Why: knowledge.Listed}) {
		t.Errorf("the answer about the listed VM is %+v, want unknown and listed", got)
	}
	if got := host.HadVM("b1", "other", time.Time{}); got.Is != haven.Unknown {
		t.Errorf("the answer about another VM is %+v, want unknown", got)
	}
}

// P1: an old record on a store that comes back is read last, but was not written last. Only a record that is known
// to be newer outdates a departure.
func TestDepartureOutlastsLateRead(t *testing.T) {
	on := func(store string, v storagebeat.View) storagebeat.Snapshot {
		v.Seen, v.Heartbeat.Boot, v.Heartbeat.Complete = true, "b", true
		return storagebeat.Snapshot{Store: store, Hosts: []storagebeat.HostView{{Host: "kvm-02", Agent: v}}}
	}
	now, web := time.Now(), []haven.VMID{"web"}
	left := haven.Departures{}.After(haven.Inventory{}, haven.Inventory{VMs: []haven.VMInfo{{ID: "web", State: haven.VMMigrating}}})
	for name, other := range map[string]storagebeat.View{
		"has it again":     {Heartbeat: storagebeat.Heartbeat{VMs: web}},
		"was read late":    {Heartbeat: storagebeat.Heartbeat{VMs: web}, Undated: true},
		"was written late": {Heartbeat: storagebeat.Heartbeat{VMs: web}},
		"is not sure":      {Heartbeat: storagebeat.Heartbeat{VMs: web, MayDepart: true}},
		"does not list it": {},
	} {
		l := newHeartbeatLists(2 * time.Second)
		if name == "was written late" {
			l.records[recordKey{Store: "san", Host: "kvm-02", Writer: storagebeat.WriterAgent}] = &recordSeen{readBeforePrevious: now.Add(-time.Minute)}
		}
		got := l.Departures(now, []storagebeat.Snapshot{
			on("nfs", storagebeat.View{Age: 20 * time.Second, Heartbeat: storagebeat.Heartbeat{Departed: left}}), on("san", other),
		}, "kvm-02", "b")
		if kept := len(got) == 1; kept == (name == "has it again") {
			t.Errorf("the other record %s; the departure counts: %t", name, kept)
		}
	}
}
