package takeover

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
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
	"github.com/haven-ha/haven/vmrestart"
)

func (b *fixture) wantHold(reason, text string) {
	b.t.Helper()
	if hold := b.s.Incidents["i"].Hold; hold.Reason != reason || !strings.Contains(hold.Detail, text) {
		b.t.Errorf("hold %+v, want %s with %q", hold, reason, text)
	}
}

func (b *fixture) alarms(text string) (n int) {
	for _, notice := range b.notices {
		if notice.Alarm && strings.Contains(notice.Text, text) {
			n++
		}
	}
	return n
}

// reports registers a healthy host that runs these guests.
func (b *fixture) reports(id haven.HostID, boot haven.BootID, vms ...haven.VMID) {
	if h := b.s.Hosts[id]; h == nil || h.Boot != boot {
		register := ledger.RegisterHost{Host: id, Boot: boot, State: "s", Level: ledger.Newest}
		if h != nil {
			register.Incarnation = h.Incarnation + 1
		}
		b.commit(register)
	}
	inv := haven.Inventory{Boot: boot, Complete: true}
	for _, vm := range vms {
		inv.VMs = append(inv.VMs, haven.VMInfo{ID: vm, Name: "domain-" + string(vm), State: haven.VMRunning, Manager: b.in.Config.Platform.Type})
	}
	b.in.Config.Hosts[id] = config.Host{ID: id, Role: haven.RoleHypervisor}
	b.in.Hosts[id] = recovery.HostView{Boot: boot, Verdict: haven.VerdictHealthy, Connected: true, Observed: knowledge.Observations{ReportAt: b.in.Now}, RawInventory: inv}
}

func TestChangedSettingsStopAnEvacuation(t *testing.T) {
	for want, change := range map[ledger.GuestResult]func(*config.Platform){
		ledger.GuestNotMoved: func(p *config.Platform) { p.ImageDisks = config.ImageDisksLeave },
		ledger.GuestExcluded: func(p *config.Platform) { p.Guests = config.GuestsHAEnabled },
	} {
		b := newFixture(t)
		b.guests[0].ImageDisk, b.in.Config.Platform.ImageDisks = true, config.ImageDisksShared
		b.progress, b.fixed = stranded, map[string]vmrestart.Progress{"g": {Phase: vmrestart.PhaseWorking}}
		b.run(5 * time.Second)
		b.want(ledger.GuestPending, 0)
		change(&b.in.Config.Platform)
		b.fixed = nil
		b.run(10 * time.Second)
		b.want(want, 0)
	}
}

func TestWaitingGuestsYieldTheirSlots(t *testing.T) {
	b := newFixture(t)
	b.progress, b.fixed, b.in.Config.Platform.Parallel = stranded, map[string]vmrestart.Progress{}, 1
	for i := range 6 {
		id := fmt.Sprint("migrating", i)
		b.guests = append(b.guests, vmrestart.Guest{ID: id, Priority: "high"})
		b.fixed[id] = vmrestart.Progress{Phase: vmrestart.PhaseWorking, Detail: "set its state to error"}
	}
	b.run(30 * time.Second)
	b.want(ledger.GuestPending, 1)
	b.wantHold(haven.HoldPlatform, "set its state to error")
	b.fixed["g"], b.fixed["migrating5"] = vmrestart.Progress{Phase: vmrestart.PhaseDone}, stranded(nil)
	if b.run(time.Minute); !slices.Equal(b.called, []string{"g", "migrating5"}) {
		t.Errorf("calls for %v", b.called)
	}
	b.run(abandonAfter + 5*time.Minute)
	b.want(ledger.GuestRecovered, 2)
}

func notSent(vmrestart.Call) error { return fmt.Errorf("HTTP 503: %w", vmrestart.ErrNotSent) }

func TestUnsentCallsAreNoFailures(t *testing.T) {
	b := newFixture(t)
	b.progress, b.fail = stranded, notSent
	b.run(time.Hour)
	b.wantHold(haven.HoldPlatform, "HTTP 503")
	if g := b.s.Hosts["a"].Takeover().Guest("g"); g.Result != ledger.GuestPending || g.Failures != 0 {
		t.Errorf("the guest is %+v", g)
	}
}

func TestUnsentRestartsAreNotCounted(t *testing.T) {
	b := newFixture(t)
	b.progress, b.fail = stranded, notSent
	b.reports("a", "2", "g")
	b.run(5 * time.Second)
	b.in.Hosts["a"].RawInventory.VMs[0].State, b.in.Hosts["a"].RawInventory.VMs[0].Reason = haven.VMShutOff, "crashed"
	b.s.Hosts["a"].Platform, b.s.Hosts["a"].Fenced, b.notices = nil, nil, nil
	b.run(10 * time.Minute)
	if kept := len(b.s.Hosts["a"].Platform.Restarts); len(b.sent) < 2*maxRestarts || kept != 1 || b.alarms("crashed") != 1 {
		t.Errorf("%d calls, %d kept, notices %+v", len(b.sent), kept, b.notices)
	}
}

func TestCallsWithoutEffectAreBounded(t *testing.T) {
	b := newFixture(t)
	b.progress, b.in.Config.Platform.Parallel = stranded, 1
	b.guests = append(b.guests, vmrestart.Guest{ID: "other"})
	b.fail = func(vmrestart.Call) error { return errors.New("HTTP 500") }
	b.run(time.Hour)
	if b.want(ledger.GuestFailed, 2*maxLost); b.called[1] != "other" || b.alarms("g: failed: HTTP 500") != 1 {
		t.Errorf("calls for %v, notices %+v", b.called, b.notices)
	}
}

func TestGuestThatItsOwnerStoppedStaysStopped(t *testing.T) {
	for _, left := range []bool{false, true} {
		for _, stopped := range []bool{false, true} {
			b := newFixture(t)
			b.guests[0].ImageDisk = left
			b.progress = func([]vmrestart.Step) vmrestart.Progress {
				p := stranded(nil)
				p.OwnerStopped = stopped
				return p
			}
			b.run(10 * time.Second)
			b.reports("a", "2")
			b.s.Hosts["a"].Fenced = nil
			b.run(10 * time.Second)
			if stopped {
				b.want(ledger.GuestExcluded, 0)
			} else if len(b.sent) != 1 {
				t.Errorf("left %t: sent %v", left, b.sent)
			}
		}
	}
}

func TestUnknownIsNotAbsent(t *testing.T) {
	for name, view := range map[string]recovery.HostView{"no report": {Boot: "1"}, "no inventory": {Boot: "1", Connected: true}} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t)
			b.progress, b.guests[0].Moving = stranded, true
			b.reports("b", "1", "g")
			b.run(10 * time.Second)
			b.in.Hosts["b"] = view
			b.run(time.Minute)
			b.want(ledger.GuestPending, 0)
			b.wantHold(haven.HoldMaybeElsewhere, "present on host b")
			b.reports("b", "1")
			b.run(10 * time.Second)
			b.want(ledger.GuestPending, 1)
		})
	}
}

// P1, P5: a silent host's heartbeat rules a guest out only if it is known to be recent.
func TestEvacuationNeedsADefiniteAnswer(t *testing.T) {
	guest := []haven.VMID{"g"}
	for name, c := range map[string]struct {
		heartbeat knowledge.Heartbeat
		dated     bool
		hold      string
	}{
		"a recent heartbeat omits it":   {heartbeat: knowledge.Heartbeat{Complete: true}, dated: true},
		"a recent heartbeat lists it":   {heartbeat: knowledge.Heartbeat{Complete: true, VMs: guest}, dated: true, hold: "present on host b"},
		"an undated heartbeat lists it": {heartbeat: knowledge.Heartbeat{Complete: true, VMs: guest}, hold: "present on host b"},
		"an undated heartbeat omits it": {heartbeat: knowledge.Heartbeat{Complete: true}, hold: "b has not confirmed"},
		"an incomplete heartbeat":       {dated: true, hold: "b has not confirmed"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixture(t)
			b.progress, b.guests[0].Moving = stranded, true
			b.reports("b", "1", "g")
			b.run(10 * time.Second)
			b.m, b.in.Results, b.in.Hosts["b"] = New(), nil, recovery.HostView{Boot: "1"}
			b.in.Recovery.AbsenceAge = time.Minute
			b.run(reportWait - time.Second)
			b.want(ledger.GuestPending, 0)
			if c.heartbeat.Boot = "1"; c.dated {
				c.heartbeat.Listed.Earliest = b.in.Now
			}
			b.in.Hosts["b"] = recovery.HostView{Boot: "1", Observed: knowledge.Observations{Heartbeats: []knowledge.Heartbeat{c.heartbeat}}}
			b.run(15 * time.Second)
			if c.hold == "" {
				b.want(ledger.GuestPending, 1)
				return
			}
			b.want(ledger.GuestPending, 0)
			b.wantHold(haven.HoldMaybeElsewhere, c.hold)
		})
	}
}

func TestWrongPlatformNameHoldsTheTakeover(t *testing.T) {
	b := newFixture(t)
	b.progress, b.host = stranded, vmrestart.PlatformHost{DownStep: "reconnect"}
	b.guests = append(b.guests, vmrestart.Guest{ID: "x", VM: "x"}, vmrestart.Guest{ID: "y", VM: "y"})
	b.reports("b", "1", "x", "y")
	b.run(time.Minute)
	if b.wantHold(haven.HoldPlatform, "platform_name"); len(b.sent) > 0 {
		t.Errorf("sent %v", b.sent)
	}
}

func TestGuestsGoOneByOneIfOneIsElsewhere(t *testing.T) {
	b := newFixture(t)
	b.progress, b.host = stranded, vmrestart.PlatformHost{DownStep: "declare-degraded", RecoversAll: true}
	b.guests = append(b.guests, vmrestart.Guest{ID: "x", VM: "x"})
	b.reports("b", "1", "x")
	if b.run(time.Minute); !slices.Equal(b.called, []string{"g"}) {
		t.Errorf("sent %v for %q", b.sent, b.called)
	}
}

func TestGuestsThatCloudStackForgotAreReported(t *testing.T) {
	b := newFixture(t)
	b.progress, b.guests, b.in.Config.Platform.Type = stranded, []vmrestart.Guest{{ID: "listed", VM: "listed"}}, haven.ManagerCloudStack
	b.reports("a", "1", "g", "listed", "restarted")
	b.reports("b", "1", "restarted")
	b.s.Hosts["a"].Guests = []ledger.Guest{{VM: "recorded"}}
	b.run(time.Minute)
	if b.alarms("domain-g: abandoned") != 1 || b.alarms("recorded: abandoned") != 1 || b.alarms("abandoned") != 2 || len(b.sent) != 1 {
		t.Errorf("sent %v, notices %+v", b.sent, b.notices)
	}
}

func TestPreparingStepClaimsNoMark(t *testing.T) {
	b := newFixture(t)
	b.progress, b.host = stranded, vmrestart.PlatformHost{DownStep: "reconnect", Prepares: true}
	b.run(5 * time.Second)
	if b.want(ledger.GuestPending, 1); b.s.Hosts["a"].Platform.MarkedDownAs != "" {
		t.Error("Haven would clear a mark that it did not set")
	}
}

func TestMarkThatCannotBeClearedIsReported(t *testing.T) {
	b := newFixture(t)
	b.progress, b.host = stranded, vmrestart.PlatformHost{DownStep: "force-down"}
	b.run(5 * time.Second)
	b.in.Config.Platform.Type = ""
	b.reports("a", "2")
	if b.run(time.Minute); b.alarms("may still be marked down") != 1 {
		t.Errorf("notices %+v", b.notices)
	}
}

func TestUnansweredRestartsDoNotEndAResume(t *testing.T) {
	b := newFixture(t)
	b.progress, b.fail = stranded, func(vmrestart.Call) error { return errors.New("no reply") }
	b.reports("a", "2")
	b.s.Hosts["a"].Fenced = nil
	b.run(5 * restartGap)
	b.want(ledger.GuestNotMoved, 5)
	b.fail = func(vmrestart.Call) error { return nil }
	b.run(5 * restartGap)
	b.want(ledger.GuestAbandoned, 5+maxRestarts)
}
