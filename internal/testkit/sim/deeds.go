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

// What users and operators do to VMs and hosts, and what is known for certain of it.

// newVMs is how many VMs users make on top of those that were there.
const newVMs = 3

// vmDeeds is what users did to their VMs.
type vmDeeds struct {
	mu    sync.Mutex
	count int // VMs are numbered from 1 to it
	first int // those that were there at the beginning
	// ended are the VMs that a user stopped once. Whether they should run is not
	// always known: the host may have died before anybody heard of it.
	ended map[int]bool
	// starts is how often a user started each VM.
	starts map[int]int
}

func newVMDeeds(n int) vmDeeds {
	return vmDeeds{count: n, first: n, ended: map[int]bool{}, starts: map[int]int{}}
}

// started counts a start by a user and returns how many there were, as it does of none.
func (d *vmDeeds) started(n, more int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.starts[n] += more
	return d.starts[n]
}

// any draws a VM.
func (d *vmDeeds) any(r *rand.Rand) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return 1 + r.IntN(max(1, d.count))
}

// mustRun lists the VMs that no user ever stopped.
func (d *vmDeeds) mustRun() (all []int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for n := 1; n <= d.first; n++ {
		if !d.ended[n] {
			all = append(all, n)
		}
	}
	return all
}

// leaves takes note of a VM that its user takes out of the cluster, or tries to.
func (d *vmDeeds) leaves(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended[n] = true
}

// outside is a machine that runs VMs and is not of the cluster.
const outside haven.HostID = "outside"

// TakeOutside is a user who migrates a VM from a host to a machine that is not of the
// cluster. It returns when the VM runs there, or when that has failed as it should.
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

// home is the only host on which a VM is, if it is of the cluster.
func (c *Cluster) home(n int) *Host {
	at := c.World.RunsOn(VMID(n))
	if len(at) != 1 {
		return nil
	}
	return c.Host(at[0])
}

// whereabouts says where each VM is, before somebody looks at the ledger.
func (c *Cluster) whereabouts() map[haven.VMID][]haven.HostID {
	c.vms.mu.Lock()
	count := c.vms.count
	c.vms.mu.Unlock()
	all := map[haven.VMID][]haven.HostID{}
	for n := 1; n <= count; n++ {
		all[VMID(n)] = c.World.RunsOn(VMID(n))
	}
	return all
}

// heardAfter is how long it takes at most until a well cluster has taken in what a
// user did to a VM.
const heardAfter = 15 * time.Second

// stopVM is a user who shuts a VM down. It must stay so, as soon as anybody heard.
func (c *Cluster) stopVM(h *Host, n int) {
	c.vms.mu.Lock()
	c.vms.ended[n] = true
	c.vms.mu.Unlock()
	boot, starts := h.Boot(), c.vms.started(n, 0)
	h.Machine.UserStop(VMID(n), false)
	c.After(heardAfter, func() {
		if !c.wellFor(heardAfter) || !c.calmFor(heardAfter) || !h.bootIs(boot) || c.vms.started(n, 0) > starts || len(c.World.RunsOn(VMID(n))) > 0 {
			return
		}
		c.Ledger(func(s *ledger.State) {
			if vm := s.VMs[VMID(n)]; vm != nil && vm.Desired == ledger.DesiredRunning {
				c.check.violate("RULE", "vm%d was stopped by its user %s ago, and is wanted running", n, heardAfter)
			}
		})
	})
}

// calmFor says whether no fault, and no deed of a user, began or ended lately.
func (c *Cluster) calmFor(d time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Now()-c.stirred >= d
}

// newVMDeed is a user who makes a VM.
func newVMDeed(c *Cluster, r *rand.Rand) func() {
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

// undefineDeed is a user who ends a VM for good.
func undefineDeed(c *Cluster, r *rand.Rand) func() {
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

// maintenanceDeed is an operator who works on a host.
func maintenanceDeed(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	act := client.Act{By: "sim", Reason: "new fans", WhenPossible: true, VMs: []string{"", "migrate", "migrate", "shutdown"}[r.IntN(4)]}
	if c.Operate("/v1/hosts/"+string(h.ID)+"/maintenance", act) != nil {
		return nil
	}
	return func() { _ = c.Operate("/v1/hosts/"+string(h.ID)+"/maintenance/end", client.Act{By: "sim"}) }
}

// moveDeed is an operator who has a VM moved.
func moveDeed(c *Cluster, r *rand.Rand) func() {
	act := client.Act{By: "sim", Reason: "a quieter host", WhenPossible: true}
	if r.IntN(2) == 0 {
		act.To = c.anyHypervisor(r).ID
	}
	_ = c.Operate(fmt.Sprintf("/v1/vms/%s/migrate", VMID(c.vms.any(r))), act)
	return nil
}

// moveFault takes the power from one end, or from somebody else, while the next VM
// moves.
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
	c.tell(true, h, "is short of memory")
	h.Machine.Memory(uint64(256 + r.IntN(2048)))
	return func() { c.tell(false, h, "has memory again"); h.Machine.Memory(hostMiB) }
}

// hungStartFault makes the VM manager hang that is asked for a start next. The start
// happens when it goes on, whatever was decided meanwhile.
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
			c.tell(false, h, "its VM manager, which hung at a start, goes on")
			h.HangLibvirt(false)
		}
	}
}

// blackoutFault takes the power from all machines. They come back one by one.
func blackoutFault(c *Cluster, r *rand.Rand) func() {
	c.tell(true, nil, "the power of the whole site fails")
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

// shutdownDeed is an operator who shuts a machine down in good order, as far as that
// goes, and switches it on again later.
func shutdownDeed(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	boot := h.Boot()
	if boot == "" || h.frozen() {
		return nil
	}
	c.tell(true, h, "is shut down by an operator")
	h.keepOff(true)
	c.goodbyes.Add(1)
	c.wg.Go(func() {
		defer c.goodbyes.Done()
		if err := h.sayGoodbye(); err != nil {
			c.trace.add(Event{At: c.Now(), What: User, Host: h.ID, Text: "goodbye: " + err.Error()})
		}
		if h.bootIs(boot) {
			h.powerLost("it was shut down")
		}
	})
	return func() { h.keepOff(false); h.PowerOn() }
}

// autostartDeed is a user who wants a VM to start with its host. Only what runs and is
// known to the ledger is taken over at once.
func autostartDeed(c *Cluster, r *rand.Rand) func() {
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

// pause pauses a VM. Its user lets it go on later, if it is still where it was and nobody
// did that before.
func (c *Cluster) pause(n int, reason string) func() {
	h := c.home(n)
	if h == nil {
		return nil
	}
	boot := h.Boot()
	c.tell(true, h, fmt.Sprintf("vm%d is paused: %s", n, reason))
	h.Machine.Pause(VMID(n), reason)
	return func() {
		if !h.bootIs(boot) {
			return
		}
		c.tell(false, h, fmt.Sprintf("the user of vm%d lets it go on", n))
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := h.Machine.Hypervisor().Resume(ctx, VMID(n)); err != nil {
			c.trace.add(Event{At: c.Now(), What: User, Host: h.ID, Text: err.Error()})
		}
	}
}

// guestFault makes the system in one VM hang, wherever it runs.
func guestFault(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	c.tell(true, nil, fmt.Sprintf("the guest of vm%d hangs", n))
	c.World.Silence(VMID(n))
	return func() { c.tell(false, nil, "no guest hangs"); c.World.Silence() }
}
