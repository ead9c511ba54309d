package pill

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/storagebeat"
)

var start = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func at(d time.Duration) time.Time { return start.Add(d) }

func term(n uint64) haven.Term { return haven.Term{Generation: 1, Term: n} }

// mailboxWithPill returns a mailbox that was read at the given time. It has a valid pill for boot b1, from attempt
// 1 of incident i1 in term 5.
func mailboxWithPill(read time.Duration, change func(*Mailbox)) Mailbox {
	box := Mailbox{Store: "nfs1", Read: at(read), Sealed: true, Pill: storagebeat.Pill{
		Host: "a", Boot: "b1", Incident: "i1", Attempt: 1, Term: term(5), By: "m",
	}}
	if change != nil {
		change(&box)
	}
	return box
}

const tick = 500 * time.Millisecond

// run steps the machine through a period, and returns when it first obeyed a pill, or -1.
func run(m *Machine, from, to time.Duration, in func(now time.Duration) Input) time.Duration {
	for now := from; now <= to; now += tick {
		if out := m.Step(at(now), in(now)); out.Obey != nil {
			return now
		}
	}
	return -1
}

func enabled() *Machine { return New(Config{Boot: "b1", Enabled: true}) }

func TestIsolatedHostObeysAfterTheMasterTimeout(t *testing.T) {
	m := enabled()
	got := run(m, 0, time.Minute, func(now time.Duration) Input {
		return Input{Mailboxes: []Mailbox{mailboxWithPill(now, nil)}, HighestTerm: term(5)}
	})
	if got != DefaultMasterTimeout {
		t.Fatalf("obeyed after %s", got)
	}
}

func TestInvalidOrWithdrawnPillIsNotObeyed(t *testing.T) {
	no := Answer{Name: Name{"i1", 1, term(5)}, Why: "it is healthy"}
	for _, tc := range []struct {
		name    string
		enabled bool
		in      func(now time.Duration) Input
		why     string // the reason in the last step's output
	}{
		{"it is off for this host", false, func(now time.Duration) Input {
			return Input{Mailboxes: []Mailbox{mailboxWithPill(now, nil)}}
		}, "off for this host"},
		{"of another boot", true, func(now time.Duration) Input {
			return Input{Mailboxes: []Mailbox{mailboxWithPill(now, func(box *Mailbox) { box.Pill.Boot = "b0" })}}
		}, "boot b0"},
		{"of an older term", true, func(now time.Duration) Input {
			return Input{Mailboxes: []Mailbox{mailboxWithPill(now, nil)}, HighestTerm: term(6)}
		}, "from term 1.5, which is older than 1.6"},
		{"without a signature", true, func(now time.Duration) Input {
			return Input{Mailboxes: []Mailbox{mailboxWithPill(now, func(box *Mailbox) { box.Sealed = false })}}
		}, "not signed"},
		{"the master denies it", true, func(now time.Duration) Input {
			in := Input{Mailboxes: []Mailbox{mailboxWithPill(now, nil)}}
			if now == time.Second {
				in.Answers = []Answer{no}
			}
			return in
		}, "no longer valid"},
		{"a master acknowledges reports, but does not answer about the pill", true, func(now time.Duration) Input {
			return Input{Mailboxes: []Mailbox{mailboxWithPill(now, nil)}, LastAckAt: at(now - 2*time.Second)}
		}, ""},
		{"it is withdrawn in time", true, func(now time.Duration) Input {
			return Input{Mailboxes: []Mailbox{mailboxWithPill(now, func(box *Mailbox) { box.Pill.Withdrawn = now >= 4*time.Second })}}
		}, ""},
		{"it is withdrawn on another store", true, func(now time.Duration) Input {
			other := mailboxWithPill(now, func(box *Mailbox) { box.Pill.Withdrawn = now >= 4*time.Second; box.Store = "nfs2" })
			return Input{Mailboxes: []Mailbox{mailboxWithPill(now, nil), other}}
		}, "withdrawn"},
		{"the store is restored to its state before the withdrawal", true, func(now time.Duration) Input {
			return Input{Mailboxes: []Mailbox{mailboxWithPill(now, func(box *Mailbox) { box.Pill.Withdrawn = now == 4*time.Second })}}
		}, "withdrawn"},
		{"the store hangs before the master timeout", true, func(now time.Duration) Input {
			return Input{Mailboxes: []Mailbox{mailboxWithPill(min(now, 500*time.Millisecond), nil)}}
		}, ""},
		{"an empty mailbox", true, func(now time.Duration) Input {
			return Input{Mailboxes: []Mailbox{{Store: "nfs1", Read: at(now), Pill: storagebeat.Pill{Withdrawn: true}}}}
		}, ""},
		{"no mailbox was read", true, func(time.Duration) Input { return Input{Mailboxes: []Mailbox{{Store: "nfs1"}}} }, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			m := New(Config{Boot: "b1", Enabled: tc.enabled})
			var last Output
			for now := time.Duration(0); now <= time.Minute; now += tick {
				if last = m.Step(at(now), tc.in(now)); last.Obey != nil {
					t.Fatalf("obeyed at %s: %s", now, last.Why)
				}
			}
			var why string
			if len(last.Ignored) > 0 {
				why = last.Ignored[0].Why
			}
			if !strings.Contains(why, tc.why) || tc.why == "" && why != "" {
				t.Errorf("ignored because %q, want %q", why, tc.why)
			}
		})
	}
}

func TestConfirmedPillIsObeyedAtOnce(t *testing.T) {
	m := enabled()
	in := Input{Mailboxes: []Mailbox{mailboxWithPill(0, nil)}, LastAckAt: at(0)}
	if out := m.Step(at(0), in); out.ToConfirm == nil || out.Obey != nil {
		t.Fatalf("%+v", out)
	}
	in.Answers = []Answer{{Name: Name{"i1", 2, term(5)}, Valid: true}, {Name: Name{"i2", 1, term(5)}, Valid: true}}
	if out := m.Step(at(tick), in); out.Obey != nil {
		t.Fatalf("an answer about another pill was accepted: %+v", out)
	}
	in.Answers = []Answer{{Name: Name{"i1", 1, term(5)}, Valid: true}}
	if out := m.Step(at(2*tick), in); out.Obey == nil || out.ToConfirm != nil {
		t.Fatalf("%+v", out)
	}
	in.Answers = nil
	if out := m.Step(at(3*tick), in); out.Obey == nil {
		t.Fatal("the confirmation was forgotten, so a failed reset is not retried")
	}
	in.Answers = []Answer{{Name: Name{"i1", 1, term(5)}}}
	if out := m.Step(at(4*tick), in); out.Obey != nil {
		t.Fatalf("a later denial does not stop the reset: %+v", out)
	}
}

// A denial applies to one attempt. The master may write a new pill for the same incident.
func TestNextAttemptIsAnotherPill(t *testing.T) {
	m := enabled()
	m.Step(at(0), Input{Mailboxes: []Mailbox{mailboxWithPill(0, nil)}, Answers: []Answer{{Name: Name{"i1", 1, term(5)}}}})
	for name, change := range map[string]func(*Mailbox){
		"next attempt":     func(box *Mailbox) { box.Pill.Attempt = 2 },
		"next term":        func(box *Mailbox) { box.Pill.Term = term(6) },
		"another incident": func(box *Mailbox) { box.Pill.Incident = "i2" },
	} {
		box := mailboxWithPill(0, change)
		if out := m.Step(at(0), Input{Mailboxes: []Mailbox{box}}); out.ToConfirm == nil {
			t.Errorf("%s: %+v", name, out)
		}
	}
}

// A stalled process has not tried to reach a master, so its timeout starts again.
func TestStallRestartsTheMasterTimeout(t *testing.T) {
	m := enabled()
	in := func(now time.Duration) Input { return Input{Mailboxes: []Mailbox{mailboxWithPill(now, nil)}} }
	if got := run(m, 0, 4*time.Second, in); got >= 0 {
		t.Fatalf("obeyed at %s", got)
	}
	if got := run(m, time.Minute, 2*time.Minute, in); got != time.Minute+DefaultMasterTimeout {
		t.Fatalf("obeyed at %s", got)
	}
}

// The clock of the steps does not show a suspension.
func TestSuspensionRestartsTheMasterTimeout(t *testing.T) {
	m := enabled()
	got := run(m, 0, time.Minute, func(now time.Duration) Input {
		return Input{Mailboxes: []Mailbox{mailboxWithPill(now, nil)}, WasSuspended: now == 4*time.Second}
	})
	if want := 4*time.Second + DefaultMasterTimeout; got != want {
		t.Fatalf("obeyed at %s, want %s", got, want)
	}
}

// referenceMachine is the reference model of Machine. It searches the whole history each time.
type referenceMachine struct {
	cfg  Config
	past []stepInput
}

type stepInput struct {
	now time.Time
	in  Input
}

func (model *referenceMachine) obeys(now time.Time, in Input) bool {
	model.past = append(model.past, stepInput{now, in})
	var best *storagebeat.Pill
	for _, box := range in.Mailboxes {
		if p := box.Pill; model.isValid(box, now, in) && (best == nil || newer(p, *best)) {
			best = &p
		}
	}
	if best == nil || !model.cfg.Enabled {
		return false
	}
	// Find how long this pill has been the chosen one without a gap.
	since, confirmed := now, false
	for i, p := range slices.Backward(model.past) {
		if !model.chosen(p, *best, i) {
			break
		}
		for _, a := range p.in.Answers {
			confirmed = confirmed || a.Valid && a.Name == nameOf(*best)
		}
		if i == len(model.past)-1 || model.past[i+1].now.Sub(p.now) <= model.cfg.MaxStepGap && since.Equal(model.past[i+1].now) {
			since = p.now
		}
	}
	heard := in.LastAckAt
	return confirmed || now.Sub(since) >= model.cfg.MasterTimeout && now.Sub(heard) >= model.cfg.MasterTimeout
}

// chosen reports whether want was the newest valid pill at an earlier step.
func (model *referenceMachine) chosen(p stepInput, want storagebeat.Pill, until int) bool {
	older := referenceMachine{model.cfg, model.past[:until+1]}
	found := false
	for _, box := range p.in.Mailboxes {
		if !older.isValid(box, p.now, p.in) {
			continue
		}
		if newer(box.Pill, want) {
			return false
		}
		found = found || nameOf(box.Pill) == nameOf(want)
	}
	return found
}

func (model *referenceMachine) isValid(box Mailbox, now time.Time, in Input) bool {
	p := box.Pill
	if p.Withdrawn || !box.Sealed || p.Boot != model.cfg.Boot || p.Term.Older(in.HighestTerm) || box.Read.IsZero() || now.Sub(box.Read) > model.cfg.MaxReadAge {
		return false
	}
	for _, m := range model.past {
		for _, o := range m.in.Mailboxes {
			if o.Sealed && o.Pill.Withdrawn && nameOf(p).notAfter(nameOf(o.Pill)) {
				return false
			}
		}
		for _, a := range m.in.Answers {
			if !a.Valid && nameOf(p).notAfter(a.Name) {
				return false
			}
		}
	}
	return true
}

// The stores hold pills of other boots, pills of older terms and forged pills, and are restored to older states.
// The machine obeys exactly when the model does.
func TestMachineMatchesReferenceModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		cfg := Config{Boot: "b1", Enabled: rapid.IntRange(0, 5).Draw(t, "enabled") > 0, MasterTimeout: DefaultMasterTimeout, MaxReadAge: DefaultMaxReadAge, MaxStepGap: DefaultMaxStepGap}
		m, model := New(cfg), &referenceMachine{cfg: cfg}
		draw := func(now time.Time) Mailbox {
			return Mailbox{
				Store: "s", Read: now.Add(-time.Duration(rapid.SampledFrom([]int{0, 0, 1, 6}).Draw(t, "age")) * time.Second),
				Sealed: rapid.IntRange(0, 7).Draw(t, "sealed") > 0,
				Pill: storagebeat.Pill{
					Boot:     haven.BootID(rapid.SampledFrom([]string{"b1", "b1", "b1", "b0"}).Draw(t, "boot")),
					Incident: haven.IncidentID(rapid.SampledFrom([]string{"i1", "i1", "i2"}).Draw(t, "incident")),
					Attempt:  rapid.Uint32Range(1, 2).Draw(t, "attempt"), Term: term(rapid.Uint64Range(4, 6).Draw(t, "term")),
					Withdrawn: rapid.IntRange(0, 9).Draw(t, "withdrawn") == 0,
				},
			}
		}
		now, obeyed := start, 0
		mailboxes := []Mailbox{draw(now), draw(now)}
		if rapid.IntRange(0, 3).Draw(t, "plain") > 0 {
			mailboxes[0] = mailboxWithPill(0, func(box *Mailbox) { box.Pill.Term = term(6) })
		}
		backups := slices.Clone(mailboxes)
		in := Input{HighestTerm: term(4)}
		for i := range rapid.IntRange(25, 50).Draw(t, "steps") {
			now = now.Add(time.Duration(rapid.SampledFrom([]int{500, 500, 500, 500, 900, 3000}).Draw(t, "passes")) * time.Millisecond)
			n := rapid.IntRange(0, len(mailboxes)-1).Draw(t, "store")
			switch rapid.IntRange(0, 15).Draw(t, "event") {
			case 0:
				mailboxes[n] = draw(now)
			case 1:
				backups[n] = mailboxes[n]
			case 2:
				mailboxes[n] = backups[n] // The store is restored.
			case 3:
				in.LastAckAt = now
			case 4:
				in.HighestTerm = term(rapid.Uint64Range(in.HighestTerm.Term, 6).Draw(t, "highest"))
			case 5:
				mailboxes[n].Pill.Withdrawn = true
			}
			for j := range mailboxes {
				if rapid.IntRange(0, 9).Draw(t, "reads") > 0 {
					mailboxes[j].Read = now
				}
			}
			in.Mailboxes, in.Answers = slices.Clone(mailboxes), nil
			if rapid.IntRange(0, 15).Draw(t, "answer") == 0 {
				in.Answers = []Answer{{Name: nameOf(mailboxes[n].Pill), Valid: rapid.Bool().Draw(t, "valid")}}
			}
			out, want := m.Step(now, in), model.obeys(now, in)
			if (out.Obey != nil) != want {
				t.Fatalf("step %d: the machine obeys: %t, the model says %t; %+v", i, out.Obey != nil, want, out)
			}
			if p := out.Obey; p != nil {
				obeyed++
				if p.Boot != cfg.Boot || p.Term.Older(in.HighestTerm) || p.Withdrawn {
					t.Fatalf("step %d: obeys %+v", i, p)
				}
			}
			if out.Obey != nil && out.ToConfirm != nil {
				t.Fatal("asks and obeys at once")
			}
		}
		// Finally a new valid pill appears and no master answers, so it must be obeyed.
		in.Mailboxes = []Mailbox{mailboxWithPill(0, func(box *Mailbox) { box.Pill.Incident, box.Pill.Term = "i9", term(6) })}
		in.Answers = nil
		for range 1 + DefaultMasterTimeout/tick {
			now = now.Add(tick)
			in.Mailboxes[0].Read = now
			out, want := m.Step(now, in), model.obeys(now, in)
			if obeyed = 0; out.Obey != nil {
				obeyed = 1
			}
			if (out.Obey != nil) != want {
				t.Fatalf("at the end the machine obeys: %t, the model says %t", out.Obey != nil, want)
			}
		}
		if (obeyed > 0) != cfg.Enabled {
			t.Fatalf("at the end: enabled %t, obeyed %d", cfg.Enabled, obeyed)
		}
	})
}

// The list of void pills is bounded, and keeps the newest.
func TestVoidPillListIsBounded(t *testing.T) {
	m := enabled()
	for i := range 10 * maxVoid {
		m.Step(at(0), Input{Answers: []Answer{{Name: Name{haven.IncidentID(fmt.Sprint(i)), 1, term(5)}}}})
	}
	if len(m.void) != maxVoid || m.void[maxVoid-1].Incident != haven.IncidentID(fmt.Sprint(10*maxVoid-1)) {
		t.Errorf("%d remembered, the last of %s", len(m.void), m.void[len(m.void)-1].Incident)
	}
}
