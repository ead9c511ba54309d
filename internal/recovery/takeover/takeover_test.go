package takeover

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

func settings() *config.Config {
	cfg := config.Default(config.ProfileNormal)
	cfg.Platform.Type, cfg.Hosts["a"] = haven.ManagerNova, config.Host{ID: "a", Role: haven.RoleHypervisor}
	return cfg
}

func TestPlanSelectsGuestsBySettingsAndDisks(t *testing.T) {
	for name, tc := range map[string]struct {
		guest         vmrestart.Guest
		guests, disks string
		proof         haven.ProofKind
		want          ledger.GuestResult
	}{
		"plain":                         {},
		"a misspelt priority":           {guest: vmrestart.Guest{Priority: "of"}},
		"priority off":                  {guest: vmrestart.Guest{Priority: " Off"}, want: ledger.GuestExcluded},
		"HA disabled":                   {guest: vmrestart.Guest{HA: new(false)}, want: ledger.GuestExcluded},
		"HA not enabled":                {guests: config.GuestsHAEnabled, want: ledger.GuestExcluded},
		"HA enabled":                    {guest: vmrestart.Guest{HA: new(true)}, guests: config.GuestsHAEnabled},
		"a router without HA":           {guest: vmrestart.Guest{System: true}, guests: config.GuestsHAEnabled},
		"an image disk":                 {guest: vmrestart.Guest{ImageDisk: true}, want: ledger.GuestNotMoved},
		"a stopped one":                 {guest: vmrestart.Guest{ImageDisk: true, Stopped: true}, want: ledger.GuestExcluded},
		"a shared one":                  {guest: vmrestart.Guest{ImageDisk: true}, disks: config.ImageDisksShared, proof: haven.ProofDevice},
		"a local one":                   {guest: vmrestart.Guest{ImageDisk: true}, disks: config.ImageDisksRebuild},
		"a local one on a running host": {guest: vmrestart.Guest{ImageDisk: true}, disks: config.ImageDisksRebuild, proof: haven.ProofDevice, want: ledger.GuestNotMoved},
	} {
		cfg := settings().Platform
		cfg.Guests, cfg.ImageDisks = cmp.Or(tc.guests, cfg.Guests), cmp.Or(tc.disks, cfg.ImageDisks)
		if got := Plan(&cfg, tc.guest, tc.proof); got.Result != tc.want {
			t.Errorf("%s: %q (%s), want %q", name, got.Result, got.Detail, tc.want)
		}
	}
}

// fixture runs a machine for the dead host a, by default with one guest, against scripted answers.
type fixture struct {
	t        *testing.T
	s        *ledger.State
	m        *Machine
	in       Input
	host     vmrestart.PlatformHost
	progress func(sent []vmrestart.Step) vmrestart.Progress
	sent     []vmrestart.Step

	guests  []vmrestart.Guest
	fixed   map[string]vmrestart.Progress // by guest, instead of progress
	fail    func(vmrestart.Call) error
	called  []string // the guests of sent
	notices []recovery.Notice
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	b := &fixture{t: t, s: ledger.New(""), m: New(), host: vmrestart.PlatformHost{Down: true}, in: Input{
		Now: time.Unix(1e9, 0), Term: haven.Term{Generation: 1, Term: 1}, Config: settings(), Hosts: map[haven.HostID]recovery.HostView{"a": {Boot: "1"}},
	}}
	b.guests, b.fail = []vmrestart.Guest{{ID: "g", VM: "g"}}, func(vmrestart.Call) error { return nil }
	for _, c := range []ledger.Command{
		ledger.Found{Cluster: "c", Generation: 1},
		ledger.RegisterHost{Host: "a", Boot: "1", State: "s", Level: ledger.Newest},
		ledger.RaiseLevel{Level: ledger.MinLevel},
		ledger.OpenIncident{ID: "i", Host: "a", Boot: "1"},
		ledger.ProveDead{ID: "i", Proof: haven.Proof{Kind: haven.ProofPowerOff, Host: "a", Boot: "1", By: "b"}},
	} {
		b.commit(c)
	}
	return b
}

func (b *fixture) commit(c ledger.Command) {
	if err := b.s.Apply(c, ledger.Position{Term: 1}); err != nil {
		b.t.Fatal(err)
	}
}

func (b *fixture) run(d time.Duration) {
	for end := b.in.Now.Add(d); b.in.Now.Before(end); b.in.Now = b.in.Now.Add(time.Second) {
		out := b.m.Step(b.s, b.in)
		b.in.Results, b.notices = nil, append(b.notices, out.Notices...)
		for _, c := range out.Commands {
			b.commit(c)
		}
		for _, s := range out.Sends {
			b.commit(s.Record)
			b.sent, b.in.Results = append(b.sent, s.Call.Step), append(b.in.Results, Result{Key: s.Key, Err: b.fail(s.Call)})
			b.called = append(b.called, s.Call.Guest.ID)
		}
		for _, r := range out.Reads {
			p, fixed := b.fixed[r.Guest]
			if !fixed {
				p = b.progress(b.sent)
			}
			b.in.Results = append(b.in.Results, Result{Key: r.Key, State: b.host, Guests: b.guests, Progress: p})
		}
	}
}

func (b *fixture) want(result ledger.GuestResult, calls int) {
	b.t.Helper()
	g := b.s.Hosts["a"].Takeover().Guest("g")
	if over := b.s.Incidents["i"].TakeoverOutcome != ""; g.Result != result || len(b.sent) != calls || over != (result != ledger.GuestPending) {
		b.t.Errorf("result %q (%s) after %v, over: %t; want %q after %d calls", g.Result, g.Detail, b.sent, over, result, calls)
	}
}

func stranded([]vmrestart.Step) vmrestart.Progress {
	return vmrestart.Progress{Phase: vmrestart.PhaseStranded, Next: "evacuate", Host: "a"}
}

func TestAcceptedCallIsNeverRepeated(t *testing.T) {
	b := newFixture(t)
	b.progress = stranded
	b.run(stuckAfter + time.Minute)
	b.want(ledger.GuestPending, 1)
	if hold := b.s.Incidents["i"].Hold; hold.Reason != haven.HoldPlatform {
		t.Errorf("hold %+v", hold)
	}
	b.run(abandonAfter)
	b.want(ledger.GuestAbandoned, 1)
}

func TestRecoveryStepsAreSentInOrder(t *testing.T) {
	b, steps := newFixture(t), []vmrestart.Step{"reset-state", "evacuate", "stop"}
	b.progress = func(sent []vmrestart.Step) vmrestart.Progress {
		if len(sent) == len(steps) {
			return vmrestart.Progress{Phase: vmrestart.PhaseDone, Host: "b", Stopped: true}
		}
		return vmrestart.Progress{Phase: vmrestart.PhaseStranded, Next: steps[len(sent)]}
	}
	b.run(time.Minute)
	if b.want(ledger.GuestRecovered, 3); !slices.Equal(b.sent, steps) {
		t.Errorf("sent %v", b.sent)
	}
}

func TestRepeatingStepsEndInFailure(t *testing.T) {
	b := newFixture(t)
	b.progress = func(sent []vmrestart.Step) vmrestart.Progress {
		return vmrestart.Progress{Phase: vmrestart.PhaseStranded, Next: vmrestart.Step(fmt.Sprint(len(sent) % 2))}
	}
	b.run(time.Hour)
	b.want(ledger.GuestFailed, maxAccepted)
}

func TestGuestIsAbandonedIfTheManagerIsUnconfigured(t *testing.T) {
	b := newFixture(t)
	b.progress = stranded
	b.run(time.Minute)
	b.in.Config.Platform.Type = ""
	b.run(time.Minute)
	b.want(ledger.GuestAbandoned, 1)
}

func TestMarkOfAnotherIsNotClaimed(t *testing.T) {
	b := newFixture(t)
	b.progress, b.host = stranded, vmrestart.PlatformHost{Marked: true, DownStep: "force-down"}
	b.run(5 * time.Second)
	if b.want(ledger.GuestPending, 1); b.s.Hosts["a"].Platform.MarkedDownAs != "" {
		t.Error("Haven would clear the mark")
	}
}
