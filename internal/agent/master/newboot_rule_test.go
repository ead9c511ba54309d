package master

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/storagebeat"
)

// P1: recovery gets time to record a migration before the reboot frees the VM. The wait is bounded,
// because the heartbeat may be outdated.
func TestRebootWaitsForDepartures(t *testing.T) {
	const quiet = 3 * time.Second
	h, c := &ledger.Host{Boot: "old", State: "s"}, bootClaim{boot: "new", machine: storagebeat.MachineOf("", "s")}
	for waiting, want := range map[time.Duration]bootResult{0: {wait: true}, quiet: {}} {
		if got := evaluateBoot(h, c, oldBoot{departures: true}, waiting, quiet); got != want {
			t.Errorf("after %s: %+v, want %+v", waiting, got, want)
		}
	}
}
