package sim_test

import (
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
)

// panicAfterEachBoot makes the guest of the desk's VM panic 3 s after each start, until repair is called.
func (d *desk) panicAfterEachBoot() (repair func()) {
	const every = 250 * time.Millisecond
	var repaired atomic.Bool
	var watch func(runsFor time.Duration)
	watch = func(runsFor time.Duration) {
		if repaired.Load() {
			return
		}
		hosts := d.World.RunsOn(d.vm())
		switch {
		case len(hosts) == 0:
			runsFor = 0
		case runsFor >= 3*time.Second:
			d.Host(hosts[0]).Machine.PanicGuest(d.vm())
			runsFor = 0
		}
		d.After(every, func() { watch(runsFor + every) })
	}
	watch(0)
	return func() { repaired.Store(true) }
}

// untilRecord waits until the ledger's record of the desk's VM matches.
func (d *desk) untilRecord(what string, limit time.Duration, match func(*ledger.VM) bool) {
	d.Until(what, limit, func() (ok bool) {
		d.Ledger(func(s *ledger.State) { ok = match(s.VMs[d.vm()]) })
		return ok
	})
}

// expectOffAndHealthy checks that the desk's VM does not start again, and that the check passes.
func (d *desk) expectOffAndHealthy() {
	starts := d.World.Starts(d.vm())
	d.Sleep(2 * time.Minute)
	if at := d.World.RunsOn(d.vm()); len(at) > 0 || d.World.Starts(d.vm()) != starts {
		d.Broken("the VM runs on %v, and was started %d more times", at, d.World.Starts(d.vm())-starts)
	}
	d.expect("haven status --check", cli.ExitOK, "!keeps crashing")
}

func TestShutdownEndsACrashLoopInEveryPhase(t *testing.T) {
	inLoop := func(phase ledger.Phase) func(*ledger.VM) bool {
		return func(vm *ledger.VM) bool { return vm.Phase == phase && vm.InCrashLoop(time.Now()) }
	}
	for name, phase := range map[string]func(*ledger.VM) bool{
		"running":  inLoop(ledger.PhaseOwned),
		"ordered":  inLoop(ledger.PhaseOrdered),
		"waiting":  func(vm *ledger.VM) bool { return vm.Hold.Reason == haven.HoldCrashes },
		"given up": func(vm *ledger.VM) bool { return vm.GaveUp != nil },
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "waiting" {
				t.Skip("takes minutes of simulated time")
			}
			whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
				repair := d.panicAfterEachBoot()
				d.untilRecord("the phase "+name, 30*time.Minute, phase)
				d.expect("haven vm shutdown --force {vm}", cli.ExitOK)
				d.expectOffAndHealthy()
				repair()
				d.expect("haven vm start {vm} --wait", cli.ExitOK)
			})
		})
	}
}

func TestPriorityOffEndsACrashLoop(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		repair := d.panicAfterEachBoot()
		d.untilRecord("a pause", 5*time.Minute, func(vm *ledger.VM) bool { return vm.Hold.Reason == haven.HoldCrashes })
		d.expect("haven status --check", cli.ExitUnhealthy, "{vm} keeps crashing", "its guest panics", "!did not start")
		d.expect("haven vm set {vm} priority=off", cli.ExitOK)
		d.expectOffAndHealthy()
		repair()
		d.expect("haven vm unset {vm} priority", cli.ExitOK)
		d.Recovered(2*time.Minute, d.h.N())
	})
}

func TestShutdownCancelsAFailover(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		pinVM(d)
		d.h.PowerOff(false)
		d.untilRecord("a wait for a host", 2*time.Minute, func(vm *ledger.VM) bool { return vm.Hold.Reason == haven.HoldNoHost })
		d.expect("haven vm shutdown {vm}", cli.ExitOK, "stays off")
		d.h.PowerOn()
		d.untilReady()
		d.expectOffAndHealthy()
		d.expect("haven explain {vm}", cli.ExitOK, "{vm} is stopped", "!{vm} was restarted")
		d.expect("haven vm start {vm} --wait", cli.ExitOK)
	})
}

func TestMessagesOfACrashLoop(t *testing.T) {
	withMessages(t, 3, nil, func(r reader) {
		repair := r.panicAfterEachBoot()
		r.Sleep(5 * time.Minute)
		r.expect("haven vm shutdown --force {vm}", cli.ExitOK)
		r.Sleep(2 * time.Minute)

		// The first two crashes may be reported before they are known to be a loop.
		var got []notify.Event
		for _, e := range r.box.take() {
			if e.Kind != notify.KindOperator {
				got = append(got, e)
			}
		}
		var all string
		for _, e := range got {
			all += showMessage(e) + "\n"
			if e.Thread() != got[0].Thread() {
				r.Broken("another conversation: %s", showMessage(e))
			}
		}
		want := r.fill(`^(WARNING \[vm-ended\] {vm} .*panicked.*\n){0,2}` +
			`CRITICAL \[vm-ended\] {vm} keeps crashing.*its guest panics.*haven vm shutdown --force {vm}.*\n` +
			`INFO \[vm-not-working-over\] Resolved: {vm} keeps crashing.*\n$`)
		if !regexp.MustCompile(want).MatchString(all) || regexp.MustCompile("did not start").MatchString(all) {
			r.Broken("the messages are:\n%s", all)
		}
		repair()
		r.expect("haven vm start {vm} --wait", cli.ExitOK)
	})
}
