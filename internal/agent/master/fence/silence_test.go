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

// P1, P2, P5: an off is a proof when the host was seen to be silent, and not when nobody looked.
// P7, P9: a failed host waits for nothing, and what is no proof says why.
func TestOffNeedsSilence(t *testing.T) {
	const second = time.Second
	failed, suspect := detector.Judgement{Verdict: haven.VerdictFailed}, detector.Judgement{Verdict: haven.VerdictSuspect}
	helper := func(answers bool) detector.Judgement {
		return detector.Judgement{Verdict: haven.VerdictSuspect, Evidence: []haven.Evidence{{Kind: haven.EvidenceProbeHelper, Observer: "b", Value: haven.TriOf(answers)}}}
	}
	reportsUntil := func(s *fenceScene, at, end time.Duration) {
		if at <= end {
			s.a.power.Readings.RecordAlive("a", s.a.power.DeviceKeys("a"), "a1", time.Now())
		}
	}
	for _, tt := range []struct {
		name     string
		turn     func(s *fenceScene, at time.Duration)
		from, to time.Duration // when the proof comes
		want     string        // or why none does
	}{
		{name: "it is failed", to: second / 2, turn: func(s *fenceScene, _ time.Duration) { s.judge(true, failed) }},
		{name: "it came back, and the command hit it", from: 5 * second, to: 6 * second, turn: func(s *fenceScene, at time.Duration) {
			reportsUntil(s, at, second)
			s.judge(true, suspect)
		}},
		{name: "a new master has not heard it yet", want: "still active", turn: func(s *fenceScene, at time.Duration) {
			if s.judge(true, detector.Judgement{Verdict: haven.VerdictUnknown}); at >= second {
				s.judge(true, helper(true))
			}
		}},
		{name: "its helper answers", want: "Helper probe: answered (seen by b", turn: func(s *fenceScene, _ time.Duration) { s.judge(true, helper(true)) }},
		{name: "every other probe is lost", want: "still active", turn: func(s *fenceScene, at time.Duration) { s.judge(true, helper(at/second%2 == 0)) }},
		{name: "it is healthy by the word of others, of which no evidence is kept", want: "still active", turn: func(s *fenceScene, _ time.Duration) {
			s.judge(true, detector.Judgement{Verdict: haven.VerdictHealthy})
		}},
		{name: "it is not judged", want: "not observed", turn: func(*fenceScene, time.Duration) {}},
		{name: "the judge loop stands still", want: "not observed", turn: func(s *fenceScene, at time.Duration) {
			if reportsUntil(s, at, 0); at == 0 {
				s.judge(true, suspect)
			}
		}},
		{name: "the master cannot trust its paths", want: "not observed", turn: func(s *fenceScene, _ time.Duration) {
			s.judge(false, detector.Judgement{Verdict: haven.VerdictUnknown})
		}},
		{name: "it outlives the off, and hangs again", want: "not trusted", turn: func(s *fenceScene, at time.Duration) {
			reportsUntil(s, at, 1800*time.Millisecond)
			s.judge(true, detector.Judgement{Verdict: haven.VerdictSuspect, Distrust: at >= 1800*time.Millisecond})
		}},
		{name: "it hangs again, and the board says on again", want: "bmc has since reported on", turn: func(s *fenceScene, at time.Duration) {
			if reportsUntil(s, at, 500*time.Millisecond); at == 2*second {
				s.a.power.Readings.Add("a", "ka", fencing.Reading{State: haven.PowerOn, Start: time.Now(), Finish: time.Now()})
			}
			s.judge(true, suspect)
		}},
		{name: "the ledger distrusts the board meanwhile", want: "it lies", turn: func(s *fenceScene, at time.Duration) {
			if reportsUntil(s, at, second); at == 2*second {
				s.apply(ledger.LearnPower{Host: "a", Distrust: "it lies"})
			}
			s.judge(true, suspect)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				switch d, took := newFenceScene(t).fence(tt.turn); {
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

// slowSupply takes its time for a reading.
type slowSupply struct {
	supply
	takes time.Duration
}

func (b *slowSupply) Power(ctx context.Context) (fencing.Reading, error) {
	r, err := b.supply.Power(ctx)
	time.Sleep(b.takes)
	r.Finish = time.Now()
	return r, err
}

// P2: one supply says on again while the last look at its mate is still under way.
func TestOnDuringTheLastLook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		play := func(onAt time.Duration) (recovery.Done, time.Duration) {
			quick := sceneBMC()
			slow := power.Device{Name: "slow", Key: "kb", Address: "kb", Driver: &slowSupply{supply{guid: sceneGUID, off: true}, 3 * time.Second}}
			s := sceneWith(t, []power.Device{quick, slow})
			return s.fence(func(s *fenceScene, at time.Duration) {
				if at == onAt {
					s.a.power.Readings.Add("a", quick.Key, fencing.Reading{State: haven.PowerOn, GUID: sceneGUID, Start: time.Now(), Finish: time.Now()})
				}
				s.judge(true, detector.Judgement{Verdict: haven.VerdictFailed})
			})
		}
		d, took := play(time.Hour)
		if d.Proof == nil {
			t.Fatalf("no proof although both stay off: %v", d.Err)
		}
		if d, _ := play((took - 2*time.Second).Truncate(detect.SuspectInterval)); d.Proof != nil || !strings.Contains(d.Err.Error(), "bmc has since reported on") {
			t.Errorf("proof %v, %v", d.Proof, d.Err)
		}
	})
}

// glance is all that one look is given, in ticks of a quarter of a second.
type glance struct {
	now, age, lived          int // age is the judgement's; lived is 0 for never
	judged, trusted, ownBoot bool
	verdict                  haven.Verdict
	accused, doubted         bool
	evidence                 []haven.Evidence
}

const (
	glanceTick  = detect.MaxResultAge / 4
	glanceBegin = 100
	glanceLasts = 6
)

func drawGlance(t *rapid.T, after int) glance {
	mostly := func(name string, usual int, others ...int) int {
		if rapid.IntRange(0, 15).Draw(t, name+" is odd") < 15 {
			return usual
		}
		return rapid.SampledFrom(others).Draw(t, name)
	}
	g := glance{now: after + mostly("pause", 1, 0, 4, 5, 9), age: mostly("age", 0, 1, 4, 5)}
	g.lived = mostly("lived", 0, g.now, g.now-glanceLasts, g.now-glanceLasts-1)
	g.judged, g.trusted, g.ownBoot = mostly("judged", 1, 0) == 1, mostly("trusted", 1, 0) == 1, mostly("boot", 1, 0) == 1
	g.accused, g.doubted = mostly("accused", 0, 0, 0, 1) == 1, mostly("doubted", 0, 0, 0, 1) == 1
	verdicts := []haven.Verdict{
		haven.VerdictSuspect, haven.VerdictFailed, haven.VerdictDead, haven.VerdictHealthy, haven.VerdictStorageLost, haven.VerdictUnknown, haven.VerdictShutdown,
	}
	g.verdict = verdicts[mostly("verdict", 0, 1, 2, 3, 4, 5, 6)]
	for range mostly("evidence", 0, 1, 3) {
		g.evidence = append(g.evidence, haven.Evidence{
			Kind: rapid.SampledFrom([]haven.EvidenceKind{
				haven.EvidenceProbeAgent, haven.EvidenceProbeHelper, haven.EvidenceProbeTCP, haven.EvidenceAgentBeat, haven.EvidenceHelperBeat,
				haven.EvidenceDisk, haven.EvidenceGossip, haven.EvidencePower,
			}).Draw(t, "kind"),
			Value: rapid.SampledFrom([]haven.Tri{haven.Yes, haven.No, haven.Unknown}).Draw(t, "value"),
			Age:   time.Duration(rapid.IntRange(0, glanceLasts+2).Draw(t, "evidence age")) * glanceTick,
		})
	}
	return g
}

// dumbSilent marks every tick at which the host lived or nobody looked, and then goes through the
// ticks before the last judgement.
func dumbSilent(all []glance) bool {
	lived, blind := map[int]bool{}, map[int]bool{glanceBegin: true}
	sees, before := false, glanceBegin
	for _, g := range all {
		lived[g.lived] = true
		sees = g.judged && g.trusted && g.ownBoot && g.age <= 4 && g.now-before <= 4
		blind[g.now], before = blind[g.now] || !sees, g.now
		if !g.judged {
			continue
		}
		if g.verdict == haven.VerdictHealthy || g.verdict == haven.VerdictStorageLost {
			lived[g.now-g.age] = true
		}
		for _, e := range g.evidence {
			if e.Value == haven.Yes && e.Kind != haven.EvidenceGossip && e.Kind != haven.EvidencePower {
				lived[g.now-g.age-int(e.Age/glanceTick)] = true
			}
		}
	}
	last := all[len(all)-1]
	for tick := last.now - last.age - glanceLasts; tick <= last.now; tick++ {
		if lived[tick] || blind[tick] && last.verdict != haven.VerdictFailed && last.verdict != haven.VerdictDead {
			return false
		}
	}
	return sees
}

// P1, P2, P5: no proof comes before the twin's. P7: none comes later.
func TestSilenceTwin(t *testing.T) {
	at := func(tick int) time.Time { return time.Unix(0, 0).Add(time.Duration(tick) * glanceTick) }
	seen := map[string]bool{}
	check := func(t *rapid.T) {
		s := newSilence(at(glanceBegin), recovery.Fence{Host: "a", Boot: "a1"}, glanceLasts*glanceTick)
		var all []glance
		for now := glanceBegin; len(all) < 60; {
			g := drawGlance(t, now)
			all, now = append(all, g), g.now
			j := &detect.Result{At: at(now - g.age), Boots: map[haven.HostID]haven.BootID{"a": "a2"}, Output: detector.Output{
				Trusted: g.trusted, Hosts: []detector.Judgement{{Verdict: g.verdict, Distrust: g.accused, Evidence: g.evidence}},
			}}
			if g.judged {
				j.Hosts = map[haven.HostID]int{"a": 0}
			}
			if g.ownBoot {
				j.Boots["a"] = "a1"
			}
			err := s.observe(at(now), j, at(g.lived), map[bool]string{true: "it lies"}[g.doubted])
			lies := g.doubted || g.judged && g.accused
			if want := !lies && dumbSilent(all); (err == nil) != want || errors.Is(err, errDistrusted) != lies {
				t.Fatalf("look %d: %v; the twin says proof %t, distrusted %t", len(all), err, want, lies)
			}
			if lies {
				return
			}
			seen["a proof by the verdict"] = seen["a proof by the verdict"] || err == nil && g.verdict.Actionable()
			seen["a proof by silence"] = seen["a proof by silence"] || err == nil && !g.verdict.Actionable()
			seen["life"] = seen["life"] || errors.Is(err, errShowsLife)
		}
	}
	// The 20 cases of one short check miss a wrong clock more often than not.
	property.CheckRounds(t, 10, check, func(lacks property.Lacks) {
		for what, was := range seen {
			if !was {
				lacks("there never was %s: the test shows nothing", what)
			}
		}
	})
}

// P2: the BMC's off was wrong, the host hangs after it, and only the fence reads the BMC.
func TestOffIsReadAgainAfterLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bmc := sceneBMC()
		bmc.Driver = &offUntil{supply{guid: sceneGUID, off: true}, time.Now().Add(3 * time.Second)}
		d, _ := sceneWith(t, []power.Device{bmc}).fence(func(s *fenceScene, at time.Duration) {
			if at <= time.Second {
				s.a.power.Readings.RecordAlive("a", s.a.power.DeviceKeys("a"), "a1", time.Now())
			}
			s.judge(true, detector.Judgement{Verdict: haven.VerdictSuspect})
		})
		if d.Proof != nil || !strings.Contains(d.Err.Error(), "has since reported on") {
			t.Errorf("proof %v, %v", d.Proof, d.Err)
		}
	})
}

// offUntil is a supply that reports on after a time.
type offUntil struct {
	supply
	end time.Time
}

func (b *offUntil) Power(ctx context.Context) (fencing.Reading, error) {
	r, err := b.supply.Power(ctx)
	if time.Now().After(b.end) {
		r.State = haven.PowerOn
	}
	return r, err
}
