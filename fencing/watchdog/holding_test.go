package watchdog

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

var keptTerms = Terms{Device: "/dev/watchdog", Timeout: 4 * time.Second, Silence: 6 * time.Second, KeepOpen: true}

// successor starts a keeper with keep_open after b's process, up to its request to open the device.
func successor(b *bench) *bench {
	n := &bench{t: b.t, k: NewKeeper(b.now, &keptTerms, Record{Boot: boo, PID: b.out.Record.PID + 1}, b.out.Record), now: b.now}
	n.step(Input{Alone: true})
	n.step(Input{Saved: n.out.Version})
	return n
}

func heldBench(t *testing.T) *bench {
	t.Helper()
	b := successor(armedBench(t))
	b.do(0)
	b.heard(b.out.Declare)
	b.do(0)
	if b.heard(b.out.Declare); b.out.Declare.Bound != 14*time.Second || !b.out.Record.Held {
		t.Fatalf("%+v, want silence + 2 × timeout", b.out)
	}
	return b
}

// P2: the shorter deadline is declared only once the holder has the device.
func TestFailedHoldKeepsTheLongDeadline(t *testing.T) {
	b := successor(armedBench(t))
	if b.step(Input{Done: Done{Action: Open}}); b.out.Do != Hold {
		t.Fatalf("%+v, want a request to the holder", b.out)
	}
	b.step(Input{Done: Done{Action: Hold, Err: ErrUnable}})
	b.heard(b.out.Declare)
	if b.do(0); b.out.Declare.Bound != 18*time.Second || b.out.Heartbeat != 18*time.Second || !strings.Contains(b.out.Trouble, "4s longer") {
		t.Errorf("%+v", b.out)
	}
	heldBench(t)
}

// P2: if the holder lost the device, it is not opened while the shorter deadline may be relied on.
func TestLostHolder(t *testing.T) {
	b := successor(heldBench(t))
	if b.out.Do != Open || !b.out.Held {
		t.Fatalf("%+v, want the device to be taken from the holder", b.out)
	}
	b.step(Input{Done: Done{Action: Open, Err: ErrNotHeld}})
	b.now += retrySoon
	if b.step(Input{}); b.out.Do != Nothing || b.out.Declare.Armed() || b.out.Heartbeat != 0 {
		t.Fatalf("%+v, want the deadline to be withdrawn first", b.out)
	}
	if b.heard(haven.Watchdog{}); b.out.Do != Open || b.out.Held {
		t.Fatalf("%+v, want a plain open", b.out)
	}
	if b.step(Input{Done: Done{Action: Open}}); b.out.Do != Stop {
		t.Errorf("%+v, want the disarm to be completed", b.out)
	}
}

// A host that wakes from a stall longer than the silence pets once (P4). A pet that failed may have
// arrived, so it counts as that one (P2).
func TestOnePetAfterAStall(t *testing.T) {
	for _, err := range []error{nil, ErrUnable} {
		b := heldBench(t)
		b.now += 3500 * ms
		b.step(Input{})
		b.do(0)
		b.now += 3500 * ms
		if b.step(Input{}); b.out.Do != Pet {
			t.Fatalf("%+v, want a pet", b.out)
		}
		b.step(Input{Done: Done{Action: Pet, Err: err}})
		b.now += time.Second
		if b.step(Input{}); b.out.Do != Nothing || b.out.State != Silent {
			t.Errorf("%v: %+v, want no further pet", err, b.out)
		}
	}
}
