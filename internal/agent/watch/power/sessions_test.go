package power

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// slowDriver reads "off" in 2 s.
type slowDriver struct {
	fencing.Driver
	io.Closer
	slowLogin bool
	reads     atomic.Int32
}

func (d *slowDriver) Hold(time.Duration) bool { return d.slowLogin }

func (d *slowDriver) Power(context.Context) (fencing.Reading, error) {
	d.reads.Add(1)
	start := time.Now()
	time.Sleep(2 * time.Second)
	return fencing.Reading{State: haven.PowerOff, Start: start, Finish: time.Now()}, nil
}

func TestOnlySlowBMCsOfWantedHostsGetKeepAlives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := map[haven.HostID]int32{"slow": 4, "fast": 0, "suspect": 0, "kvm-01": 0} // kvm-01 is this agent's host
		fences, drivers := map[haven.HostID][][]Device{}, map[haven.HostID]*slowDriver{}
		for host := range want {
			d := &slowDriver{slowLogin: host != "fast"}
			drivers[host], fences[host] = d, [][]Device{{{Key: string(host), Driver: d, Sessions: d}}}
		}
		pw, _ := newDevices(fences)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute+time.Second)
		defer cancel()
		pw.holdSessions(ctx, func(host haven.HostID) bool { return host != "suspect" })
		for host, d := range drivers {
			if got := d.reads.Load(); got != want[host] {
				t.Errorf("%s: %d keep-alives in a minute, want %d", host, got, want[host])
			}
		}
	})
}

// A reading that is requested right after an "off" begins late enough to confirm it.
func TestSecondReadingWaitsForTheGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pw, _ := newDevices(map[haven.HostID][][]Device{"a": {{{Key: "ka", Driver: &slowDriver{}}}}})
		pw.d.Config.Current().Detection.OffReadingGap, pw.d.Tasks, pw.d.Wake = 300*time.Millisecond, &sync.WaitGroup{}, func() {}
		for range 2 {
			pw.ReadPower(t.Context(), "a")
			pw.d.Tasks.Wait()
		}
		got := pw.Readings.readings["a"]
		if len(got) != 2 || got[1].Start.Sub(got[0].Finish) != 300*time.Millisecond {
			t.Errorf("readings: %+v", got)
		}
	})
}

// Two agents that read a device through each other at the same time both get an answer.
func TestDelegateDoesNotWaitForItsOwnRelayedCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pw, _ := newDevices(map[haven.HostID][][]Device{"a": {{{Key: "ka", Driver: &slowDriver{}}}}})
		pw.d.Reliable = func() bool { return true }
		for relayed, want := range map[bool]time.Duration{true: 2 * time.Second, false: 4 * time.Second} {
			pw.Relays.recordAttempt("ka", "", !relayed)
			go func() { _, _ = pw.Readings.Gate.Read("ka", &slowDriver{}).Power(t.Context()) }()
			synctest.Wait()
			begun := time.Now()
			answer, err := pw.ServePower(t.Context(), "b", peer.PowerRequest{Host: "a", Device: "ka", Limit: client.MillisOf(time.Minute)})
			if took := time.Since(begun); err != nil || answer.State != haven.PowerOff || took != want {
				t.Errorf("own calls relayed: %t: %+v, %v after %s, want %s", relayed, answer, err, took, want)
			}
			synctest.Wait()
		}
	})
}

func TestKeepAlivesFollowTheRoute(t *testing.T) {
	pw, _ := newDevices(nil)
	d := &heldDevice{Key: "ka", holder: &slowDriver{slowLogin: true}}
	pw.Relays.recordAttempt("ka", "b", true)
	for _, slow := range []bool{true, false} {
		pw.Relays.recordSlow("ka", slow)
		if got := pw.needsKeepAlive(d); got != slow {
			t.Errorf("slow through the delegate: %t, keep-alive: %t", slow, got)
		}
	}
}
