package fence

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/notices"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/recovery"
)

// testMaster is a Fencer with the real parts below it, none of which is running.
type testMaster struct {
	fence     *Fencer
	consensus *consensus.Node
	detect    *detect.Parts
	ev        *evidence.Store
	ledger    *ledger.Store
	power     *power.Devices
	tasks     sync.WaitGroup
}

func newTestMaster(cfg *config.Config, fences map[haven.HostID][][]power.Device) *testMaster {
	m := &testMaster{ev: evidence.NewStore(), ledger: ledger.NewStore()}
	log, hosts, peers := slog.New(slog.DiscardHandler), members.New(members.Deps{Config: config.NewLive(cfg)}), peer.New("", nil)
	m.consensus = consensus.New(consensus.Deps{Config: config.NewLive(cfg), Log: log, Ledger: m.ledger})
	sender := notices.New(notices.Deps{Log: log, Consensus: m.consensus})
	m.detect = detect.New(detect.Deps{Config: config.NewLive(cfg), Log: log})
	m.power = power.New(power.Deps{
		Config: config.NewLive(cfg), Fences: fences, Log: log, Evidence: m.ev, Ledger: m.ledger, Peers: peers, Tasks: &m.tasks,
		Throttle: obs.NewThrottle(), Consensus: m.consensus, Hosts: hosts, Notices: sender,
		Reliable: m.detect.Loop.Reliable, Suspects: m.detect.Loop.Suspects, Wake: m.detect.Loop.Wake,
	})
	for host, levels := range fences { // There is no delegate here.
		for l, level := range levels {
			copy(m.power.Levels(host)[l], level)
		}
	}
	m.fence = New(Deps{
		Config: config.NewLive(cfg), Log: log, Evidence: m.ev, Ledger: m.ledger, Peers: peers, Tasks: &m.tasks,
		Consensus: m.consensus, Detector: m.detect.Loop, Hosts: hosts, Notices: sender, Power: m.power,
		SelfFence: selffence.New(selffence.Deps{Config: config.NewLive(cfg), Log: log}),
	})
	return m
}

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

// fenceFixture is a master that fences host a. Its devices are trusted.
type fenceFixture struct {
	t      *testing.T
	master *testMaster
	index  uint64
}

func (s *fenceFixture) apply(cmds ...ledger.Command) {
	data, err := ledger.Encode(cmds...)
	s.index++
	errs, ok := s.master.ledger.Apply(s.index, 1, data).([]error)
	if err := errors.Join(append(errs, err)...); err != nil || !ok {
		s.t.Errorf("apply: %v", err)
	}
}

// setResult stores a detector result for host a, as one iteration of the detector loop does.
func (s *fenceFixture) setResult(trusted bool, h detector.HostResult) {
	s.master.detect.Loop.Result.Store(&detect.Result{
		At: time.Now(), Hosts: map[haven.HostID]int{"a": 0}, Boots: map[haven.HostID]haven.BootID{"a": "a1"},
		Output: detector.Output{Trusted: trusted, Hosts: []detector.HostResult{h}},
	})
}

// fence runs one fence attempt. Meanwhile it calls tick in place of the detector loop.
func (s *fenceFixture) fence(tick func(*fenceFixture, time.Duration)) (d recovery.Done, took time.Duration) {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer s.master.tasks.Wait()
	defer cancel()
	begun := time.Now()
	tick(s, 0)
	s.master.tasks.Go(func() {
		for ticker := time.Tick(detect.SuspectInterval); ; {
			select {
			case <-ctx.Done():
				return
			case <-ticker:
				tick(s, time.Since(begun))
			}
		}
	})
	s.master.fence.Fence(ctx, &consensus.Leadership{}, recovery.Fence{Incident: "i", N: 1, Host: "a", Boot: "a1"}, &d)
	return d, time.Since(begun)
}

func bmcThatIsOff() power.Device {
	return power.Device{Name: "bmc", Key: "ka", Address: "ka", Driver: &fakeSupply{guid: testGUID, off: true}}
}

func newFenceFixture(t *testing.T) *fenceFixture {
	return fixtureWith(t, []power.Device{bmcThatIsOff()})
}

func fixtureWith(t *testing.T, levels ...[]power.Device) *fenceFixture {
	fences := map[haven.HostID][][]power.Device{"a": levels}
	s := &fenceFixture{t: t, master: newTestMaster(config.Default(config.ProfileNormal), fences)}
	for _, d := range slices.Concat(levels...) {
		s.master.power.Readings.Trust[d.Key].Record(testGUID)
	}
	s.apply(ledger.Found{Cluster: "c", Generation: 1, By: "m", At: time.Now()},
		ledger.RegisterHost{Host: "a", Boot: "a1", State: "s", Incarnation: 1},
		ledger.OpenIncident{ID: "i", Host: "a", Boot: "a1", Verdict: haven.VerdictFailed, Entry: ledger.Entry{At: time.Now(), By: "m"}})
	return s
}

func (s *fenceFixture) fenceFailed() (recovery.Done, time.Duration) {
	return s.fence(func(s *fenceFixture, _ time.Duration) {
		s.setResult(true, detector.HostResult{Verdict: haven.VerdictFailed})
	})
}
