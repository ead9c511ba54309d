package libvirt

import (
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestInventoryTellsAPanicFromACrashOfQEMU(t *testing.T) {
	d := libvirttest.Running(1)
	d.State, d.Reason = int32(lv.DomainShutoff), int32(lv.DomainShutoffCrashed)
	c := newClient(t, libvirttest.NewFake(t, d))
	for _, step := range []struct {
		name   string
		event  lv.DomainEventType
		detail uint32
		want   bool
	}{
		{"QEMU ends", lv.DomainEventStopped, 0, false},
		{"the guest loads its crash kernel", lv.DomainEventCrashed, uint32(lv.DomainEventCrashedCrashloaded), false},
		{"the guest panics", lv.DomainEventCrashed, uint32(lv.DomainEventCrashedPanicked), true},
		{"libvirt ends it", lv.DomainEventStopped, 0, true},
		{"it was started since", lv.DomainEventStarted, 0, false},
	} {
		body := libvirttest.PutDomain(libvirttest.Put32(nil, 1), d)
		c.handleEvent(procLifecycleEv, libvirttest.Put32(libvirttest.Put32(body, uint32(step.event)), step.detail))
		inv, err := c.Inventory(t.Context())
		if err != nil || inv.VMs[0].Panicked != step.want {
			t.Errorf("%s: want %t, got %+v, %v", step.name, step.want, inv.VMs, err)
		}
	}
}
