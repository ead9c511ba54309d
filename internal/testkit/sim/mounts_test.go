package sim_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// bootBeforeNAS is a blackout after which the hosts have empty mount points.
func bootBeforeNAS(c *sim.Cluster) {
	untilHealthy(c)
	c.Sleep(10 * time.Second)
	for _, h := range c.Hosts() {
		h.PowerOff(true)
		c.DelayMounts(h, true)
	}
	c.Sleep(time.Minute)
	for _, h := range c.Hosts() {
		h.PowerOn()
	}
}

func TestVMsStartWhenLateMountsArrive(t *testing.T) {
	late := 40 * time.Minute // longer than all retries of a start that fails
	if testing.Short() {
		late = 4 * time.Minute
	}
	run(t, sim.Scenario{Seed: 1, VMs: 3, NFS: true, Script: func(c *sim.Cluster) {
		bootBeforeNAS(c)
		c.Calm(late)
		expectUnmounted(c, "/shared is not mounted on "+plain.List([]haven.HostID{c.At(1).ID, c.At(2).ID, c.At(3).ID}), "mount /shared")
		for _, h := range c.Hosts() {
			c.DelayMounts(h, false)
		}
		c.Recovered(time.Minute, 1, 2, 3)
		for _, h := range c.Hosts() {
			if on := c.World.RunsOn(sim.VMID(h.N())); !slices.Contains(on, h.ID) {
				c.Broken("the VM of %s runs on %v", h.ID, on)
			}
		}
		untilHealthy(c)
		if said := answersTo(c, "/v1/status"); strings.Contains(said, "not mounted on") {
			c.Broken("after the mounts arrived: %s", said)
		}
	}})
}

func TestStatusNamesALateMountWithoutAStore(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 1, PoolApart: true, Script: func(c *sim.Cluster) {
		bootBeforeNAS(c)
		for _, h := range c.Hosts() {
			c.Store(h, "")
		}
		c.Calm(time.Minute)
		expectUnmounted(c, "/shared is not mounted on "+string(c.At(1).ID), "mount /shared")
		c.At(1).PowerOff(false) // Now the planner gives the reason, and not a refusal by the VM's own host.
		c.Sleep(time.Minute)
		expectUnmounted(c, "/shared is not mounted on "+string(c.At(2).ID), "mount /shared")
		c.DelayMounts(c.At(2), false) // Any host with the mount will do.
		c.Recovered(time.Minute, 1)
	}})
}

func TestFirstMessageOfALoneHostNamesItsMissingMount(t *testing.T) {
	var box mailbox
	run(t, sim.Scenario{Seed: 1, VMs: 3, NFS: true, Wrap: box.wrap, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		for _, h := range c.Hosts() {
			h.PowerOff(true)
		}
		c.DelayMounts(c.At(1), true)
		c.At(1).PowerOn()
		c.Sleep(5 * time.Minute)
		box.mu.Lock()
		defer box.mu.Unlock()
		if len(box.events) != 1 || !strings.Contains(adviceIn(box.events[0]), "mount /shared") {
			c.Broken("want one message that asks for the mount, got %+v", box.events)
		}
	}})
}

func TestHostThatBootsLaterDoesNotDelayTheMessage(t *testing.T) {
	var box mailbox
	run(t, sim.Scenario{Seed: 1, Hosts: 5, VMs: 5, Wrap: box.wrap, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		for _, h := range c.Hosts() {
			h.PowerOff(true)
		}
		c.At(4).PowerOn()
		c.Until("the first agent", 5*time.Minute, func() bool { return c.At(4).Agent() != nil })
		c.Sleep(40 * time.Second)
		c.At(2).PowerOn()
		c.Sleep(time.Minute)
		box.mu.Lock()
		defer box.mu.Unlock()
		if len(box.events) != 1 || box.events[0].Kind != notify.KindNoQuorum {
			c.Broken("want one message about the quorum 100 s after the first agent started, got %+v", box.events)
		}
	}})
}

// expectUnmounted checks that the status leads with a missing mount, and that nothing gives other advice.
func expectUnmounted(c *sim.Cluster, title, command string) {
	st, err := c.Status(c.At(3))
	if err != nil || !strings.Contains(st.Sentence, title) || st.Summaries[0].Command != command {
		c.Broken("want %q and %q, got %q, %+v, %v", title, command, st.Sentence, st.Summaries, err)
	}
	said := answersTo(c, "/v1/status", "/v1/vms")
	for _, wrong := range []string{"accept-changed-disks", "resumes by itself", "store init", "no store identity", "local-disk"} {
		if strings.Contains(said, wrong) {
			c.Broken("%q misleads in %s", wrong, said)
		}
	}
}

func answersTo(c *sim.Cluster, paths ...string) string {
	var all []byte
	for _, path := range paths {
		var answer json.RawMessage
		if err := c.Ask(c.At(3), path, &answer); err != nil {
			c.Broken("%s: %v", path, err)
		}
		all = append(all, answer...)
	}
	return string(all)
}

func TestStatusAdvisesANewMountForStaleHandles(t *testing.T) {
	for name, apart := range map[string]bool{"with the store": false, "only disks": true} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Scenario{Seed: 1, VMs: 3, NFS: true, PoolApart: apart, Script: func(c *sim.Cluster) {
				breakStorage(c, sim.StoreStale)
				for range 12 {
					c.Calm(5 * time.Second)
					expectNoPinning(c)
				}
				expectUnmounted(c, "/shared has stale file handles", "umount -l /shared && mount /shared")
				for _, h := range c.Hosts() {
					c.BreakDatastore(h, 1, "")
				}
				for range 30 {
					c.Sleep(time.Second)
					expectNoPinning(c)
				}
				untilHealthy(c)
				if said := answersTo(c, "/v1/status"); strings.Contains(said, "stale file handles") {
					c.Broken("after the new mounts: %s", said)
				}
			}})
		})
	}
}

func TestStatusKeepsFailoverWhileStorageFails(t *testing.T) {
	for _, fault := range []sim.StoreFault{sim.StoreFails, sim.StoreHangs, sim.StoreReadOnly, sim.StoreUnmounted} {
		for _, apart := range []bool{false, true} {
			t.Run(fmt.Sprint(fault, ", apart from the store: ", apart), func(t *testing.T) {
				run(t, sim.Scenario{Seed: 1, VMs: 3, NFS: true, PoolApart: apart, Script: func(c *sim.Cluster) {
					breakStorage(c, fault)
					for range 18 {
						c.Sleep(5 * time.Second)
						expectNoPinning(c)
					}
				}})
			})
		}
	}
}

// breakStorage gives every host of a healthy cluster a fault of the first datastore.
func breakStorage(c *sim.Cluster, fault sim.StoreFault) {
	untilHealthy(c)
	c.Sleep(10 * time.Second)
	for _, h := range c.Hosts() {
		c.BreakDatastore(h, 1, fault)
	}
}

func expectNoPinning(c *sim.Cluster) {
	if said := answersTo(c, "/v1/status", "/v1/vms"); strings.Contains(said, "allowed_hosts=") {
		c.Broken("advice ends a VM's failover: %s", said)
	}
}

func TestStatusSaysThatTheStorageIsFull(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, VMs: 3, NFS: true, Unsettled: true, Script: func(c *sim.Cluster) {
		untilHealthy(c)
		for _, h := range c.Hosts() {
			h.Machine.RunOutOfSpace(sim.VMID(h.N()), fmt.Sprintf("/shared/vm%d.img", h.N()))
		}
		c.Sleep(20 * time.Second)
		st, err := c.Status(c.At(3))
		if err != nil || len(st.Summaries) < 3 {
			c.Broken("want a summary for each VM, got %+v, %v", st.Summaries, err)
			return
		}
		first := st.Summaries[0]
		if !strings.Contains(first.Happened, "the storage of /shared/vm1.img is full") || !strings.HasPrefix(first.Next, "Free space") || first.Command != "virsh resume vm1" {
			c.Broken("the status leads with %+v", first)
		}
		if said := answersTo(c, "/v1/status", "/v1/vms"); strings.Contains(said, "disk error") || strings.Contains(said, "I/O error") {
			c.Broken("a failing disk is blamed in %s", said)
		}
	}})
}
