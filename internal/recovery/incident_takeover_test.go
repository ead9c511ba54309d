package recovery

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestTakeoverIsAwaitedWithoutAView(t *testing.T) {
	s := ledger.New("")
	sc := &stepContext{in: Input{Unevaluated: []haven.HostID{"a"}}}
	for host, want := range map[haven.HostID]bool{"a": true, "plain": false} {
		if got := sc.awaitsTakeover(s, &ledger.Incident{Host: host}); got != want {
			t.Errorf("host %s: %t, want %t", host, got, want)
		}
	}
}
