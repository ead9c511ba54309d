package guestobserver

import (
	"log/slog"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestSampleDoesNotWaitForAnEarlierOneThatHangs(t *testing.T) {
	fake := libvirttest.NewFake(t, libvirttest.Running(1))
	virt := libvirt.New(libvirt.Options{Socket: fake.Socket, ProcRoot: libvirttest.FakeProc(t)})
	t.Cleanup(virt.Close)
	must.Value(virt.Inventory(t.Context()))(t)
	o := New(virt, nil, slog.New(slog.DiscardHandler))
	running, missing := libvirttest.VMNumber(1), libvirttest.VMNumber(2)
	vms := []haven.VMID{running, missing}

	stuck := <-o.idle
	if got := o.Sample(t.Context(), vms, nil); got[running].InterfacesKnown {
		t.Errorf("while the kernel hangs: %+v", got)
	}
	o.idle <- stuck
	if got := o.Sample(t.Context(), vms, nil); !got[running].InterfacesKnown || got[missing].InterfacesKnown {
		t.Errorf("afterwards: %+v", got)
	}
	must.NoError(t, o.Close())
}
