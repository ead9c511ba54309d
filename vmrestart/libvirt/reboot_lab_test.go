//go:build lab

package libvirt

import (
	"os/exec"
	"testing"

	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestLabRebootKeepsTheVMRunning(t *testing.T) {
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		t.Skip("qemu-system-x86_64 is not installed")
	}
	d := startDaemon(t)
	libvirttest.CheckReboots(t, Hypervisor{Client: d.client("qemu:///session")}, d.Guest)
}
