package watchdog

import (
	"strings"
	"testing"
	"time"
)

// run plays five seconds of a healthy cluster, and returns the longest time between two pets.
func (b *bench) run(host HostCheck, device func(sincePet time.Duration) Done) (longest time.Duration) {
	petted := b.now
	for end := b.now + 5*time.Second; b.now < end; b.now += 10 * ms {
		if do := b.out.Do; do != Nothing && do != ReadTimer {
			longest, petted = max(longest, b.now-petted), b.now
		}
		done := device(b.now - petted)
		done.Action = b.out.Do
		b.step(Input{
			Done: done, Host: host, Alone: true, Saved: b.out.Version,
			Heard: []Heard{{Sent: b.now, Asked: b.out.Declare, Holds: b.out.Declare}}, Wrote: []Wrote{{Store: "A", Start: b.now, Said: b.out.Heartbeat}},
		})
		if b.out.Declare.Armed() && b.k.checksTimer() {
			b.t.Fatal("a deadline is declared before the timer has moved")
		}
	}
	return longest
}

func TestChecksBeforeTheDeclaration(t *testing.T) {
	counts := func(since time.Duration) Done {
		return Done{Left: terms.Timeout - since.Truncate(1200*ms).Truncate(time.Second)}
	}
	for name, tc := range map[string]struct {
		host    HostCheck
		device  func(time.Duration) Done
		trouble string
		armed   bool
	}{
		"the timer moves":          {device: counts, armed: true},
		"the driver cannot say":    {device: func(time.Duration) Done { return Done{} }, armed: true},
		"the timer is stuck":       {device: func(time.Duration) Done { return Done{Left: terms.Timeout} }, trouble: "stays at 4s"},
		"systemd is not asked yet": {device: counts, host: HostCheck{Pending: true}},
		"systemd feeds a watchdog": {device: counts, host: HostCheck{Failure: "RuntimeWatchdogSec"}, trouble: "RuntimeWatchdogSec"},
	} {
		t.Run(name, func(t *testing.T) {
			b := &bench{t: t, k: NewKeeper(0, &terms, Record{Boot: boo, PID: 2}, Record{}), now: time.Second}
			if unfed := b.run(tc.host, tc.device); unfed > 2500*ms {
				t.Errorf("the check leaves the device without a pet for %s", unfed)
			}
			if b.out.Declare.Armed() != tc.armed || b.out.Record.Armed != tc.armed || !strings.Contains(b.out.Trouble, tc.trouble) {
				t.Errorf("%+v", b.out)
			}
		})
	}
}

func TestUpgradedHostGetsTheLongerDeadline(t *testing.T) {
	old := armedBench(t)
	left := old.out.Record
	left.Checked = false
	b := &bench{t: t, k: NewKeeper(old.now, &terms, Record{Boot: boo, PID: 3}, left), now: old.now}
	if b.step(Input{}); b.out.Overdue == 0 || b.out.Overdue >= left.Declared.Bound {
		t.Errorf("the host resets itself after %s, with a deadline of %s in the ledger", b.out.Overdue, left.Declared.Bound)
	}
	b.run(HostCheck{}, func(time.Duration) Done { return Done{CountsTwice: true} })
	if b.out.Declare.Bound != 30*time.Second || b.out.Overdue != 16*time.Second || b.out.Record.Timeout != terms.Timeout {
		t.Errorf("%+v, want the same timeout, counted twice", b.out)
	}
}

func TestDriversThatCountTwice(t *testing.T) {
	for identity, want := range map[string]bool{"iTCO_wdt": true, "wdat_wdt": true, "": true, ipmiIdentity: false, "SP5100 TCO timer": false} {
		if got := (&Device{Identity: identity}).CountsTwice(); got != want {
			t.Errorf("%q: %t", identity, got)
		}
	}
}
