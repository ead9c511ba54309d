package power_test

import (
	"context"
	"fmt"
	"log/slog"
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
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/testkit/property"
)

// tooBusy stands for an answer without a power state.
const tooBusy haven.PowerState = "busy"

// scriptedDevice is a device that gives its answers in turn and then repeats the last one.
// Unknown stands for no answer. Its off command needs no permit.
type scriptedDevice struct {
	mu          sync.Mutex
	answers     []haven.PowerState
	offDuration time.Duration
	offErr      error
	commands    []haven.FenceAction
}

func (d *scriptedDevice) Power(context.Context) (fencing.Reading, error) {
	start := time.Now()
	time.Sleep(50 * time.Millisecond)
	d.mu.Lock()
	defer d.mu.Unlock()
	r := fencing.Reading{State: d.answers[0], GUID: testGUID, Start: start, Finish: time.Now()}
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

func (d *scriptedDevice) Set(ctx context.Context, action haven.FenceAction, _ fencing.Permit) error {
	d.mu.Lock()
	d.commands = append(d.commands, action)
	d.mu.Unlock()
	select {
	case <-time.After(d.offDuration):
		return d.offErr
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *scriptedDevice) Identity(context.Context) (fencing.GUID, error) { return "", nil }

func deviceAnswering(name string, answers ...haven.PowerState) power.Device {
	return power.Device{Name: name, Key: name, Address: name, Driver: &scriptedDevice{answers: answers}, Chassis: strings.HasPrefix(name, "bmc"), Storage: name == "scsi"}
}

// fakeSupply is a power device that is on until it receives a command.
type fakeSupply struct {
	guid fencing.GUID
	off  bool
	sent int
}

func (b *fakeSupply) Power(context.Context) (fencing.Reading, error) {
	state := haven.PowerOn
	if b.off {
		state = haven.PowerOff
	}
	return fencing.Reading{State: state, GUID: b.guid, Start: time.Now(), Finish: time.Now()}, nil
}

func (b *fakeSupply) Set(ctx context.Context, _ haven.FenceAction, permit fencing.Permit) error {
	if err := permit.Check(ctx); err != nil {
		return err
	}
	b.sent++
	b.off = true
	return nil
}

func (b *fakeSupply) Identity(context.Context) (fencing.GUID, error) { return b.guid, nil }

const testGUID = "a123456789abcdefa123456789abcd01"

// P1, P2: the detector gets a trusted "off" from an outlet only if both outlets were between two "off" readings at
// one moment, and the BMC was asked afterwards and did not report "on". That must hold wherever in its session
// each reading was taken. The reference model checks every tick.
func TestTrustedOffMatchesReferenceModel(t *testing.T) {
	type reading struct {
		state    haven.PowerState
		from, to int
	}
	at := func(tick int) time.Time { return time.Unix(1000, 0).Add(time.Duration(tick) * 100 * time.Millisecond) }
	const on, off, noAnswer = haven.PowerOn, haven.PowerOff, haven.PowerUnknown
	states := map[string][]haven.PowerState{"a": {off, off, off, on}, "b": {off, off, off, on}, "bmc": {noAnswer, noAnswer, off, on}}
	trusted := 0
	check := func(t *rapid.T) {
		p := power.NewReadings(map[haven.HostID][][]power.Device{"h": {{deviceAnswering("a"), deviceAnswering("b")}, {deviceAnswering("bmc")}}})
		all := map[string][]reading{}
		for _, key := range []string{"a", "b", "bmc"} {
			p.Trust[key].Record(testGUID)
			end := 0
			for range rapid.IntRange(1, 4).Draw(t, "readings") {
				from := end + rapid.IntRange(1, 6).Draw(t, "pause")
				end = from + rapid.IntRange(1, 4).Draw(t, "length")
				s := reading{rapid.SampledFrom(states[key]).Draw(t, "state"), from, end}
				all[key] = append(all[key], s)
				if r := (fencing.Reading{State: s.state, GUID: testGUID, Start: at(from), Finish: at(end)}); s.state == noAnswer {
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
		last, failures := noAnswer, 0
		for _, s := range all["bmc"] {
			if s.from >= since && s.state == noAnswer {
				failures++
			} else if s.from >= since {
				last = s.state
			}
		}
		want := together && (last == off || last == noAnswer && failures >= 2)
		got := slices.ContainsFunc(p.AppendReadings(nil, "h", "m", at(0), ledger.PowerTrust{}, func(time.Time) time.Duration { return 0 }),
			func(r detector.PowerReading) bool { return r.Device != "bmc" && r.State == off && r.Trusted })
		if got != want {
			t.Fatalf("an outlet's off counts: %v; the model says %v of %v", got, want, all)
		}
		if got {
			trusted++
		}
	}
	property.CheckRounds(t, 20, check, func(lacks property.Lacks) {
		if trusted == 0 {
			lacks("no off ever counted: the test shows nothing")
		}
	})
}

// sbd powers a host off that stays plugged in.
func TestOutletDoesNotContradictACompletedOff(t *testing.T) {
	sbd := deviceAnswering("sbd")
	sbd.Completion = time.Minute
	p := power.NewReadings(map[haven.HostID][][]power.Device{"h": {{deviceAnswering("outlet")}, {sbd}, {deviceAnswering("bmc")}}})
	if others := p.CrossCheckDevices("h", []power.Device{sbd}); len(others) != 1 || others[0].Name != "bmc" {
		t.Errorf("it may be contradicted by %v", others)
	}
}

// P6: the detector's proof by outlets does not wait for each timeout of a BMC without power.
func TestSlowDeviceDoesNotPaceOthers(t *testing.T) {
	p := power.NewReadings(nil)
	if !p.BeginReading("h", "bmc") || !p.BeginReading("h", "outlet") || p.BeginReading("h", "outlet") {
		t.Fatal("want one reading at a time for each device")
	}
	if p.EndReading("h", "outlet"); !p.BeginReading("h", "outlet") || p.BeginReading("h", "bmc") {
		t.Error("the outlet waits for the BMC")
	}
}

// P1, P2: an "on" reading cancels an "off" of the same level and host if it was requested after that "off",
// whatever the device reports later. P7: nothing else cancels it. The reference model keeps the last "on" of each
// device.
func TestOnCancelsOffAsInReferenceModel(t *testing.T) {
	at := func(tick int) time.Time { return time.Unix(int64(tick), 0) }
	device := func(key string) power.Device {
		return power.Device{Name: "the " + key, Key: key, Driver: &fakeSupply{}}
	}
	fences := map[haven.HostID][][]power.Device{"a": {{device("left"), device("right")}, {device("bmc")}}, "b": {{device("other")}}}
	hostOf := map[string]haven.HostID{"left": "a", "right": "a", "bmc": "a", "other": "b"}
	rapid.Check(t, func(t *rapid.T) {
		p, lastOn := power.NewReadings(fences), map[string]int{}
		for range rapid.IntRange(1, power.MaxReadings).Draw(t, "readings") {
			key := rapid.SampledFrom([]string{"left", "right", "bmc", "other"}).Draw(t, "device")
			state := rapid.SampledFrom([]haven.PowerState{haven.PowerOn, haven.PowerOff, haven.PowerUnknown}).Draw(t, "state")
			asked := rapid.IntRange(1, 9).Draw(t, "asked") // Answers overtake each other.
			p.Add(hostOf[key], key, fencing.Reading{State: state, Start: at(asked), Finish: at(10)})
			if state == haven.PowerOn {
				lastOn["the "+key] = max(lastOn["the "+key], asked)
			}
			for off := 1; off <= 10; off++ {
				for n, latest := range []int{max(lastOn["the left"], lastOn["the right"]), lastOn["the bmc"]} {
					if name, on := p.OnSince("a", fences["a"][n], at(off)); on != (latest >= off) || on && lastOn[name] < off {
						t.Fatalf("level %d, off at %d: %q cancels it: %t; the model has %v", n, off, name, on, lastOn)
					}
				}
			}
		}
	})
}

// P2: the state of a storage fence device is not a power reading. Its "off" for a live host causes no distrust.
func TestStorageFenceStateIsNotAPowerReading(t *testing.T) {
	b, bmc := &fakeSupply{}, &fakeSupply{}
	fences := map[haven.HostID][][]power.Device{"a": {{{Name: "scsi", Key: "ks", Address: "ks", Driver: b, Storage: true}, {Name: "bmc", Key: "kb", Address: "kb", Driver: bmc}}}}
	p := power.NewReadings(fences)
	at := time.Now().Add(-time.Minute)
	p.RecordAlive("a", []string{"ks", "kb"}, "a1", at)
	for _, key := range []string{"ks", "kb"} {
		p.Add("a", key, fencing.Reading{State: haven.PowerOn, Start: at, Finish: at})
	}
	for i := range 3 {
		now := at.Add(time.Duration(10+i) * time.Second)
		p.Add("a", "ks", fencing.Reading{State: haven.PowerOff, Start: now, Finish: now})
		p.RecordAlive("a", []string{"ks", "kb"}, "a1", now.Add(time.Duration(5*i)*time.Second))
	}
	if _, why := p.TrustFindings([]string{"ks", "kb"}); why != "" {
		t.Errorf("the device is distrusted: %s", why)
	}
	for _, r := range p.AppendReadings(nil, "a", "m", at.Add(-time.Hour), ledger.PowerTrust{}, func(at time.Time) time.Duration { return 0 }) {
		if r.Device == "ks" {
			t.Errorf("the detector gets a reading of the storage device: %+v", r)
		}
	}
	if ok, why := p.Trusted("ks", fencing.Reading{Start: time.Now()}, ""); !ok {
		t.Errorf("it is not trusted: %s", why)
	}
	if off := (power.Reading{State: haven.PowerOff, Device: "kb", Session: 1}); !p.MaybeOffTogether(nil, off) {
		t.Error("an off reading of the BMC waits for a reading of the storage device")
	}
}

// slowSupply is slow to return a reading.
type slowSupply struct {
	*fakeSupply
	takes time.Duration
}

func (d slowSupply) Power(ctx context.Context) (fencing.Reading, error) {
	t := time.NewTimer(d.takes)
	defer t.Stop()
	select {
	case <-t.C:
		return d.fakeSupply.Power(ctx)
	case <-ctx.Done():
		return fencing.Reading{State: haven.PowerUnknown}, fmt.Errorf("%w: no answer", fencing.ErrUnreachable)
	}
}

// A device is not reported as failed if an operator's request timed out before the device's own timeout, or if a
// fence attempt took priority.
func TestInterruptedReadIsNotADeviceFailure(t *testing.T) {
	for _, tt := range []struct {
		name  string
		takes time.Duration
		fence bool
	}{
		{name: "it is slow, and within its time", takes: 12 * time.Second},
		{name: "a fence comes first", takes: 4 * time.Second, fence: true},
		{name: "it answers", takes: time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dev := power.Device{Name: "bmc", Key: "ka", Address: "ka", Driver: slowSupply{&fakeSupply{}, tt.takes}, Session: 25 * time.Second}
				n, log, store := &sentEvents{}, slog.New(slog.DiscardHandler), ledger.NewStore()
				cfg := &config.Config{Hosts: map[haven.HostID]config.Host{"a": {ID: "a"}}}
				node := consensus.New(consensus.Deps{Config: config.NewLive(cfg), Log: log, Ledger: store})
				node.Leadership.Store(&consensus.Leadership{})
				fences := map[haven.HostID][][]power.Device{"a": {{dev}}}
				devices := power.New(power.Deps{
					Config: config.NewLive(cfg), Fences: fences, Host: "kvm-01", Log: log, Ledger: store, Tasks: new(sync.WaitGroup), Throttle: obs.NewThrottle(),
					Consensus: node, Notices: notices.New(notices.Deps{Log: log, Notifier: n, Consensus: node}),
				})
				devices.Levels("a")[0][0] = dev // There is no delegate here.
				if tt.fence {
					go func() {
						time.Sleep(time.Second)
						_, _ = devices.Readings.Gate.Fence(dev.Key, dev.Driver).Power(t.Context())
					}()
				}
				w := devices.ReadDevices(t.Context(), "a")[0]
				synctest.Wait()
				if len(n.events) > 0 {
					t.Errorf("notices: %+v", n.events)
				}
				if (w.Failed == "") != (tt.takes == time.Second) {
					t.Errorf("the operator gets %+v", w)
				}
				time.Sleep(time.Minute) // The fence's reading ends.
			})
		})
	}
}

// sentEvents is a notifier that keeps what it is given.
type sentEvents struct {
	notices.Notifier
	events []notify.Event
}

func (n *sentEvents) Notify(e notify.Event) { n.events = append(n.events, e) }
