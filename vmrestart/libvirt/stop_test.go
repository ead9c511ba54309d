package libvirt

import (
	"context"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// Stop requests a shutdown, or destroys the VM. A VM that is inactive or undefined gets no request, and causes no error.
func TestStopAffectsOnlyActiveVMs(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
	h := Hypervisor{Client: newClient(t, f)}
	for _, graceful := range []bool{true, false} {
		for _, vm := range []int{1, 9} {
			if err := h.Stop(t.Context(), libvirttest.VMNumber(vm), graceful); err != nil {
				t.Errorf("Stop(%d, %t) = %v", vm, graceful, err)
			}
		}
	}
	if n := f.Count(libvirttest.ProcShutdown) + f.Count(libvirttest.ProcDestroy); n != 0 {
		t.Errorf("%d requests for what does not run", n)
	}
	if _, err := h.Start(t.Context(), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1))); err != nil {
		t.Fatal(err)
	}
	if err := h.Stop(t.Context(), libvirttest.VMNumber(1), true); err != nil || f.Count(libvirttest.ProcShutdown) != 1 || f.Count(libvirttest.ProcDestroy) != 0 {
		t.Errorf("asked: %v, %d shutdowns, %d destroys", err, f.Count(libvirttest.ProcShutdown), f.Count(libvirttest.ProcDestroy))
	}
	if gone, _ := h.Gone(t.Context(), libvirttest.VMNumber(1)); gone != haven.No {
		t.Errorf("asked, and gone: %s", gone)
	}
	if err := h.Stop(t.Context(), libvirttest.VMNumber(1), false); err != nil {
		t.Error(err)
	}
	if gone, err := h.Gone(t.Context(), libvirttest.VMNumber(1)); gone != haven.Yes {
		t.Errorf("ended, and gone: %s, %v", gone, err)
	}
}

// P8: a libvirtd that hangs in a destroy costs the caller its deadline, and the VM
// is not called gone.
func TestHungStopReturnsAnError(t *testing.T) {
	f := libvirttest.NewFake(t, libvirttest.ShutOff(1))
	h := Hypervisor{Client: newClient(t, f)}
	if _, err := h.Start(t.Context(), libvirttest.VMNumber(1), []byte(libvirttest.NumberedXML(1))); err != nil {
		t.Fatal(err)
	}
	_, release := f.Hang(libvirttest.ProcDestroy)
	defer release()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := h.Stop(ctx, libvirttest.VMNumber(1), false); err == nil {
		t.Error("a destroy that was not answered is no error")
	}
}
