package libvirttest

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

// Rebooter is the libvirt adapter, or a fake of it.
type Rebooter interface {
	Start(ctx context.Context, id haven.VMID, xml []byte) (vmrestart.Outcome, error)
	Stop(ctx context.Context, id haven.VMID, graceful bool) error
	Reboot(ctx context.Context, id haven.VMID) error
	Inventory(ctx context.Context) (haven.Inventory, error)
}

// CheckReboots tests what the adapter and its fakes promise about a reboot. guest returns the definition of a VM.
func CheckReboots(t *testing.T, h Rebooter, guest func(n int) (haven.VMID, []byte)) {
	t.Helper()
	ctx := t.Context()
	usual, usualXML := guest(1)
	installer, installerXML := guest(2)
	installerXML = bytes.Replace(installerXML, []byte("</name>"), []byte("</name><on_reboot>destroy</on_reboot>"), 1)
	if err := h.Reboot(ctx, usual); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("the reboot of an undefined VM: %v", err)
	}
	for id, xml := range map[haven.VMID][]byte{usual: usualXML, installer: installerXML} {
		if _, err := h.Start(ctx, id, xml); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = h.Stop(context.WithoutCancel(ctx), id, false) }) // The test may end before it stops them.
	}
	if err := h.Reboot(ctx, usual); err != nil {
		t.Errorf("the reboot of a running VM: %v", err)
	}
	if err := h.Reboot(ctx, installer); err == nil || !strings.Contains(err.Error(), "<on_reboot>destroy</on_reboot>") {
		t.Errorf("the reboot of a VM that would stay off: %v", err)
	}
	inv, err := h.Inventory(ctx)
	for _, id := range []haven.VMID{usual, installer} {
		if info, _ := inv.Find(id); err != nil || info.State != haven.VMRunning {
			t.Errorf("after the request, %s is %s: %v", id, info.State, err)
		}
		if err := h.Stop(ctx, id, false); err != nil {
			t.Fatal(err)
		}
	}
	if err := h.Reboot(ctx, usual); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("the reboot of a VM that is shut off: %v", err)
	}
}
