package libvirt

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestRebootKeepsTheVMRunning(t *testing.T) {
	f := libvirttest.NewFake(t)
	libvirttest.CheckReboots(t, Hypervisor{Client: newClient(t, f)}, func(n int) (haven.VMID, []byte) {
		return libvirttest.VMNumber(n), []byte(libvirttest.NumberedXML(n))
	})
	if n := f.Count(libvirttest.ProcReboot); n != 1 {
		t.Errorf("libvirt got %d requests to reboot, want 1", n)
	}
}
