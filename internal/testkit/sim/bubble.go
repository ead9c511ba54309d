package sim

import (
	"fmt"
	"math/bits"
	"os"
	"runtime/pprof"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/testkit/seeded"
)

// inBubble runs f in virtual time. In the seeded build, the scenario decides the order of its goroutines.
func inBubble(t *testing.T, s Scenario, trace *transcript, f func(*testing.T)) {
	t.Helper()
	seeded.Run(s.Seed^bits.Reverse64(s.Schedule), func() {
		defer watchdog(s, trace)()
		synctest.Test(t, f)
	})
}

// watchdogAfter is how long virtual time may stand still by the real clock. A bubble
// that stands still says nothing by itself; on a busy machine it is only slow.
const watchdogAfter = 4 * time.Minute

func watchdog(s Scenario, trace *transcript) (stop func()) {
	over := make(chan struct{})
	go func() {
		tick := time.NewTicker(watchdogAfter)
		defer tick.Stop()
		for seen := int64(0); ; {
			select {
			case <-over:
				return
			case <-tick.C:
			}
			now := trace.ticks.Load()
			if now == seen {
				break
			}
			seen = now
		}
		fmt.Fprintf(os.Stderr, "seed %d stood still for %s by the real clock; the goroutines:\n", s.Seed, watchdogAfter)
		_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 2)
		fmt.Fprintln(os.Stderr, trace.text(true))
		os.Exit(3) //nolint:forbidigo // nothing else ends a bubble that stands still
	}()
	return func() { close(over) }
}
