package libvirt

import (
	"context"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// Stop requests a shutdown, or destroys the VM. A VM that is inactive or undefined gets no request, and causes no error.
func TestStopAffectsOnlyActiveVMs(t *testing.T) {
	f := NewFake(t, ShutOff(1))
	h := Hypervisor{Client: newClient(t, f)}
	for _, graceful := range []bool{true, false} {
		for _, vm := range []int{1, 9} {
			if err := h.Stop(t.Context(), VMNumber(vm), graceful); err != nil {
				t.Errorf("Stop(%d, %t) = %v", vm, graceful, err)
			}
		}
	}
	if n := f.Count(ProcShutdown) + f.Count(ProcDestroy); n != 0 {
		t.Errorf("%d requests for what does not run", n)
	}
	if _, err := h.Start(t.Context(), VMNumber(1), []byte(NumberedXML(1))); err != nil {
		t.Fatal(err)
	}
	if err := h.Stop(t.Context(), VMNumber(1), true); err != nil || f.Count(ProcShutdown) != 1 || f.Count(ProcDestroy) != 0 {
		t.Errorf("asked: %v, %d shutdowns, %d destroys", err, f.Count(ProcShutdown), f.Count(ProcDestroy))
	}
	if gone, _ := h.Gone(t.Context(), VMNumber(1)); gone != haven.No {
		t.Errorf("asked, and gone: %s", gone)
	}
	if err := h.Stop(t.Context(), VMNumber(1), false); err != nil {
		t.Error(err)
	}
	if gone, err := h.Gone(t.Context(), VMNumber(1)); gone != haven.Yes {
		t.Errorf("ended, and gone: %s, %v", gone, err)
	}
}

// P8: a libvirtd that hangs in a destroy costs the caller its deadline, and the VM
// is not called gone.
func TestHungStopReturnsAnError(t *testing.T) {
	f := NewFake(t, ShutOff(1))
	h := Hypervisor{Client: newClient(t, f)}
	if _, err := h.Start(t.Context(), VMNumber(1), []byte(NumberedXML(1))); err != nil {
		t.Fatal(err)
	}
	_, release := f.Hang(ProcDestroy)
	defer release()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := h.Stop(ctx, VMNumber(1), false); err == nil {
		t.Error("a destroy that was not answered is no error")
	}
}
