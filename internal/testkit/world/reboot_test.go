package world_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

func TestRebootKeepsTheVMRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := world.New(nil).Add("kvm-1", 4096)
		m.PowerOn()
		libvirttest.CheckReboots(t, m.Hypervisor(), func(n int) (haven.VMID, []byte) {
			id := libvirttest.VMNumber(n)
			return id, world.XML(id, fmt.Sprint("vm", n), 64)
		})
	})
}
