package sim_test

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli"
)

func TestWaitEndsAtTheTimeout(t *testing.T) {
	givesUp := func(line string) func(lifecycle) {
		return func(l lifecycle) {
			began := time.Now()
			l.expect(line+" --wait --timeout 500ms", cli.ExitFailed, "gave up waiting after", "cancels nothing")
			if took := time.Since(began); took != 500*time.Millisecond {
				l.Broken("it gave up after %s", took)
			}
			l.Until("the VM to migrate", 2*time.Minute, func() bool {
				on := l.World.RunsOn(l.vm())
				return len(on) == 1 && on[0] != l.h.ID
			})
		}
	}
	playLifecycles(t, map[string]func(lifecycle){
		"of a migration": givesUp("haven vm migrate {vm}"),
		"of a drain":     givesUp("haven maintenance on {host} --migrate"),
	})
}
