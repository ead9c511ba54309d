package inventory

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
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

// eventfulHost counts the reads of a host whose events the test sends.
type eventfulHost struct {
	Source
	hints chan struct{}
	reads int
}

func (h *eventfulHost) Hints() <-chan struct{} { return h.hints }

func (h *eventfulHost) Inventory(ctx context.Context) (haven.Inventory, error) {
	h.reads++
	return h.Source.Inventory(ctx)
}

func TestEventsOnACrowdedHostShareReads(t *testing.T) {
	for definitions, want := range map[int]int{5: 1000, 500: 8} {
		synctest.Test(t, func(t *testing.T) {
			machine := world.New(func(string) {}).Add("kvm-01", 4096)
			machine.PowerOn()
			for n := range definitions {
				id := haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", n))
				if err := machine.Hypervisor().Define(t.Context(), world.XML(id, fmt.Sprint("vm", n), 16)); err != nil {
					t.Fatal(err)
				}
			}
			host := &eventfulHost{Source: machine.Hypervisor(), hints: make(chan struct{}, 1)}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go NewWatcher(host, "kvm-01", "boot").Run(ctx)
			for range 999 {
				time.Sleep(time.Millisecond)
				select {
				case host.hints <- struct{}{}:
				default:
				}
			}
			synctest.Wait()
			if host.reads < want || host.reads > want+1 { // The ticker may add one.
				t.Errorf("%d reads of %d definitions in a second, want %d", host.reads, definitions, want)
			}
		})
	}
}
