package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// wantDiskFault checks that the status and the list of VMs show a problem of VM n, and of no other.
func wantDiskFault(c *sim.Cluster, n int, problem string) {
	st := get[client.Status](c, "/v1/status")
	explained := slices.ContainsFunc(st.Summaries, func(s client.Summary) bool {
		return s.Severity == client.SeverityCritical && strings.Contains(s.Happened, problem) && strings.Contains(s.Next, "start it again")
	})
	if st.Healthy || !strings.Contains(st.Sentence, fmt.Sprintf("requests of vm%d are failing", n)) || !explained {
		c.Broken("healthy is %v: %s %+v", st.Healthy, st.Sentence, st.Summaries)
	}
	for _, vm := range get[[]client.VM](c, "/v1/vms") {
		if strings.Contains(vm.StorageProblem, problem) != (vm.VM == sim.VMID(n)) || vm.State != haven.VMRunning || len(vm.Remediations) > 0 {
			c.Broken("%+v", vm)
		}
	}
}

// The policy io_error is for paused VMs, so this VM keeps running although the policy says restart.
func TestFailingDiskIsReportedOnceAndNothingIsStopped(t *testing.T) {
	if testing.Short() {
		t.Skip("takes minutes of simulated time")
	}
	var mail mailbox
	run(t, sim.Scenario{Seed: 1, VMs: 3, Wrap: mail.wrap, Unsettled: true, Script: func(c *sim.Cluster) {
		h := c.Master()
		if err := c.Operate(fmt.Sprintf("/v1/vms/vm%d/policy", h.N()), client.VMAct{Set: haven.Policy{IOError: haven.IOErrorRestart}}); err != nil {
			c.Broken("set the policy: %v", err)
		}
		untilHealthy(c)
		h.Machine.SetGuestIO(sim.VMID(h.N()), world.IOFails)
		c.Calm(20 * time.Second)
		wantDiskFault(c, h.N(), "keep failing")

		h.Machine.SetGuestIO(sim.VMID(h.N()), world.IOIdle)
		c.Calm(70 * time.Second)
		wantDiskFault(c, h.N(), "has not written")
		mail.want(c, "vm-disk-errors")

		restartAgent(c, h) // This also begins a new master term.
		wantDiskFault(c, h.N(), "has not written")
		h.Machine.SetGuestIO(sim.VMID(h.N()), world.IOWorks)
		untilHealthy(c)
		c.Calm(6 * time.Minute)
		mail.want(c, "vm-disk-errors-over")
	}})
}

func TestDiskFaultEndsWhenTheVMRestarts(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 3, Unsettled: true, Script: func(c *sim.Cluster) {
		h := c.Follower()
		untilHealthy(c)
		h.Machine.SetGuestIO(sim.VMID(h.N()), world.IOFails)
		c.Calm(20 * time.Second)
		wantDiskFault(c, h.N(), "keep failing")
		c.UserStop(h.N())
		c.UserStart(h, h.N())
		c.Sleep(10 * time.Second)
		if st := get[client.Status](c, "/v1/status"); !st.Healthy || st.VMsUp != 3 {
			c.Broken("after the restart: %s", st.Sentence)
		}
	}})
}

func TestFullStorageIsAnnouncedAndItsVMResumes(t *testing.T) {
	var mail mailbox
	run(t, sim.Scenario{Seed: 1, VMs: 3, NFS: true, Wrap: mail.wrap, Unsettled: true, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		h := c.Master()
		h.Machine.FillStorage(98)
		c.Sleep(20 * time.Second)
		st := get[client.Status](c, "/v1/status")
		p, found := problemOf(st, client.CauseVMStorageLow)
		if !found || len(p.Hosts) != 3 || !strings.Contains(p.Detail, "98 % full") || !st.Healthy {
			c.Broken("want one warning for all hosts, got %+v", st.Readiness)
		}
		mail.want(c, "vm-storage-low")

		h.Machine.RunOutOfSpace(sim.VMID(h.N()), fmt.Sprintf("/shared/vm%d.img", h.N()))
		c.Sleep(time.Minute)
		h.Machine.FillStorage(50)
		c.Sleep(20 * time.Second)
		for _, vm := range get[[]client.VM](c, "/v1/vms") {
			wasPaused := vm.VM == sim.VMID(h.N())
			if vm.State != haven.VMRunning || (len(vm.Remediations) == 1) != wasPaused {
				c.Broken("%+v", vm)
			}
		}
	}})
}
