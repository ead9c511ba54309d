package flight

import (
	"os"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
)

// The recording is from a version with other sentences, which its checksums include.
func TestOldRecordingReplays(t *testing.T) {
	data, err := os.ReadFile("testdata/text-checksums.jsonl.gz")
	if err != nil {
		t.Fatal(err)
	}
	got, rounds := replayed(t, data, nil)
	if _, dead := first(rounds, "kvm-02", haven.VerdictDead, false); !dead || got.Differ != 0 || got.Steps != 90 || got.Stopped != nil {
		t.Errorf("dead: %t, summary %+v", dead, got)
	}
	for _, tt := range []struct{ from, to, want string }{
		{`"verdict":"dead"`, `"verdict":"failed"`, "was recorded as failed"},
		{`"hold":"observer"`, `"hold":"mass-failure"`, "held by mass-failure"},
		{`"reason":"observer"`, `"reason":"mass-failure"`, "the detector's state"},
	} {
		got, _ := replayed(t, packText(strings.ReplaceAll(text(t, data), tt.from, tt.to)), nil)
		if !strings.Contains(got.Where, tt.want) {
			t.Errorf("with %s: the first difference is %q, want %q", tt.to, got.Where, tt.want)
		}
	}
}

func TestChecksumCoversDecisionsButNotSentences(t *testing.T) {
	output := func(s string) *detector.Output {
		hold := detector.Hold{Reason: haven.HoldGrace, Detail: s, Is: s, May: s, Release: s}
		return &detector.Output{Holds: []detector.Hold{hold}, Ended: []detector.EndedHold{{Hold: hold, Why: s}}, Hosts: []detector.HostResult{{
			Verdict: haven.VerdictFailed, Why: s, NoFence: s, Missing: []string{s}, Hold: hold, Quarantine: hold,
			Evidence: []haven.Evidence{{Kind: haven.EvidenceAgentHeartbeat, Store: "nfs1", Detail: s}},
		}}}
	}
	want := outputChecksum(output("old"))
	if outputChecksum(output("reworded")) != want || outputChecksum(output("")) != want {
		t.Error("the checksum depends on a sentence")
	}
	for name, change := range map[string]func(*detector.HostResult){
		"verdict":             func(j *detector.HostResult) { j.Verdict = haven.VerdictDead },
		"hold":                func(j *detector.HostResult) { j.Hold.Reason = haven.HoldObserver },
		"permission to fence": func(j *detector.HostResult) { j.FenceAllowed = true },
		"missing evidence":    func(j *detector.HostResult) { j.Missing = nil },
		"evidence kind":       func(j *detector.HostResult) { j.Evidence[0].Kind = haven.EvidenceHelperHeartbeat },
		"evidence value":      func(j *detector.HostResult) { j.Evidence[0].Value = haven.No },
		"store":               func(j *detector.HostResult) { j.Evidence[0].Store = "nfs2" },
	} {
		out := output("old")
		if change(&out.Hosts[0]); outputChecksum(out) == want {
			t.Errorf("the checksum ignores the %s", name)
		}
	}
}
