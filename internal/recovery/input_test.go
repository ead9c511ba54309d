package recovery

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func TestOnlyConnectedHostHasCurrentInventory(t *testing.T) {
	for _, tt := range []struct {
		connected         bool
		listed, notListed haven.Tri
		orders            int
	}{
		{connected: true, listed: haven.Yes, notListed: haven.No, orders: 1},
		{connected: false, listed: haven.Unknown, notListed: haven.Unknown, orders: 0},
	} {
		reported := haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "web", State: haven.VMRunning}}}
		view := HostView{Connected: tt.connected, RawInventory: reported, RawOrders: []haven.OrderReport{{VM: "web"}}}
		known := view.Known(nil, time.Time{}, 0)
		for _, inv := range []haven.Inventory{view.CurrentInventory(), known.CurrentInventory()} {
			if inv.Has("web") != tt.listed || inv.Has("db") != tt.notListed {
				t.Errorf("connected %t: web is %v and db is %v, want %v and %v", tt.connected, inv.Has("web"), inv.Has("db"), tt.listed, tt.notListed)
			}
		}
		if !view.LastInventory().Equal(reported) || !known.LastInventory().Equal(reported) {
			t.Errorf("connected %t: the last inventory is not the reported one", tt.connected)
		}
		if got := len(view.CurrentOrders()); got != tt.orders {
			t.Errorf("connected %t: %d current orders, want %d", tt.connected, got, tt.orders)
		}
	}
}
