package ledger

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestStoppedWatchdogIsNoProofUntilArmedAgain(t *testing.T) {
	armed := haven.Watchdog{Bound: time.Minute, Stores: []string{"nfs1"}}
	s := &State{
		Level:     Newest,
		Hosts:     map[haven.HostID]*Host{"a": {ID: "a", Boot: "b1", Incident: "i", Watchdog: armed}},
		Incidents: map[haven.IncidentID]*Incident{"i": {ID: "i", Host: "a", Boot: "b1", Step: haven.StepConfirmed}},
	}
	proof := ProveDead{ID: "i", Proof: haven.Proof{Kind: haven.ProofWatchdog, Host: "a", Boot: "b1", By: "b"}}
	for _, step := range []struct {
		what     string
		command  Command
		accepted bool
	}{
		{"the withdrawal", DeclareWatchdog{Host: "a", Boot: "b1", Number: 5}, true},
		{"a late declaration", DeclareWatchdog{Host: "a", Boot: "b1", Number: 4, Watchdog: armed}, false},
		{"a proof while it is stopped", proof, false},
		{"a new declaration", DeclareWatchdog{Host: "a", Boot: "b1", Number: 6, Watchdog: armed}, true},
		{"a proof while it is armed", proof, true},
	} {
		if err := step.command.apply(s, Position{}); (err == nil) != step.accepted {
			t.Fatalf("%s: %v", step.what, err)
		}
	}
}
