package lockrelease_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
)

// fixture is a ledger with an open incident about host h2, and a machine with one step.
type fixture struct {
	t    *testing.T
	now  time.Time
	s    *ledger.State
	m    *lockrelease.Machine
	seen lockrelease.Observation
	job  lockrelease.Job
}

func withSteps(names ...string) *lockrelease.Machine {
	var settings lockrelease.Settings
	for _, name := range names {
		settings.Steps = append(settings.Steps, config.LockRelease{Name: name, Paths: []string{"/srv"}})
	}
	return lockrelease.New(settings)
}

func newFixture(t *testing.T) *fixture {
	b := &fixture{
		t: t, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), s: ledger.New("test"), m: withSteps("nfs1"),
		seen: lockrelease.Observation{Dead: true, Boots: []haven.BootID{"b1", ""}}, job: lockrelease.Job{Incident: "i1", Host: "h2", Step: "nfs1"},
	}
	b.apply(ledger.Found{Cluster: "test", Generation: 1})
	b.apply(ledger.RaiseLevel{Level: ledger.MinLevel})
	b.boot("b0", 1)
	b.boot("b1", 2)
	b.apply(ledger.OpenIncident{ID: "i1", Host: "h2", Boot: "b1"})
	return b
}

func (b *fixture) apply(c ledger.Command) {
	b.t.Helper()
	if err := b.s.Apply(c, ledger.Position{}); err != nil {
		b.t.Fatal(err)
	}
}

func (b *fixture) boot(boot haven.BootID, n haven.Incarnation) {
	b.apply(ledger.RegisterHost{Host: "h2", Role: haven.RoleHypervisor, Boot: boot, State: "s", Incarnation: n, Level: ledger.Newest})
}

func (b *fixture) prove(kind haven.ProofKind) {
	b.s.Hosts["h2"].Watchdog = haven.Watchdog{Bound: 20 * time.Second}
	b.apply(ledger.ProveDead{ID: "i1", Proof: haven.Proof{Kind: kind, Host: "h2", Boot: "b1", By: "h1", At: b.now}})
	b.s.Incidents["i1"].VMs = []haven.VMID{"vm"}
}

func (b *fixture) step(after time.Duration, results ...lockrelease.Result) lockrelease.Output {
	b.now = b.now.Add(after)
	return b.m.Step(b.now, b.s, lockrelease.Input{Hosts: map[haven.HostID]lockrelease.Observation{"h2": b.seen}, Results: results})
}

// expect compares an output with "start", "cancel" and "ALARM:part of a report".
func (b *fixture) expect(out lockrelease.Output, want ...string) {
	b.t.Helper()
	got := slices.Concat(slices.Repeat([]string{"start"}, len(out.Start)), slices.Repeat([]string{"cancel"}, len(out.Cancel)))
	for _, r := range out.Reports {
		got = append(got, r.Alarm+":"+r.Text)
	}
	if !slices.EqualFunc(got, want, func(g, w string) bool {
		gotAlarm, text, _ := strings.Cut(g, ":")
		wantAlarm, part, _ := strings.Cut(w, ":")
		return gotAlarm == wantAlarm && strings.Contains(text, part)
	}) {
		b.t.Fatalf("got %q, want %q", got, want)
	}
}

func (b *fixture) result(err error) lockrelease.Result {
	return lockrelease.Result{Job: b.job, Output: "2 locks", Err: err}
}

func TestReleaseRunsOnceAfterTheProof(t *testing.T) {
	for _, kind := range []haven.ProofKind{haven.ProofPowerOff, haven.ProofWatchdog, haven.ProofKdump, haven.ProofOperator} {
		t.Run(string(kind), func(t *testing.T) {
			b := newFixture(t)
			b.expect(b.step(0)) // the detector says dead, but the ledger has no proof
			b.apply(ledger.NoteIncident{ID: "i1", Step: haven.StepConfirmed})
			b.expect(b.step(time.Hour))
			b.prove(kind)
			if out := b.step(0); !slices.Equal(out.Start, []lockrelease.Job{b.job}) || !out.Busy {
				t.Fatalf("after the proof: %+v", out)
			}
			b.expect(b.step(time.Second))
			b.expect(b.step(0, b.result(nil)), ":nfs1 succeeded: 2 locks")
			out := b.step(time.Hour)
			if b.expect(out); out.Busy {
				t.Error("still busy after the success")
			}
		})
	}
}

func TestNoReleaseForAHostThatMayRun(t *testing.T) {
	for name, tt := range map[string]struct {
		kind   haven.ProofKind
		change func(*fixture)
		want   []string
	}{
		"cut off from storage":  {haven.ProofDevice, func(*fixture) {}, []string{"not-run:may still be running"}},
		"unknown kind of proof": {"future", func(*fixture) {}, []string{"not-run:may still be running"}},
		"proved by a new boot":  {haven.ProofReboot, func(*fixture) {}, []string{":booted again"}},
		"registered again":      {haven.ProofPowerOff, func(b *fixture) { b.boot("b2", 3) }, nil},
		"heartbeat of a new boot": {
			haven.ProofPowerOff, func(b *fixture) { b.seen.Boots = []haven.BootID{"b1", "b2"} }, []string{"not-run:booted again"},
		},
		"reset long ago": {
			haven.ProofWatchdog, func(b *fixture) { b.now = b.now.Add(lockrelease.BootWindow + 1) }, []string{"not-run:may have booted"},
		},
		"crashed long ago": {
			haven.ProofKdump, func(b *fixture) { b.now = b.now.Add(lockrelease.BootWindow + 1) }, []string{"not-run:may have booted"},
		},
		"switched on": {
			haven.ProofPowerOff, func(b *fixture) {
				b.s.Incidents["i1"].PowerOn = &ledger.PowerOn{BegunAt: b.now}
			},
			[]string{":may have booted"},
		},
		"restored ledger": {haven.ProofPowerOff, func(b *fixture) { b.apply(ledger.Found{Cluster: "test", Generation: 2}) }, nil},
		"witness":         {haven.ProofOperator, func(b *fixture) { b.s.Hosts["h2"].Role = haven.RoleWitness }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t)
			b.prove(tt.kind)
			tt.change(b)
			b.expect(b.step(0), tt.want...)
			b.seen = lockrelease.Observation{Dead: true}
			b.expect(b.step(time.Second))
		})
	}
}

func TestHarmlessEvidenceDoesNotBlockARelease(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"last heartbeat not stale yet": func(b *fixture) { b.seen.Heartbeat = true },
		"heartbeat of an earlier boot": func(b *fixture) { b.seen.Boots = []haven.BootID{"b0"} },
		"disarm waits for the incident": func(b *fixture) {
			b.s.Disarm = &ledger.Disarm{Finishing: []haven.IncidentID{"i1"}}
		},
		"incident closed at once": func(b *fixture) { b.apply(ledger.CloseIncident{ID: "i1", Entry: ledger.Entry{At: b.now}}) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t)
			b.prove(haven.ProofPowerOff)
			change(b)
			b.expect(b.step(time.Second), "start")
		})
	}
}

func TestReleaseWaitsOrIsCancelledWhileBlocked(t *testing.T) {
	for why, set := range map[string]func(*fixture, bool){
		"disarmed": func(b *fixture, on bool) {
			if b.s.Disarm = nil; on {
				b.s.Disarm = &ledger.Disarm{Now: true}
			}
		},
		"cannot confirm": func(b *fixture, on bool) { b.seen.Dead = !on },
		"still fresh":    func(b *fixture, on bool) { b.seen.Heartbeat = on },
	} {
		t.Run(why, func(t *testing.T) {
			b := newFixture(t)
			b.prove(haven.ProofOperator)
			set(b, true)
			b.expect(b.step(0))
			b.expect(b.step(time.Minute), ":"+why)
			b.expect(b.step(time.Minute))
			set(b, false)
			b.expect(b.step(0), "start")
			set(b, true)
			b.expect(b.step(0), "cancel")
			b.expect(b.step(0))
			b.expect(b.step(0, b.result(errors.New("killed"))))
			set(b, false)
			b.expect(b.step(time.Second), "start")
		})
	}
}

func TestNewBootCancelsTheRun(t *testing.T) {
	b := newFixture(t)
	b.prove(haven.ProofPowerOff)
	b.expect(b.step(0), "start")
	b.boot("b2", 3)
	b.expect(b.step(0), "cancel")
	out := b.step(0, b.result(errors.New("killed")))
	if b.expect(out); out.Busy {
		t.Error("still busy")
	}
	b.expect(b.step(time.Hour))
}

func TestRetriesAreBounded(t *testing.T) {
	b := newFixture(t)
	b.prove(haven.ProofPowerOff)
	failure := b.result(errors.New("connection refused"))
	b.expect(b.step(0), "start")
	b.expect(b.step(0, failure), "failed:connection refused")
	for range lockrelease.MaxAttempts - 2 {
		b.expect(b.step(time.Second - 1))
		b.expect(b.step(time.Minute), "start")
		b.expect(b.step(0, failure))
	}
	b.expect(b.step(time.Minute), "start")
	b.expect(b.step(0, failure), "gave-up:connection refused")
	b.expect(b.step(time.Hour))
}

func TestHostThatAnswersIsLeftAlone(t *testing.T) {
	b := newFixture(t)
	b.prove(haven.ProofOperator)
	b.expect(b.step(0), "start")
	b.expect(b.step(0, b.result(fmt.Errorf("%w, at 10.0.0.2", lockrelease.ErrAlive))), "alive:10.0.0.2")
	b.expect(b.step(time.Hour))
}

func TestNewMasterRepeatsOpenIncidentsOnly(t *testing.T) {
	b := newFixture(t)
	b.prove(haven.ProofPowerOff)
	b.expect(b.step(0), "start")
	b.m = withSteps("nfs1")
	b.expect(b.step(time.Hour), "start")
	b.apply(ledger.CloseIncident{ID: "i1", Entry: ledger.Entry{At: b.now}})
	b.m = withSteps("nfs1")
	b.expect(b.step(time.Hour))
}

func TestConcurrentReleasesAreLimited(t *testing.T) {
	b := newFixture(t)
	var steps []string
	for i := range lockrelease.MaxRunning + 1 {
		steps = append(steps, fmt.Sprint("nfs", i))
	}
	b.m = withSteps(steps...)
	b.prove(haven.ProofPowerOff)
	b.expect(b.step(0), slices.Repeat([]string{"start"}, lockrelease.MaxRunning)...)
	b.expect(b.step(0, b.result(nil)), "start", ":succeeded")
}
