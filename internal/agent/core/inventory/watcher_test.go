package inventory

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// Until libvirt has answered once, a host accepts no VMs and says why. Reporting 0 MiB would send its
// returning VMs to other hosts.
func TestFreeMemoryIsUnknownBeforeFirstRefresh(t *testing.T) {
	machine := world.New(func(string) {}).Add("kvm-01", 4096)
	machine.PowerOn()
	_, boot := machine.On()
	w := NewWatcher(machine.Hypervisor(), "kvm-01", boot)
	if load, why := w.CurrentLoad(); why == "" {
		t.Errorf("before the first refresh the load is %+v, without a reason", load)
	}
	w.Refresh(t.Context())
	if load, why := w.CurrentLoad(); why != "" || load.MemoryFreeMiB == 0 {
		t.Errorf("after the refresh: %+v, %q", load, why)
	}
}

func TestNameFallsBackToUUID(t *testing.T) {
	w := NewWatcher(nil, "kvm-01", "boot-1")
	w.Set(haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: "uuid-1", Name: "web-1"}}}, time.Now())
	for id, want := range map[haven.VMID]string{"uuid-1": "web-1", "uuid-2": "uuid-2"} {
		if got := w.Name(id); got != want {
			t.Errorf("Name(%s) = %q, want %q", id, got, want)
		}
	}
}
