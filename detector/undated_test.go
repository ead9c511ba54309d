package detector

import (
	"reflect"
	"testing"

	"github.com/haven-ha/haven"
)

// TestUndatedChangesOnlyWords guards P2 and P5: a change that cannot be dated is never told as a
// beat that moves, and every round, question, proof and fence comes when it would with one.
func TestUndatedChangesOnlyWords(t *testing.T) {
	moves := func(v haven.Verdict) bool { return v == haven.VerdictPartitioned || v == haven.VerdictIsolated }
	deeds := func(j Judgement) []any {
		return []any{j.Rounds, j.FenceAllowed, j.PowerOff, j.Distrust, j.WantPower, j.WantProbes, j.Hold.Reason}
	}
	met := 0
	h := newHistory(0)
	for seed := range uint64(300) {
		h.begin(seed)
		dated, _ := New(h.cfg)
		undated, _ := New(h.cfg)
		twin := newDumb(h.cfg)
		for range 30 {
			r := h.next()
			want := dated.Step(r.now, r.in)
			r.in = cloneInput(r.in)
			for _, host := range r.in.Hosts {
				for i := range host.Beats {
					host.Beats[i].Undated = true
				}
			}
			got := undated.Step(r.now, r.in)
			if why := twin.disagrees(r, &got); why != "" {
				t.Fatalf("seed %d: %s", seed, why)
			}
			for i, j := range got.Hosts {
				w := want.Hosts[i]
				if moves(j.Verdict) || j.MayBeat != moves(w.Verdict) || !j.MayBeat && j.Verdict != w.Verdict || !reflect.DeepEqual(deeds(j), deeds(w)) {
					t.Fatalf("seed %d at %s:\nundated %+v\ndated   %+v", seed, r.now, j, w)
				}
				if j.MayBeat {
					met++
				}
			}
		}
	}
	if met == 0 {
		t.Error("no history had a host with a dead network and a beat that moves")
	}
}
