package evidence

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
)

// A report that changes nothing does not trigger an immediate evaluation, even if it lists old orders.
func TestOnlyChangedReportWakesTheMaster(t *testing.T) {
	ev := NewStore()
	report := func(change func(*peer.Report)) bool {
		r := peer.Report{
			Host: "kvm-02", Boot: "b", InventorySHA: "x",
			Orders: []haven.OrderReport{{Order: "o", Status: haven.OrderStarted}},
		}
		change(&r)
		_, changed := ev.AddReport(&r, time.Now())
		return changed
	}
	same := func(*peer.Report) {}
	steps := []struct {
		name   string
		change func(*peer.Report)
		want   bool
	}{
		{"the first", func(r *peer.Report) { r.Inventory = new(haven.Inventory) }, true},
		{"the same", same, false},
		{"an order that changed", func(r *peer.Report) { r.Orders[0].Status = haven.OrderUnknown }, true},
		{"the order changed back", same, true},
		{"the same again", same, false},
		{"leaving", func(r *peer.Report) { r.Leaving = haven.LeaveStopped }, true},
		{"the host refuses orders", func(r *peer.Report) { r.WhyRefusesOrders = "x" }, true},
		{"a new inventory that was not sent", func(r *peer.Report) { r.InventorySHA = "y" }, true},
		{"another boot", func(r *peer.Report) { r.Boot = "c" }, true},
	}
	for _, s := range steps {
		if got := report(s.change); got != s.want {
			t.Errorf("%s: changed %t, want %t", s.name, got, s.want)
		}
	}
}
