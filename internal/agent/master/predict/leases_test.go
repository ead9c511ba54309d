package predict

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestLeaseIsAwaitedOnlyBriefly(t *testing.T) {
	var gaps leaseGaps
	first, second := &master.Term{}, &master.Term{}
	now := time.Unix(0, 0)
	for _, step := range []struct {
		name        string
		after       time.Duration
		term        *master.Term
		boot        haven.BootID
		lacks, want bool
	}{
		{"new master", 0, first, "1", true, true},
		{"a little later", leaseBeginsWithin - time.Second, first, "1", true, true},
		{"time is up", time.Second, first, "1", true, false},
		{"it holds one", time.Second, first, "1", false, false},
		{"agent restarted", time.Hour, first, "1", true, true},
		{"still none", time.Hour, first, "1", true, false},
		{"rebooted", time.Hour, first, "2", true, true},
		{"next term", time.Hour, second, "2", true, true},
	} {
		now = now.Add(step.after)
		if got := gaps.isRecent(step.term, &ledger.Host{ID: "a", Boot: step.boot}, step.lacks, now); got != step.want {
			t.Errorf("%s: awaited is %v", step.name, got)
		}
	}
}
