package minicluster_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// VMs in trouble, with real agents: one that is killed starts again where it was, one
// that a disk failed goes on, one whose guest hangs is reset, and one without a policy
// is left as it is. No host is touched.
func TestVMsInTrouble(t *testing.T) {
	c, owner := responding(t, "{}")
	said := func(i int, policy string) {
		xml := world.XML(vmID(i), fmt.Sprintf("vm%d", i), 512)
		element := fmt.Sprintf("<metadata><haven xmlns='%s' %s/></metadata></domain>", libvirt.PolicyNamespace, policy)
		if _, err := owner.Machine.UserStart(bytes.Replace(xml, []byte("</domain>"), []byte(element), 1)); err != nil {
			t.Fatal(err)
		}
	}
	said(4, "io-error='resume'")
	said(5, "heartbeat='reset'")
	of := func(vms []client.VM, i int) client.VM {
		for _, v := range vms {
			if v.VM == vmID(i) {
				return v
			}
		}
		return client.VM{}
	}
	until(t, c, "/v1/vms", "five protected VMs", func(vms []client.VM) bool { return of(vms, 4).Protected && of(vms, 5).Protected })
	owner.Machine.Pause(vmID(2), "io-error")
	owner.Machine.Pause(vmID(4), "io-error")
	owner.Machine.Pause(vmID(5), "watchdog")
	until(t, c, "/v1/vms", "two that go on, and one that is held", func(vms []client.VM) bool {
		resumed, reset, held := of(vms, 4), of(vms, 5), of(vms, 2)
		return resumed.State == haven.VMRunning && len(resumed.Remediations) == 1 && resumed.Remediations[0].Do == "resume" && resumed.Remediations[0].Result == "done" &&
			reset.State == haven.VMRunning && len(reset.Remediations) == 1 && reset.Remediations[0].Do == "reset" &&
			held.State == haven.VMPaused && held.Hold.Reason == haven.HoldIOError && len(held.Remediations) == 0
	})
	begun := time.Now()
	owner.Machine.UserStop(vmID(1), true)
	until(t, c, "/v1/vms", "the killed one again", func(vms []client.VM) bool {
		v := of(vms, 1)
		return v.State == haven.VMRunning && v.Epoch > 1 && v.Phase == "owned"
	})
	t.Logf("killed, and runs again after %s, of which its start took 300ms", time.Since(begun).Round(time.Millisecond))
	if bad := c.World.Violations(); len(bad) > 0 {
		t.Error(bad)
	}
}

// A guest hangs while its VM runs: it is reset when its policy says so, unless it uses
// its disks. One without a policy is left alone, and nobody even asks it (P4).
func TestGuestsThatHang(t *testing.T) {
	c, owner := responding(t, "{guest_hung: {silence: 10s}}")
	for i := 4; i <= 5; i++ {
		element := fmt.Sprintf("<metadata><haven xmlns='%s' heartbeat='reset'/></metadata></domain>", libvirt.PolicyNamespace)
		if _, err := owner.Machine.UserStart(bytes.Replace(world.XML(vmID(i), fmt.Sprintf("vm%d", i), 512), []byte("</domain>"), []byte(element), 1)); err != nil {
			t.Fatal(err)
		}
	}
	until(t, c, "/v1/vms", "five protected VMs", func(vms []client.VM) bool {
		return len(vms) == 5 && !slices.ContainsFunc(vms, func(v client.VM) bool { return !v.Protected })
	})
	until(t, c, "/v1/vms", "guests whose agents have answered", func([]client.VM) bool { return c.World.Answered(vmID(4), vmID(5)) })
	c.World.Busy(vmID(5))
	c.World.Silence(vmID(3), vmID(4), vmID(5))
	begun := time.Now()
	vms := until(t, c, "/v1/vms", "one that was reset", func(vms []client.VM) bool {
		return slices.ContainsFunc(vms, func(v client.VM) bool { return len(v.Remediations) > 0 && v.Remediations[0].Result == "done" })
	})
	t.Logf("reset after %s", time.Since(begun).Round(time.Millisecond))
	for _, v := range vms {
		if (len(v.Remediations) > 0) != (v.VM == vmID(4)) || v.Epoch != 1 || v.State != haven.VMRunning {
			t.Errorf("%s: %+v", v.Name, v)
		}
	}
}
