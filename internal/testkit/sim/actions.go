package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// This file simulates the actions of users and operators on VMs and hosts.

// newVMs is the most VMs that users create during a scenario.
const newVMs = 3

// userVMs tracks which VMs users have created, started and stopped.
type userVMs struct {
	mu    sync.Mutex
	count int // VMs are numbered from 1 to count
	first int // the number of VMs at the start of the scenario
	// ended holds the VMs that a user has ever stopped. Their desired state is uncertain, because the host may
	// have died before it reported the stop.
	ended map[int]bool
	// starts is how often a user started each VM.
	starts map[int]int
}

func newUserVMs(n int) userVMs {
	return userVMs{count: n, first: n, ended: map[int]bool{}, starts: map[int]int{}}
}

// started adds more, which may be 0, to the count of manual starts of VM n, and returns the total.
func (d *userVMs) started(n, more int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.starts[n] += more
	return d.starts[n]
}

// any returns the number of a random VM.
func (d *userVMs) any(r *rand.Rand) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return 1 + r.IntN(max(1, d.count))
}

// mustRun lists the initial VMs that no user ever stopped.
func (d *userVMs) mustRun() (all []int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for n := 1; n <= d.first; n++ {
		if !d.ended[n] {
			all = append(all, n)
		}
	}
	return all
}

// leaves removes VM n from those that must run at the end, for example because it may leave the cluster.
func (d *userVMs) leaves(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended[n] = true
}

// outside names a hypervisor that is not a member of the cluster.
const outside haven.HostID = "outside"

// TakeOutside migrates VM n from h to a machine outside the cluster, and waits for the result. If fails is
// set, the target loses power midway and the migration must fail.
func (c *Cluster) TakeOutside(h *Host, n int, fails bool) {
	c.outside.PowerOn()
	if fails {
		c.After(time.Second, c.outside.PowerOff)
	}
	c.vms.leaves(n)
	if err := c.World.Migrate(VMID(n), h.Machine, c.outside, 2*time.Second, 0); (err != nil) != fails {
		c.fail("take vm%d outside: %v", n, err)
	}
}

// home returns the host that runs VM n. It returns nil unless the VM is on exactly one machine, and that
// machine is in the cluster.
func (c *Cluster) home(n int) *Host {
	at := c.World.RunsOn(VMID(n))
	if len(at) != 1 {
		return nil
	}
	return c.Host(at[0])
}

// vmLocations returns the hosts on which each VM runs. Call it before viewing the ledger.
func (c *Cluster) vmLocations() map[haven.VMID][]haven.HostID {
	c.vms.mu.Lock()
	count := c.vms.count
	c.vms.mu.Unlock()
	all := map[haven.VMID][]haven.HostID{}
	for n := 1; n <= count; n++ {
		all[VMID(n)] = c.World.RunsOn(VMID(n))
	}
	return all
}

// recordedWithin is the longest time that a healthy cluster may take to record a user's action on a VM.
const recordedWithin = 15 * time.Second

// stopVM shuts a VM down as its user would. If the cluster stays healthy, it later checks that the ledger
// no longer wants the VM running.
func (c *Cluster) stopVM(h *Host, n int) {
	c.vms.mu.Lock()
	c.vms.ended[n] = true
	c.vms.mu.Unlock()
	boot, starts := h.Boot(), c.vms.started(n, 0)
	h.Machine.UserStop(VMID(n), false)
	c.After(recordedWithin, func() {
		switch {
		case !c.healthyFor(recordedWithin), !c.calmFor(recordedWithin), !h.bootIs(boot):
			return
		case c.vms.started(n, 0) > starts, len(c.World.RunsOn(VMID(n))) > 0:
			return
		case h.announcesShutdown(): // The stop looks exactly like one by libvirt-guests, so the VM must return.
			return
		}
		c.Ledger(func(s *ledger.State) {
			if vm := s.VMs[VMID(n)]; vm != nil && vm.Desired == ledger.DesiredRunning {
				c.check.violate("RULE", "vm%d was stopped by its user %s ago, and is wanted running", n, recordedWithin)
			}
		})
	})
}

// calmFor reports whether no Fault or Heal event occurred during the last d.
func (c *Cluster) calmFor(d time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Now()-c.lastFaultChange >= d
}

// newVMAction creates and starts a VM.
func newVMAction(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	if h.Boot() == "" || h.frozen() {
		return nil
	}
	c.vms.mu.Lock()
	full := c.vms.count >= c.vms.first+newVMs
	if !full {
		c.vms.count++
	}
	n := c.vms.count
	c.vms.mu.Unlock()
	if !full {
		c.UserStart(h, n)
	}
	return nil
}

// undefineAction stops a VM and undefines it.
func undefineAction(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	h := c.home(n)
	if h == nil || h.frozen() {
		return nil
	}
	c.emit(Event{What: User, Host: h.ID, VM: VMID(n), Text: fmt.Sprintf("stops vm%d and undefines it", n)})
	c.stopVM(h, n)
	h.Machine.UserUndefine(VMID(n))
	c.check.unseen(VMID(n))
	return nil
}

// maintenanceAction puts a host into maintenance for a while.
func maintenanceAction(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	act := client.Act{By: "sim", Reason: "new fans", WhenPossible: true, VMs: []string{"", "migrate", "migrate", "shutdown"}[r.IntN(4)]}
	if c.Operate("/v1/hosts/"+string(h.ID)+"/maintenance", act) != nil {
		return nil
	}
	return func() { _ = c.Operate("/v1/hosts/"+string(h.ID)+"/maintenance/end", client.Act{By: "sim"}) }
}

// moveAction asks Haven to migrate a VM.
func moveAction(c *Cluster, r *rand.Rand) func() {
	act := client.Act{By: "sim", Reason: "a quieter host", WhenPossible: true}
	if r.IntN(2) == 0 {
		act.To = c.anyHypervisor(r).ID
	}
	_ = c.Operate(fmt.Sprintf("/v1/vms/%s/migrate", VMID(c.vms.any(r))), act)
	return nil
}

// moveFault cuts the power of the source, or of a random hypervisor, during the next migration.
func moveFault(c *Cluster, r *rand.Rand) func() {
	other, after := c.anyHypervisor(r), time.Duration(r.IntN(2000))*time.Millisecond
	source := r.IntN(2) == 0
	var hit atomic.Pointer[Host]
	off := c.On(func(e Event) {
		h := other
		if source {
			h = c.Host(e.Host)
		}
		if e.What == What(world.VMMoves) && hit.CompareAndSwap(nil, h) {
			c.latent("another host dies")
			c.After(after, func() { h.keepOff(true); h.PowerOff(false) })
		}
	})
	return func() {
		off()
		if h := hit.Load(); h != nil {
			h.keepOff(false)
			h.PowerOn()
		}
	}
}

// memoryFault leaves a host next to no memory for VMs.
func memoryFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	c.recordFault(true, h, "is short of memory")
	h.Machine.Memory(uint64(256 + r.IntN(2048)))
	return func() { c.recordFault(false, h, "has memory again"); h.Machine.Memory(hostMiB) }
}

// hungStartFault makes libvirt hang on the next host that starts a VM. The start completes when libvirt
// recovers, whatever the master has decided meanwhile.
func hungStartFault(c *Cluster, _ *rand.Rand) func() {
	var hung atomic.Pointer[Host]
	off := c.On(func(e Event) {
		if e.What == StartCall && hung.CompareAndSwap(nil, c.Host(e.Host)) {
			c.latent("libvirt hangs at a start")
			c.Host(e.Host).HangLibvirt(true)
		}
	})
	return func() {
		off()
		if h := hung.Load(); h != nil {
			c.recordFault(false, h, "its VM manager, which hung at a start, goes on")
			h.HangLibvirt(false)
		}
	}
}

// blackoutFault takes the power from all machines. They come back one by one.
func blackoutFault(c *Cluster, r *rand.Rand) func() {
	c.recordFault(true, nil, "the power of the whole site fails")
	for _, h := range c.hosts {
		h.keepOff(true)
		h.PowerOff(true)
	}
	order := r.Perm(len(c.hosts))
	return func() {
		for i, n := range order {
			c.After(time.Duration(i)*3*time.Second, func() { c.hosts[n].keepOff(false); c.hosts[n].PowerOn() })
		}
	}
}

// shutdownAction shuts a host down as cleanly as other faults allow, and powers it on later.
func shutdownAction(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	boot := h.Boot()
	if boot == "" || h.frozen() {
		return nil
	}
	c.recordFault(true, h, "is shut down by an operator")
	h.keepOff(true)
	c.cleanShutdowns.Add(1)
	c.wg.Go(func() {
		defer c.cleanShutdowns.Done()
		if guests := GuestAction(h.n % 3); guests != LeaveGuests { // The hosts differ in their libvirt-guests.
			h.StopServices(guests)
		} else if err := h.prepareShutdown(); err != nil {
			c.trace.add(Event{At: c.Now(), What: User, Host: h.ID, Text: "goodbye: " + err.Error()})
		}
		if h.bootIs(boot) {
			h.endShutdown()
		}
	})
	return func() { h.keepOff(false); h.PowerOn() }
}

// autostartAction sets libvirt's autostart flag on a VM. Haven takes the flag over immediately only if the
// VM runs and is in the ledger.
func autostartAction(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	h := c.home(n)
	if h == nil || h.frozen() {
		return nil
	}
	c.emit(Event{What: User, Host: h.ID, VM: VMID(n), Text: fmt.Sprintf("wants vm%d to start with its host", n)})
	h.Machine.Autostart(VMID(n), true)
	return nil
}

func pauseFault(c *Cluster, r *rand.Rand) func() { return c.pause(c.vms.any(r), "io-error") }

// pause pauses VM n. It returns a function that tries to resume the VM, unless its host's boot has ended.
func (c *Cluster) pause(n int, reason string) func() {
	h := c.home(n)
	if h == nil {
		return nil
	}
	boot := h.Boot()
	c.recordFault(true, h, fmt.Sprintf("vm%d is paused: %s", n, reason))
	h.Machine.Pause(VMID(n), reason)
	return func() {
		if !h.bootIs(boot) {
			return
		}
		c.recordFault(false, h, fmt.Sprintf("the user of vm%d lets it go on", n))
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := h.Machine.Hypervisor().Resume(ctx, VMID(n)); err != nil {
			c.trace.add(Event{At: c.Now(), What: User, Host: h.ID, Text: err.Error()})
		}
	}
}

// guestFault makes the operating system of a VM hang, on whichever host it runs.
func guestFault(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	c.recordFault(true, nil, fmt.Sprintf("the guest of vm%d hangs", n))
	c.World.Silence(VMID(n))
	return func() { c.recordFault(false, nil, "no guest hangs"); c.World.Silence() }
}
