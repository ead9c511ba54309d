package inventory

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestDepartureIsNewEvenIfTheEndOfTheArrivalWasMissed(t *testing.T) {
	w := NewWatcher(nil, "target", "boot")
	w.ExpectArrival("db", 3, time.Hour)
	for _, info := range []haven.VMInfo{{ID: "db", State: haven.VMIncoming}, {ID: "db", State: haven.VMShutOff, Reason: "migrated"}} {
		w.Set(haven.Inventory{Host: "target", Boot: "boot", Complete: true, VMs: []haven.VMInfo{info}}, time.Now())
	}
	if left, _ := w.MigratedAway(); !left.Has("db") || left.LeftBefore("db", 3) {
		t.Errorf("the list %v does not show that db left after migration 3", left)
	}
}
