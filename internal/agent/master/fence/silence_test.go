package fence

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/testkit/property"
)

// P1, P2, P5: an "off" reading is a proof only if the host was observed to be silent, not if it was unobserved.
// P7, P9: a failed host gets its proof at once, and a missing proof has a reason.
func TestOffReadingIsProofOnlyAfterObservedSilence(t *testing.T) {
	const second = time.Second
	failed, suspect := detector.HostResult{Verdict: haven.VerdictFailed}, detector.HostResult{Verdict: haven.VerdictSuspect}
	helper := func(answers bool) detector.HostResult {
		return detector.HostResult{Verdict: haven.VerdictSuspect, Evidence: []haven.Evidence{{Kind: haven.EvidenceProbeHelper, Observer: "b", Value: haven.TriOf(answers)}}}
	}
	reportsUntil := func(s *fenceFixture, at, end time.Duration) {
		if at <= end {
			s.master.power.Readings.RecordAlive("a", s.master.power.DeviceKeys("a"), "a1", time.Now())
		}
	}
	for _, tt := range []struct {
		name     string
		tick     func(s *fenceFixture, at time.Duration)
		from, to time.Duration // when the proof comes
		want     string        // or why none does
	}{
		{name: "it is failed", to: second / 2, tick: func(s *fenceFixture, _ time.Duration) { s.setResult(true, failed) }},
		{name: "it came back, and the command hit it", from: 5 * second, to: 6 * second, tick: func(s *fenceFixture, at time.Duration) {
			reportsUntil(s, at, second)
			s.setResult(true, suspect)
		}},
		{name: "a new master has not heard it yet", want: "still active", tick: func(s *fenceFixture, at time.Duration) {
			if s.setResult(true, detector.HostResult{Verdict: haven.VerdictUnknown}); at >= second {
				s.setResult(true, helper(true))
			}
		}},
		{name: "its helper answers", want: "Helper probe: answered (seen by b", tick: func(s *fenceFixture, _ time.Duration) { s.setResult(true, helper(true)) }},
		{name: "every other probe is lost", want: "still active", tick: func(s *fenceFixture, at time.Duration) { s.setResult(true, helper(at/second%2 == 0)) }},
		{name: "other hosts report it healthy, and no evidence is kept", want: "still active", tick: func(s *fenceFixture, _ time.Duration) {
			s.setResult(true, detector.HostResult{Verdict: haven.VerdictHealthy})
		}},
		{name: "it is not evaluated", want: "not observed", tick: func(*fenceFixture, time.Duration) {}},
		{name: "the detector loop stalls", want: "not observed", tick: func(s *fenceFixture, at time.Duration) {
			if reportsUntil(s, at, 0); at == 0 {
				s.setResult(true, suspect)
			}
		}},
		{name: "the master cannot trust its paths", want: "not observed", tick: func(s *fenceFixture, _ time.Duration) {
			s.setResult(false, detector.HostResult{Verdict: haven.VerdictUnknown})
		}},
		{name: "it reports after the off reading, and hangs again", want: "not trusted", tick: func(s *fenceFixture, at time.Duration) {
			reportsUntil(s, at, 1800*time.Millisecond)
			s.setResult(true, detector.HostResult{Verdict: haven.VerdictSuspect, Distrust: at >= 1800*time.Millisecond})
		}},
		{name: "it hangs again, and the BMC says on again", want: "bmc has since reported on", tick: func(s *fenceFixture, at time.Duration) {
			if reportsUntil(s, at, 500*time.Millisecond); at == 2*second {
				s.master.power.Readings.Add("a", "ka", fencing.Reading{State: haven.PowerOn, Start: time.Now(), Finish: time.Now()})
			}
			s.setResult(true, suspect)
		}},
		{name: "the ledger distrusts the BMC meanwhile", want: "it lies", tick: func(s *fenceFixture, at time.Duration) {
			if reportsUntil(s, at, second); at == 2*second {
				s.apply(ledger.LearnPower{Host: "a", Distrust: "it lies"})
			}
			s.setResult(true, suspect)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				switch d, took := newFenceFixture(t).fence(tt.tick); {
				case tt.want == "":
					if d.Proof == nil || took < tt.from || took > tt.to {
						t.Errorf("after %s: proof %v, %v; want one between %s and %s", took, d.Proof, d.Err, tt.from, tt.to)
					}
				case d.Proof != nil:
					t.Errorf("proved after %s", took)
				case !strings.Contains(d.Err.Error(), tt.want) || !strings.Contains(d.Err.Error(), "the BMC"):
					t.Errorf("the hold would say %q; want what the device said, and %q", d.Err, tt.want)
				}
			})
		})
	}
}

// slowSupply is slow to return a reading.
type slowSupply struct {
	fakeSupply
	takes time.Duration
}

func (b *slowSupply) Power(ctx context.Context) (fencing.Reading, error) {
	r, err := b.fakeSupply.Power(ctx)
	time.Sleep(b.takes)
	r.Finish = time.Now()
	return r, err
}

// P2: one supply reports "on" again while the last reading of the other is in progress.
func TestOnReadingDuringTheLastReadVoidsTheProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runFence := func(onAt time.Duration) (recovery.Done, time.Duration) {
			quick := bmcThatIsOff()
			slow := power.Device{Name: "slow", Key: "kb", Address: "kb", Driver: &slowSupply{fakeSupply{guid: testGUID, off: true}, 3 * time.Second}}
			s := fixtureWith(t, []power.Device{quick, slow})
			return s.fence(func(s *fenceFixture, at time.Duration) {
				if at == onAt {
					s.master.power.Readings.Add("a", quick.Key, fencing.Reading{State: haven.PowerOn, GUID: testGUID, Start: time.Now(), Finish: time.Now()})
				}
				s.setResult(true, detector.HostResult{Verdict: haven.VerdictFailed})
			})
		}
		d, took := runFence(time.Hour)
		if d.Proof == nil {
			t.Fatalf("no proof although both stay off: %v", d.Err)
		}
		if d, _ := runFence((took - 2*time.Second).Truncate(detect.SuspectInterval)); d.Proof != nil || !strings.Contains(d.Err.Error(), "bmc has since reported on") {
			t.Errorf("proof %v, %v", d.Proof, d.Err)
		}
	})
}

// observation is the input of one call to observe. Times are in ticks.
type observation struct {
	now, age, aliveAt                  int // age is that of the detector result; aliveAt is 0 for never
	evaluated, trusted, ownBoot        bool
	verdict                            haven.Verdict
	detectorDistrusts, ledgerDistrusts bool
	evidence                           []haven.Evidence
}

const (
	tickLength  = detect.MaxResultAge / 4
	firstTick   = 100
	silentTicks = 6
)

func drawObservation(t *rapid.T, after int) observation {
	mostly := func(name string, usual int, others ...int) int {
		if rapid.IntRange(0, 15).Draw(t, name+" is odd") < 15 {
			return usual
		}
		return rapid.SampledFrom(others).Draw(t, name)
	}
	obs := observation{now: after + mostly("pause", 1, 0, 4, 5, 9), age: mostly("age", 0, 1, 4, 5)}
	obs.aliveAt = mostly("alive", 0, obs.now, obs.now-silentTicks, obs.now-silentTicks-1)
	obs.evaluated, obs.trusted, obs.ownBoot = mostly("evaluated", 1, 0) == 1, mostly("trusted", 1, 0) == 1, mostly("boot", 1, 0) == 1
	obs.detectorDistrusts, obs.ledgerDistrusts = mostly("detector distrusts", 0, 0, 0, 1) == 1, mostly("ledger distrusts", 0, 0, 0, 1) == 1
	verdicts := []haven.Verdict{
		haven.VerdictSuspect, haven.VerdictFailed, haven.VerdictDead, haven.VerdictHealthy, haven.VerdictStorageLost, haven.VerdictUnknown, haven.VerdictShutdown,
	}
	obs.verdict = verdicts[mostly("verdict", 0, 1, 2, 3, 4, 5, 6)]
	for range mostly("evidence", 0, 1, 3) {
		obs.evidence = append(obs.evidence, haven.Evidence{
			Kind: rapid.SampledFrom([]haven.EvidenceKind{
				haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP, haven.EvidenceAgentHeartbeat, haven.EvidenceHelperHeartbeat,
				haven.EvidenceDisk, haven.EvidenceGossip, haven.EvidencePower,
			}).Draw(t, "kind"),
			Value: rapid.SampledFrom([]haven.Tri{haven.Yes, haven.No, haven.Unknown}).Draw(t, "value"),
			Age:   time.Duration(rapid.IntRange(0, silentTicks+2).Draw(t, "evidence age")) * tickLength,
		})
	}
	return obs
}

// modelIsSilent is the reference model. It marks every tick at which the host was alive or unobserved, and then
// checks the ticks before the last detector result.
func modelIsSilent(all []observation) bool {
	alive, unobserved := map[int]bool{}, map[int]bool{firstTick: true}
	observed, before := false, firstTick
	for _, obs := range all {
		alive[obs.aliveAt] = true
		observed = obs.evaluated && obs.trusted && obs.ownBoot && obs.age <= 4 && obs.now-before <= 4
		unobserved[obs.now], before = unobserved[obs.now] || !observed, obs.now
		if !obs.evaluated {
			continue
		}
		if obs.verdict == haven.VerdictHealthy || obs.verdict == haven.VerdictStorageLost {
			alive[obs.now-obs.age] = true
		}
		for _, e := range obs.evidence {
			if e.Value == haven.Yes && e.Kind != haven.EvidenceGossip && e.Kind != haven.EvidencePower {
				alive[obs.now-obs.age-int(e.Age/tickLength)] = true
			}
		}
	}
	last := all[len(all)-1]
	for tick := last.now - last.age - silentTicks; tick <= last.now; tick++ {
		if alive[tick] || unobserved[tick] && last.verdict != haven.VerdictFailed && last.verdict != haven.VerdictDead {
			return false
		}
	}
	return observed
}

// A proof comes neither earlier (P1, P2, P5) nor later (P7) than in the reference model.
func TestSilenceMatchesReferenceModel(t *testing.T) {
	at := func(tick int) time.Time { return time.Unix(0, 0).Add(time.Duration(tick) * tickLength) }
	seen := map[string]bool{}
	check := func(t *rapid.T) {
		s := newSilence(at(firstTick), recovery.Fence{Host: "a", Boot: "a1"}, silentTicks*tickLength)
		var all []observation
		for now := firstTick; len(all) < 60; {
			obs := drawObservation(t, now)
			all, now = append(all, obs), obs.now
			result := &detect.Result{At: at(now - obs.age), Boots: map[haven.HostID]haven.BootID{"a": "a2"}, Output: detector.Output{
				Trusted: obs.trusted, Hosts: []detector.HostResult{{Verdict: obs.verdict, Distrust: obs.detectorDistrusts, Evidence: obs.evidence}},
			}}
			if obs.evaluated {
				result.Hosts = map[haven.HostID]int{"a": 0}
			}
			if obs.ownBoot {
				result.Boots["a"] = "a1"
			}
			err := s.observe(at(now), result, at(obs.aliveAt), map[bool]string{true: "it lies"}[obs.ledgerDistrusts])
			distrusted := obs.ledgerDistrusts || obs.evaluated && obs.detectorDistrusts
			if want := !distrusted && modelIsSilent(all); (err == nil) != want || errors.Is(err, errDistrusted) != distrusted {
				t.Fatalf("observation %d: %v; the model has proof %t, distrusted %t", len(all), err, want, distrusted)
			}
			if distrusted {
				return
			}
			seen["a proof by the verdict"] = seen["a proof by the verdict"] || err == nil && obs.verdict.Actionable()
			seen["a proof by silence"] = seen["a proof by silence"] || err == nil && !obs.verdict.Actionable()
			seen["a sign of life"] = seen["a sign of life"] || errors.Is(err, errShowsLife)
		}
	}
	// The 20 cases of one short check miss a wrong clock more often than not.
	property.CheckRounds(t, 10, check, func(lacks property.Lacks) {
		for what, was := range seen {
			if !was {
				lacks("no case had %s, so the test does not cover it", what)
			}
		}
	})
}

// P2: the BMC's "off" was wrong, the host hangs after it, and only the fence attempt reads the BMC.
func TestBMCIsReadAgainAfterASignOfLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bmc := bmcThatIsOff()
		bmc.Driver = &offUntil{fakeSupply{guid: testGUID, off: true}, time.Now().Add(3 * time.Second)}
		d, _ := fixtureWith(t, []power.Device{bmc}).fence(func(s *fenceFixture, at time.Duration) {
			if at <= time.Second {
				s.master.power.Readings.RecordAlive("a", s.master.power.DeviceKeys("a"), "a1", time.Now())
			}
			s.setResult(true, detector.HostResult{Verdict: haven.VerdictSuspect})
		})
		if d.Proof != nil || !strings.Contains(d.Err.Error(), "has since reported on") {
			t.Errorf("proof %v, %v", d.Proof, d.Err)
		}
	})
}

// offUntil is a supply that reports on after a time.
type offUntil struct {
	fakeSupply
	end time.Time
}

func (b *offUntil) Power(ctx context.Context) (fencing.Reading, error) {
	r, err := b.fakeSupply.Power(ctx)
	if time.Now().After(b.end) {
		r.State = haven.PowerOn
	}
	return r, err
}
