package evidence

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
)

// TestReportThatIsNoNews: a report that only says that a host still lives does
// not make the master think at once, however many orders it ever had.
func TestReportThatIsNoNews(t *testing.T) {
	ev := NewStore()
	report := func(change func(*peer.Report)) bool {
		r := peer.Report{
			Identity: peer.Identity{Host: "kvm-02", Boot: "b"}, InventorySHA: "x",
			Orders: []haven.OrderReport{{Order: "o", Status: haven.OrderStarted}},
		}
		change(&r)
		_, news := ev.AddReport(&r, time.Now())
		return news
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
		{"and back", same, true},
		{"the same again", same, false},
		{"leaving", func(r *peer.Report) { r.Leaving = haven.LeaveStopped }, true},
		{"it refuses", func(r *peer.Report) { r.WhyRefusesOrders = "x" }, true},
		{"another inventory that is not at hand", func(r *peer.Report) { r.InventorySHA = "y" }, true},
		{"another boot", func(r *peer.Report) { r.Boot = "c" }, true},
	}
	for _, s := range steps {
		if got := report(s.change); got != s.want {
			t.Errorf("%s: news %t, want %t", s.name, got, s.want)
		}
	}
}
