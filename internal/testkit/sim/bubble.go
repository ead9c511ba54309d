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
		defer exitOnStall(s, trace)()
		synctest.Test(t, f)
	})
}

// stallTimeout is how long, in real time, the virtual clock may stop before the test is aborted. A stalled
// bubble reports nothing by itself. The limit is generous to allow for a busy machine.
const stallTimeout = 4 * time.Minute

func exitOnStall(s Scenario, trace *transcript) (stop func()) {
	over := make(chan struct{})
	go func() {
		tick := time.NewTicker(stallTimeout)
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
		fmt.Fprintf(os.Stderr, "seed %d stood still for %s by the real clock; the goroutines:\n", s.Seed, stallTimeout)
		_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 2)
		fmt.Fprintln(os.Stderr, trace.text(true))
		os.Exit(3) //nolint:forbidigo // nothing else ends a bubble that stands still
	}()
	return func() { close(over) }
}
