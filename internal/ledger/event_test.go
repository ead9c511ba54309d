package ledger

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// checkTold holds what a command tells against what every listener relies on.
func checkTold(t interface {
	Helper()
	Errorf(string, ...any)
}, c Command, told []Event,
) {
	t.Helper()
	for _, e := range told {
		if e.Kind == "" || e.Text == "" || e.Text == undescribed || strings.HasSuffix(e.Text, ": ") || strings.ContainsAny(e.Kind, " \n") {
			t.Errorf("%+v tells %+v", c, e)
		}
	}
}

// TestTellNeverFails: a panic would end every agent at the same log entry. Each command
// is told of a ledger that has nothing that it names, and of one that has all.
func TestTellNeverFails(t *testing.T) {
	states := map[string]*State{"empty": New(""), "three hosts": build(t, three()...), "a dead host": build(t, dead()...), "an order": build(t, ordered()...)}
	for name, s := range states {
		for _, c := range everyCommand() {
			before := text(t, s)
			checkTold(t, c, s.EventsOf(c))
			if text(t, s) != before {
				t.Errorf("%s: to tell %s changed the state", name, Kind(c))
			}
		}
	}
}

// TestTell: what people read of a recovery.
func TestTell(t *testing.T) {
	later := stamp.Add(time.Second)
	start := report(vm1, 2, "b", "b1", haven.OrderStarted)
	start.At, start.Report.Detail = later, ""
	worked := with(three(), SetMaintenance{Host: "a", On: true, By: "alice", At: stamp})
	tests := []struct {
		name   string
		before []Command
		do     Command
		want   []Event
	}{
		{"opened", three(), opened("i1", "a", "a1"), []Event{{Kind: "incident-opened", At: stamp, Host: "a", Incident: "i1", Text: "a: opened"}}},
		{"started", ordered(), start, []Event{{Kind: "vm-started", At: later, Host: "b", VM: vm1, Incident: "i1", Text: "web is running on b", VMName: "web"}}},
		{"disarmed", three(), SetArmed{By: "alice", Reason: "new switch", At: stamp}, []Event{{Kind: "disarmed", At: stamp, Text: "alice disarmed recovery (reason: new switch)"}}},
		{"disarmed at once, which it was", with(three(), SetArmed{By: "alice", Now: true, At: stamp}), SetArmed{By: "bob", Now: true, At: stamp}, nil},
		{"armed, which it was", three(), SetArmed{Armed: true, By: "alice", At: stamp}, nil},
		{"maintenance, which there was", worked, SetMaintenance{Host: "a", On: true, By: "bob", At: later}, nil},
		{"maintenance of another kind", worked, SetMaintenance{Host: "a", On: true, VMs: MaintenanceMigrate, By: "bob", At: later}, []Event{
			{Kind: "maintenance", At: later, Host: "a", Text: "bob put a into maintenance"},
		}},
		{"refused", three(), RecordAct{
			By: "maria", At: stamp, What: "POST /v1/vms/" + string(vm1) + "/start", Reason: "5m0s", Outcome: OutcomeRefused, Detail: "web is running",
		}, []Event{{Kind: "operator-acted", At: stamp, VMName: "web", Text: "maria tried to start web (reason: 5m0s): web is running"}}},
		{"two verdicts", three(), RecordDecisions{Decisions: []Decision{{At: stamp, Host: "a", To: haven.VerdictSuspect, Why: "silent"}, {At: later, Host: "b", To: haven.VerdictHealthy}}}, []Event{
			{Kind: "verdict-changed", At: stamp, Host: "a", Text: "a is not responding: silent"}, {Kind: "verdict-changed", At: later, Host: "b", Text: "b is healthy"},
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := build(t, tt.before...).EventsOf(tt.do); !slices.Equal(got, tt.want) {
				t.Errorf("told\n%+v\nwant\n%+v", got, tt.want)
			}
		})
	}
}

// P9: a late copy of a release does not free a host that was fenced again, and nobody reads that it did.
func TestLateReleaseIsNotTold(t *testing.T) {
	s := build(t, three()...)
	s.Hosts["a"].Fenced = &Fenced{Incident: "i2"}
	for incident, want := range map[haven.IncidentID]int{"i1": 0, "i2": 1} {
		if told := s.EventsOf(ReleaseFenced{Host: "a", Incident: incident, By: "alice", At: stamp}); len(told) != want {
			t.Errorf("the release from %s tells %+v", incident, told)
		}
	}
}

// P9: nobody reads of a command that was taken and changed nothing.
func TestNoChangeIsNotTold(t *testing.T) {
	asked := AskMove{VM: vm1, Request: MoveRequest{By: "op", At: stamp}}
	begun := moving("a", "a1", "b", "b1", 1)
	begun.Migration.Request = MigrationRequest{Cause: MoveOperator, Since: stamp, By: "op"}
	moved := MoveVM{VM: vm1, Epoch: 1, Host: "b", Boot: "b1", Absent: []Absence{not("a", "a1")}, At: stamp}
	stranger := ProveOff{Unregistered: true, Proof: haven.Proof{Kind: haven.ProofPowerOff, Host: "a", Boot: "a9", By: "b", At: stamp}}
	for name, tt := range map[string]struct {
		before []Command
		do     Command
	}{
		"a late wish to move":              {with(three(), asked, begun, moved), asked},
		"an unregistered boot, off again":  {with(dead(), stranger), stranger},
		"no wish is taken back":            {three(), SetOverride{VM: vm1, Protect: ProtectDefault, By: "op", At: stamp}},
		"a migration's end without result": {with(three(), begun), EndMigration{VM: vm1, N: 1, At: stamp}},
	} {
		t.Run(name, func(t *testing.T) {
			s := build(t, tt.before[0])
			s.Level = offBootsLevel
			for _, c := range tt.before[1:] {
				if r, ok := c.(RegisterHost); ok {
					r.Level = offBootsLevel
					c = r
				}
				mustApply(t, s, c)
			}
			was, told := text(t, s), s.EventsOf(tt.do)
			if mustApply(t, s, tt.do); text(t, s) != was || len(told) > 0 {
				t.Errorf("changed: %v, told %+v", text(t, s) != was, told)
			}
		})
	}
}

// TestApplyTelling: only what the ledger took is told, in the order of the log.
func TestApplyTelling(t *testing.T) {
	data, err := Encode(append(three(), ReleaseHost{Host: "nobody", By: "alice"}, SetArmed{By: "alice"})...)
	if err != nil {
		t.Fatal(err)
	}
	var kinds []string
	NewStore().ApplyWithEvents(1, 1, data, func(e Event) { kinds = append(kinds, e.Kind) })
	if len(kinds) < 4 || kinds[0] != "ledger-founded" || kinds[len(kinds)-1] != "disarmed" || slices.Contains(kinds, "operator-acted") {
		t.Errorf("told %q", kinds)
	}
}
