package selffence

import (
	"errors"
	"testing"
	"time"

	"github.com/haven-ha/haven/fencing/watchdog"
)

// A host that is resetting itself stops petting its watchdog, so that the watchdog ends a reset that hangs.
// Petting resumes if the pill is withdrawn first.
func TestResettingHostPetsNoWatchdog(t *testing.T) {
	device := &petCounter{}
	guard := New(Deps{})
	guard.pills, guard.Watchdog = &pillState{}, &Keeper{device: device}
	for _, tc := range []struct {
		resets bool
		pets   int
	}{{false, 1}, {true, 1}, {true, 1}, {false, 2}} {
		guard.setResetting(tc.resets)
		done := guard.Watchdog.operateDevice(watchdog.Output{Do: watchdog.Pet})
		if device.pets != tc.pets || errors.Is(done.Err, errResetting) != tc.resets || guard.Resetting() != tc.resets {
			t.Errorf("resetting %t: %d pets, want %d; %v", tc.resets, device.pets, tc.pets, done.Err)
		}
	}
	none := New(Deps{})
	none.pills = &pillState{}
	if none.setResetting(true); !none.Resetting() {
		t.Error("a host without a watchdog does not reset itself")
	}
}

// A machine that was suspended has not tried to reach a master meanwhile.
func TestPillWatchNoticesSuspension(t *testing.T) {
	now, boot := time.Now(), time.Hour
	w := &pillWatch{guard: New(Deps{Boottime: func() time.Duration { return boot }})}
	for _, tc := range []struct {
		name         string
		awake, sleep time.Duration
		slept        bool
	}{
		{"the first check", 0, 0, false},
		{"the next one", 500 * time.Millisecond, 0, false},
		{"a late one", 3 * time.Second, 0, false},
		{"after a night", 500 * time.Millisecond, 8 * time.Hour, true},
		{"the one after that", 500 * time.Millisecond, 0, false},
	} {
		now, boot = now.Add(tc.awake), boot+tc.awake+tc.sleep
		if got := w.wasSuspended(now); got != tc.slept {
			t.Errorf("%s: %t", tc.name, got)
		}
	}
}

// petCounter is a watchdog device that only counts its keepalives.
type petCounter struct {
	WatchdogDevice
	pets int
}

func (d *petCounter) Pet() error { d.pets++; return nil }
