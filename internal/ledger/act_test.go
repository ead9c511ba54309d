package ledger

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/race"
)

// together applies commands as one log entry.
func together(t *testing.T, st *Store, index uint64, cmds ...Command) []error {
	t.Helper()
	data, err := Encode(cmds...)
	if err != nil {
		t.Fatal(err)
	}
	errs, ok := st.Apply(index, 7, data).([]error)
	if !ok {
		t.Fatalf("the entry was not read: %s", data)
	}
	return errs
}

// An operator's act is recorded with what became of it, in the one entry that does it.
func TestOutcomeOfActs(t *testing.T) {
	at := func(s int) time.Time { return stamp.Add(time.Duration(s) * time.Second) }
	asked := func(s int, what string) RecordAct {
		return RecordAct{Act{By: "maria", At: at(s), What: what, Role: "operator", Via: "token", From: "10.0.0.9", Agent: "b"}}
	}
	st := NewStore()
	together(t, st, 1, three()...)
	together(t, st, 2, asked(1, "disarm"), SetArmed{By: "maria", At: at(1)})
	together(t, st, 3, asked(2, "maintenance"), SetMaintenance{Host: "nobody", On: true, By: "maria", At: at(2)})
	trust := LearnPower{Host: "a", By: "maria", Reason: "new board", At: at(3), NewClearCount: 1}
	together(t, st, 4, asked(3, "trust"), trust)
	begun := asked(4, "off")
	begun.Action, begun.Host, begun.Outcome = haven.ActionOff, "a", OutcomeBegun
	together(t, st, 5, begun)
	for range 2 { // whatever is in the log twice changes nothing more
		together(t, st, 6, asked(3, "trust"), trust)
		together(t, st, 7, EndAct{By: "maria", At: at(4), Outcome: OutcomeFailed, Detail: "no answer"})
	}
	transfer := asked(5, "transfer")
	for _, o := range []Outcome{OutcomeBegun, OutcomeDone, OutcomeBegun} { // its end is told by the record itself, and stays
		transfer.Outcome = o
		together(t, st, 8, transfer)
	}
	var got []string
	st.View(func(s *State, _ Position) {
		for _, a := range s.AuditLog {
			got = append(got, fmt.Sprintf("%s %s%s %s", a.What, a.Action, a.Host, a.Outcome))
			if a.By != "maria" || a.From != "10.0.0.9" || a.Agent != "b" {
				t.Errorf("who and from where: %+v", a)
			}
		}
		if why := s.AuditLog[1].Detail; !strings.Contains(why, "host nobody is not registered") {
			t.Errorf("why it was refused: %q", why)
		}
	})
	if want := "disarm  done; maintenance  refused; trust trust-bmca done; off offa failed; transfer  done"; strings.Join(got, "; ") != want {
		t.Errorf("acts: %s\nwant  %s", strings.Join(got, "; "), want)
	}
}

// Many acts of one sort push none of another out.
func TestActsAreBounded(t *testing.T) {
	race.Skip(t)
	s := build(t, three()...)
	n := 0
	add := func(a Act) {
		t.Helper()
		n++
		a.By, a.At, a.What = "op", stamp.Add(time.Duration(n)*time.Second), "x"
		mustApply(t, s, RecordAct{a})
	}
	add(Act{Action: haven.ActionOff, Host: "a", Outcome: OutcomeDone})
	add(Act{Outcome: OutcomeDone})
	for range MaxRefusedActs + 50 {
		add(Act{Outcome: OutcomeRefused})
	}
	if len(s.AuditLog) != MaxRefusedActs+2 || s.AuditLog[0].Action != haven.ActionOff || s.AuditLog[1].Outcome != OutcomeDone {
		t.Fatalf("%d acts are left, the first is %+v", len(s.AuditLog), s.AuditLog[0])
	}
	for range MaxOtherActs + 50 {
		add(Act{Outcome: OutcomeDone})
	}
	for range MaxPowerActs {
		add(Act{Action: haven.ActionBlink, Host: "a", Outcome: OutcomeDone})
		add(Act{Action: ActCapReset, Outcome: OutcomeDone})
	}
	if len(s.AuditLog) != MaxRefusedActs+MaxOtherActs+2*MaxLesserActs+1 || s.AuditLog[0].Action != haven.ActionOff {
		t.Fatalf("%d acts are left, the first is %+v", len(s.AuditLog), s.AuditLog[0])
	}
}

func TestRoutineCommandsPushNothingElseOutOfTheAuditLog(t *testing.T) {
	race.Skip(t)
	const token, settings = `POST /v1/tokens {"name":"ci","role":"admin"}`, "POST /v1/config"
	routine := []string{
		"POST /v1/vms/tokens/start", `POST /v1/vms/web/policy {"protect":"yes"}`, "POST /v1/hosts/a/maintenance",
		"GET /v1/raft/snapshot", "migrate from a to b",
	}
	s := build(t, three()...)
	s.Level = auditClassLevel
	at := stamp
	add := func(what string) {
		at = at.Add(time.Second)
		mustApply(t, s, RecordAct{Act{By: "op", At: at, What: what, Outcome: OutcomeDone}})
	}
	add(token)
	add(settings)
	for i := range MaxOtherActs + 10 {
		add(routine[i%len(routine)])
	}
	if len(s.AuditLog) != MaxOtherActs+2 || s.AuditLog[0].What != token || s.AuditLog[1].What != settings {
		t.Fatalf("%d entries are left, the first are %+v", len(s.AuditLog), s.AuditLog[:2])
	}
	for range MaxOtherActs + 10 {
		add(settings)
	}
	if len(s.AuditLog) != 2*MaxOtherActs+1 || s.AuditLog[0].What != token {
		t.Fatalf("after changes of settings, %d entries are left, the first is %+v", len(s.AuditLog), s.AuditLog[0])
	}
}

// A token is revoked for good, and a name is given once at a time.
func TestTokens(t *testing.T) {
	hash := func(digit string) string { return strings.Repeat(digit, 64) }
	grant := func(name, digit string) GrantToken {
		return GrantToken{Token{Name: name, Role: "viewer", Hash: hash(digit), By: "op", At: stamp, Until: stamp.Add(time.Hour)}}
	}
	s := build(t, Found{Cluster: "c", Generation: 1})
	first := grant("ci", "1")
	mustApply(t, s, first)
	change := func(f func(*GrantToken)) GrantToken {
		g := grant("new", "2")
		f(&g)
		return g
	}
	for name, c := range map[string]Command{
		"the same name":      grant("ci", "2"),
		"no name":            grant("", "2"),
		"a name for a shell": grant("$(x)", "2"),
		"no such role":       change(func(g *GrantToken) { g.Role = "root" }),
		"a secret, no hash":  change(func(g *GrantToken) { g.Hash = "haven_abc" }),
		"nobody made it":     change(func(g *GrantToken) { g.By = "" }),
		"over at once":       change(func(g *GrantToken) { g.Until = g.At }),
	} {
		if err := s.Apply(c, pos); err == nil {
			t.Errorf("%s: it was granted", name)
		}
	}
	mustApply(t, s, RevokeToken{Name: "ci", Hash: hash("9"), By: "op", At: stamp})
	if s.Tokens["ci"] == nil {
		t.Error("another token of that name was meant")
	}
	mustApply(t, s, RevokeToken{Name: "ci", Hash: hash("1"), By: "op", At: stamp})
	if err := s.Apply(first, pos); err == nil || len(s.Tokens) != 0 {
		t.Errorf("a late copy of the grant brought it back: %v", err)
	}
	mustApply(t, s, grant("ci", "2"))
	for i := len(s.Tokens); i < MaxTokens; i++ {
		g := grant(fmt.Sprint("t", i), "3")
		g.Hash = fmt.Sprintf("%064x", i)
		mustApply(t, s, g)
	}
	if err := s.Apply(grant("more", "4"), pos); err == nil {
		t.Error("there is no limit")
	}
}
