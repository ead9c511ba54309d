package agent

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/power"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// tooBusy stands for an answer without a power state.
const tooBusy haven.PowerState = "busy"

// scripted is a device that gives its answers in turn and then repeats the last one.
// Unknown stands for no answer. Its off command needs no permit.
type scripted struct {
	mu       sync.Mutex
	answers  []haven.PowerState
	offTakes time.Duration
	offErr   error
	commands []haven.FenceAction
}

func (d *scripted) Power(context.Context) (fencing.Reading, error) {
	start := time.Now()
	time.Sleep(50 * time.Millisecond)
	d.mu.Lock()
	defer d.mu.Unlock()
	r := fencing.Reading{State: d.answers[0], GUID: sceneGUID, Start: start, Finish: time.Now()}
	if len(d.answers) > 1 {
		d.answers = d.answers[1:]
	}
	switch r.State {
	case haven.PowerUnknown:
		return r, fencing.ErrUnreachable
	case tooBusy:
		return r, fencing.ErrBusy
	default:
	}
	return r, nil
}

func (d *scripted) Set(ctx context.Context, action haven.FenceAction, _ fencing.Permit) error {
	d.mu.Lock()
	d.commands = append(d.commands, action)
	d.mu.Unlock()
	select {
	case <-time.After(d.offTakes):
		return d.offErr
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *scripted) Identity(context.Context) (fencing.GUID, error) { return "", nil }

func answering(name string, answers ...haven.PowerState) power.Device {
	return power.Device{Name: name, Key: name, Address: name, Driver: &scripted{answers: answers}, Chassis: strings.HasPrefix(name, "bmc"), Storage: name == "scsi"}
}

func sceneWith(t *testing.T, levels ...[]power.Device) *fenceScene {
	s := newFenceScene(t)
	s.a.power.Levels["a"] = levels
	s.a.power.Readings = power.NewReadings(s.a.power.Levels)
	for _, d := range slices.Concat(levels...) {
		s.a.power.Readings.Trust[d.Key].Record(sceneGUID)
	}
	return s
}

func (s *fenceScene) fenceFailed() (recovery.Done, time.Duration) {
	return s.fence(func(s *fenceScene, _ time.Duration) { s.judge(true, detector.Judgement{Verdict: haven.VerdictFailed}) })
}

// P1, P2: which devices of other levels void a proof, and what follows.
func TestContraryEvidence(t *testing.T) {
	const on, off, gone = haven.PowerOn, haven.PowerOff, haven.PowerUnknown
	type level = []power.Device
	outlets := func() level { return level{answering("a", off), answering("b", off)} }
	for _, tt := range []struct {
		name   string
		levels []level
		want   haven.ProofKind // empty for none
		by     string          // the end of the detail begins with it
	}{
		{"the BMC loses its power with the outlets", []level{outlets(), {answering("bmc", gone)}}, haven.ProofPowerOff, "level 1"},
		{"the BMC has power of its own and agrees", []level{outlets(), {answering("bmc", off)}}, haven.ProofPowerOff, "level 1"},
		{"miscabled: the BMC's level is tried", []level{outlets(), {answering("bmc", on, off)}}, haven.ProofPowerOff, "level 2"},
		{"miscabled, and one answer is lost", []level{outlets(), {answering("bmc", gone, on, off)}}, haven.ProofPowerOff, "level 2"},
		{"miscabled, and the BMC is busy for a moment", []level{outlets(), {answering("bmc", tooBusy, tooBusy, tooBusy, on, off)}}, haven.ProofPowerOff, "level 2"},
		{"the BMC has power of its own and stays busy", []level{outlets(), {answering("bmc", tooBusy)}}, haven.ProofPowerOff, "level 1"},
		{"miscabled, and the BMC then fails", []level{outlets(), {answering("bmc", on, gone)}}, "", "level 2"},
		{"miscabled, and the BMC is a program", []level{outlets(), {answering("script", on, gone)}}, "", "level 2"},
		{"the BMC of an earlier level is back", []level{{answering("bmc", slices.Concat(slices.Repeat([]haven.PowerState{gone}, 19), []haven.PowerState{on})...)}, outlets()}, "", "level 2"},
		{"an outlet is on while the BMC is off", []level{{answering("bmc", off)}, {answering("a", on)}}, haven.ProofPowerOff, "level 1"},
		{"a second BMC interface says on", []level{{answering("bmc", off)}, {answering("bmc-2", on, gone)}}, "", "level 2"},
		{"a storage key is still registered", []level{outlets(), {answering("scsi", on)}}, haven.ProofPowerOff, "level 1"},
		{"a host that is cut off its storage is on", []level{{answering("scsi", off)}, {answering("bmc", on)}}, haven.ProofDevice, "level 1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := sceneWith(t, tt.levels...)
				d, _ := s.fenceFailed()
				var got haven.ProofKind
				if d.Proof != nil {
					got = d.Proof.Kind
				}
				if last := d.Detail[strings.LastIndex(d.Detail, "level "):]; got != tt.want || !strings.HasPrefix(last, tt.by) {
					t.Fatalf("proof %q: %s", got, d.Detail)
				}
				if tt.want != "" {
					return
				}
				if !strings.Contains(d.Detail, "check the cabling") {
					t.Errorf("no advice: %s", d.Detail)
				}
				if again, _ := s.fenceFailed(); again.Proof != nil {
					t.Errorf("the next attempt forgets the on: %s", again.Detail)
				}
			})
		})
	}
}

// P2: a device whose off must complete proves nothing earlier, whatever its status is.
func TestOnlyACompletedOffProves(t *testing.T) {
	const msgwait = time.Minute
	for _, tt := range []struct {
		name   string
		limit  time.Duration
		err    error
		proved bool
	}{{"completed", 2 * msgwait, nil, true}, {"out of time", msgwait / 2, nil, false}, {"failed", 2 * msgwait, errors.New("exit status 1"), false}} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sbd := &scripted{answers: []haven.PowerState{haven.PowerOff}, offTakes: msgwait, offErr: tt.err}
				s := sceneWith(t, []power.Device{{Name: "sbd", Key: "sbd", Driver: sbd, Completion: tt.limit}})
				begun := time.Now()
				for range 2 {
					r, _ := sbd.Power(t.Context())
					s.a.power.Readings.Add("a", "sbd", r)
				}
				d, took := s.fenceFailed()
				if (d.Proof != nil) != tt.proved || tt.proved && took < msgwait || len(sbd.commands) != 1 {
					t.Errorf("proof %v after %s and %v: %v", d.Proof, took, sbd.commands, d.Err)
				}
				if got := s.a.power.Readings.AppendReadings(nil, "a", "m", begun, ledger.PowerTrust{}, func(time.Time) time.Duration { return 0 }); len(got) > 0 {
					t.Errorf("the detector is given %+v", got)
				}
			})
		})
	}
}

// P1, P2: the detector gets a trusted off of an outlet only if, whenever in their sessions the
// readings were true, both outlets were between two offs at one moment, and the BMC was asked
// afterwards and did not say on. The twin walks through the ticks.
func TestDetectorOffTwin(t *testing.T) {
	type said struct {
		state    haven.PowerState
		from, to int
	}
	at := func(tick int) time.Time { return time.Unix(1000, 0).Add(time.Duration(tick) * 100 * time.Millisecond) }
	const on, off, gone = haven.PowerOn, haven.PowerOff, haven.PowerUnknown
	states := map[string][]haven.PowerState{"a": {off, off, off, on}, "b": {off, off, off, on}, "bmc": {gone, gone, off, on}}
	trusted := 0
	check := func(t *rapid.T) {
		p := power.NewReadings(map[haven.HostID][][]power.Device{"h": {{answering("a"), answering("b")}, {answering("bmc")}}})
		all := map[string][]said{}
		for _, key := range []string{"a", "b", "bmc"} {
			p.Trust[key].Record(sceneGUID)
			end := 0
			for range rapid.IntRange(1, 4).Draw(t, "readings") {
				from := end + rapid.IntRange(1, 6).Draw(t, "pause")
				end = from + rapid.IntRange(1, 4).Draw(t, "length")
				s := said{rapid.SampledFrom(states[key]).Draw(t, "state"), from, end}
				all[key] = append(all[key], s)
				if r := (fencing.Reading{State: s.state, GUID: sceneGUID, Start: at(from), Finish: at(end)}); s.state == gone {
					p.NoteEvent("h", key, r)
				} else {
					p.Add("h", key, r)
				}
			}
		}
		between := func(key string, tick int) bool {
			for i, s := range all[key][1:] {
				if before := all[key][i]; before.state == off && s.state == off && before.to <= tick && tick <= s.from {
					return true
				}
			}
			return false
		}
		together, since := false, 0
		for tick := range 50 {
			together = together || between("a", tick) && between("b", tick)
		}
		for _, key := range []string{"a", "b"} {
			first := 1000
			for _, s := range slices.Backward(all[key]) {
				if s.state != off {
					break
				}
				first = s.to
			}
			since = max(since, first)
		}
		last, failures := gone, 0
		for _, s := range all["bmc"] {
			if s.from >= since && s.state == gone {
				failures++
			} else if s.from >= since {
				last = s.state
			}
		}
		want := together && (last == off || last == gone && failures >= 2)
		got := slices.ContainsFunc(p.AppendReadings(nil, "h", "m", at(0), ledger.PowerTrust{}, func(time.Time) time.Duration { return 0 }),
			func(r detector.PowerReading) bool { return r.Device != "bmc" && r.State == off && r.Trusted })
		if got != want {
			t.Fatalf("an outlet's off counts: %v; the twin says %v of %v", got, want, all)
		}
		if got {
			trusted++
		}
	}
	for range 20 {
		rapid.Check(t, check)
	}
	if trusted == 0 {
		t.Error("no off ever counted: the test shows nothing")
	}
}

// sbd powers a host off that stays plugged in.
func TestOutletDoesNotContradictACompletedOff(t *testing.T) {
	sbd := answering("sbd")
	sbd.Completion = time.Minute
	p := power.NewReadings(map[haven.HostID][][]power.Device{"h": {{answering("outlet")}, {sbd}, {answering("bmc")}}})
	if others := p.Others("h", []power.Device{sbd}); len(others) != 1 || others[0].Name != "bmc" {
		t.Errorf("it may be contradicted by %v", others)
	}
}

// P6: the detector's proof by outlets does not wait for each timeout of a BMC without power.
func TestSlowDeviceDoesNotPaceOthers(t *testing.T) {
	p := power.NewReadings(nil)
	if !p.Begin("h", "bmc") || !p.Begin("h", "outlet") || p.Begin("h", "outlet") {
		t.Fatal("want one reading at a time for each device")
	}
	if p.End("h", "outlet"); !p.Begin("h", "outlet") || p.Begin("h", "bmc") {
		t.Error("the outlet waits for the BMC")
	}
}
