package report

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/watchdog"
	"github.com/haven-ha/haven/internal/agent/core/inventory"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/api/peer"
)

// Each report carries the number of the first report that had the current watchdog declaration.
func TestReportNumbersTheStartOfItsWatchdogDeclaration(t *testing.T) {
	k := &selffence.Keeper{}
	rp := New(Deps{SelfFence: &selffence.Guard{Watchdog: k}, Inventory: inventory.NewWatcher(nil, "kvm-1", "boot-1")})
	armed := haven.Watchdog{Bound: 30 * time.Second, Stores: []string{"s1"}}
	for i, tc := range []struct {
		declared haven.Watchdog
		since    uint64
	}{{haven.Watchdog{}, 0}, {haven.Watchdog{}, 0}, {armed, 3}, {armed, 3}, {haven.Watchdog{}, 5}, {haven.Watchdog{}, 5}, {armed, 7}} {
		k.Out.Store(&watchdog.Output{Declare: tc.declared})
		var rep peer.Report
		if rp.assignNumber(&rep); rep.Number != uint64(i+1) || rep.WatchdogSince != tc.since || !rep.Watchdog.Equal(tc.declared) {
			t.Errorf("report %d: %d, since %d of %+v; want since %d", i+1, rep.Number, rep.WatchdogSince, rep.Watchdog, tc.since)
		}
	}
}
