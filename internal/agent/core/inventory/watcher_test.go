package inventory

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// TestRoomIsNotKnownAtFirst: until its VM manager was asked once, a host takes no VMs and
// says why. A memory of 0 MiB would send the VMs that come home with it to other hosts.
func TestRoomIsNotKnownAtFirst(t *testing.T) {
	machine := world.New(func(string) {}).Add("kvm-01", 4096)
	machine.PowerOn()
	_, boot := machine.On()
	w := NewWatcher(machine.Hypervisor(), "kvm-01", boot)
	if load, why := w.CurrentLoad(); why == "" {
		t.Errorf("before the first look it has %+v, without a reason", load)
	}
	w.Refresh(t.Context())
	if load, why := w.CurrentLoad(); why != "" || load.MemoryFreeMiB == 0 {
		t.Errorf("after it %+v, %q", load, why)
	}
}

func TestName(t *testing.T) {
	w := NewWatcher(nil, "kvm-01", "boot-1")
	w.Set(haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "uuid-1", Name: "web-1"}}}, time.Now())
	for id, want := range map[haven.VMID]string{"uuid-1": "web-1", "uuid-2": "uuid-2"} {
		if got := w.Name(id); got != want {
			t.Errorf("Name(%s) = %q, want %q", id, got, want)
		}
	}
}
