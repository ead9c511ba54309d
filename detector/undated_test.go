package detector

import (
	"reflect"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// withUndated returns a copy in which all changes are late, and either all or none are undated. The transcripts
// last_heartbeat_read_late and heartbeat_advances_after_proof show how lateness affects a contradiction.
func withUndated(in Input, undated bool) Input {
	in = cloneInput(in)
	for _, host := range in.Hosts {
		for i := range host.Heartbeats {
			b := &host.Heartbeats[i]
			b.Undated, b.Late = undated, max(b.Late, time.Nanosecond)
		}
	}
	return in
}

// TestLateHeartbeatsContradictAProof guards P1 and P2: a reader that is always late still refutes a proof,
// if it sees a change between two reads that both follow the proof.
func TestLateHeartbeatsContradictAProof(t *testing.T) {
	for name, tt := range map[string]struct {
		late time.Duration
		want string
	}{
		"since before the proof":                   {7 * time.Second, ""},
		"since after the proof":                    {4 * time.Second, haven.HoldContradiction},
		"an older agent does not report the delay": {0, ""},
	} {
		w := testWorld(t, nil)
		c := w.host("c")
		c.group, c.proved = 1, true
		w.editInput = func(in *Input) {
			for i := range in.Hosts[2].Heartbeats {
				b := &in.Hosts[2].Heartbeats[i]
				b.Undated, b.Late = true, tt.late
			}
		}
		w.pass(8 * time.Second)
		if j := w.result("c"); j.Hold.Reason != tt.want || (j.Verdict == haven.VerdictDead) != (tt.want == "") {
			t.Errorf("%s: %s, held %v", name, j.Verdict, j.Hold)
		}
		if !w.result("c").MayOutlive {
			t.Errorf("P1: %s: restarts do not wait for a heartbeat that advances after the proof", name)
		}
	}
}

// After a storage outage, the last heartbeat of a dead host's helper is read for the first time.
func TestUndatedHeartbeatOfAHelperDoesNotShowARunningHost(t *testing.T) {
	for undated, want := range map[bool]haven.Verdict{false: haven.VerdictAgentDown, true: haven.VerdictUnknown} {
		w := testWorld(t, nil)
		w.host("c").group = 1
		w.host("c").agent = false
		w.editInput = func(in *Input) {
			for i := range in.Hosts[2].Heartbeats {
				b := &in.Hosts[2].Heartbeats[i]
				b.Undated = undated && b.Writer == WriterHelper
			}
		}
		w.pass(20 * time.Second)
		if j := w.result("c"); j.Verdict != want || j.FenceAllowed {
			t.Errorf("undated: %t; got %s (%s), want %s", undated, j.Verdict, j.Why, want)
		}
	}
}

// TestUndatedHeartbeatChangesNoAction guards P2 and P5: an undated change is never reported as an
// advancing heartbeat, but rounds, probes, proofs and fencing are timed as if it were one.
func TestUndatedHeartbeatChangesNoAction(t *testing.T) {
	moves := func(v haven.Verdict) bool { return v == haven.VerdictPartitioned || v == haven.VerdictIsolated }
	actions := func(j HostResult) []any {
		return []any{j.Rounds, j.FenceAllowed, j.PowerOff, j.Distrust, j.WantPower, j.WantProbes, j.Hold.Reason}
	}
	reached := 0
	h := newHistory(0)
	for seed := range uint64(300) {
		h.begin(seed)
		dated, _ := New(h.cfg)
		undated, _ := New(h.cfg)
		reference := newReference(h.cfg)
		for range 30 {
			r := h.next()
			r.in = withUndated(r.in, false)
			want := dated.Step(r.now, r.in)
			r.in = withUndated(r.in, true)
			got := undated.Step(r.now, r.in)
			if why := reference.disagrees(r, &got); why != "" {
				t.Fatalf("seed %d: %s", seed, why)
			}
			for i, j := range got.Hosts {
				w := want.Hosts[i]
				// A host whose agent is down stays so if it answers a probe.
				withheld := moves(w.Verdict) || (w.Verdict == haven.VerdictAgentDown && j.Verdict != w.Verdict)
				if moves(j.Verdict) || j.MayWriteHeartbeats != withheld || !withheld && j.Verdict != w.Verdict || !reflect.DeepEqual(actions(j), actions(w)) {
					t.Fatalf("seed %d at %s:\nundated %+v\ndated   %+v", seed, r.now, j, w)
				}
				if j.MayWriteHeartbeats {
					reached++
				}
			}
		}
	}
	if reached == 0 {
		t.Error("no history had a host with a dead network and an advancing heartbeat")
	}
}
