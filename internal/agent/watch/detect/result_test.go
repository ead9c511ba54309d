package detect

import (
	"errors"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/internal/recovery"
)

// P6: the safety limits are checked again right before each power command. A valid verdict is not enough if the
// detector has begun to withhold power commands.
func TestSafetyLimitsAreCheckedBeforeEachPowerCommand(t *testing.T) {
	now := time.Now()
	action := recovery.Fence{Host: "h", Boot: "b1"}
	for _, tt := range []struct {
		name    string
		verdict haven.Verdict
		noFence string
		boot    haven.BootID
		age     time.Duration
		ok      bool
	}{
		{"failed, and may be fenced", haven.VerdictFailed, "", "b1", 0, true},
		{"mass failure began meanwhile", haven.VerdictFailed, haven.HoldMassFailure, "b1", 0, false},
		{"it is healthy again", haven.VerdictHealthy, "it is healthy", "b1", 0, false},
		{"too few answers for a round", haven.VerdictSuspect, "it is suspect", "b1", 0, false},
		{"an old result", haven.VerdictFailed, "", "b1", 2 * time.Second, false},
		{"another boot", haven.VerdictFailed, "", "b2", 0, false},
		{"already off: further readings send no command", haven.VerdictDead, "it is dead", "b1", 0, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			j := &Result{At: now.Add(-tt.age), Hosts: map[haven.HostID]int{"h": 0}, Boots: map[haven.HostID]haven.BootID{"h": tt.boot}}
			j.Output.Hosts = []detector.HostResult{{Host: "h", Verdict: tt.verdict, FenceAllowed: tt.noFence == "", NoFence: tt.noFence}}
			err := j.CheckStillFailed(now, action)
			if (err == nil) != tt.ok {
				t.Error(err)
			}
			if alive := tt.verdict == haven.VerdictHealthy; alive != errors.Is(err, errCameBack) {
				t.Errorf("got %v, want errCameBack: %v", err, alive)
			}
		})
	}
}
