package sim

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

// cut is a network fault: a set of one-way routes that drop some or all packets.
type cut struct {
	routes [][2]netip.Addr
	// exact limits the fault to these addresses. Otherwise it hits all paths between their machines.
	exact bool
	loss  float64 // the fraction of packets lost; 0 means a complete cut
}

// setCut begins the named network fault, or ends it if f is nil. Faults may overlap, and a route works
// again only when all of its faults have ended.
func (c *Cluster) setCut(name string, f *cut) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f == nil {
		delete(c.cuts, name)
	} else {
		c.cuts[name] = c.onAllPaths(*f)
	}
	c.net.Heal()
	for _, f := range c.cuts {
		for _, r := range f.routes {
			l := c.s.Link
			l.Loss, l.Cut = max(l.Loss, f.loss), f.loss == 0
			c.net.Set(r[0], r[1], &l)
		}
	}
	for _, f := range c.cuts { // A complete cut overrides packet loss.
		for _, r := range f.routes {
			if f.loss == 0 {
				c.net.Set(r[0], r[1], &simnet.Link{Cut: true})
			}
		}
	}
}

// Isolate cuts all of a machine's paths to the others, or puts them back.
func (c *Cluster) Isolate(h *Host, on bool) {
	name := "isolate " + string(h.ID)
	c.recordFault(on, h, "cut off the management network")
	if !on {
		c.setCut(name, nil)
		return
	}
	var f cut
	for _, o := range c.hosts {
		if o != h {
			f.routes = append(f.routes, [2]netip.Addr{h.Addr, o.Addr}, [2]netip.Addr{o.Addr, h.Addr})
		}
	}
	c.setCut(name, &f)
}

// CutOneWay cuts one direction between two machines, or puts it back.
func (c *Cluster) CutOneWay(from, to *Host, on bool) {
	name := fmt.Sprintf("one way %s %s", from.ID, to.ID)
	c.recordFault(on, from, "cannot send to "+string(to.ID))
	if !on {
		c.setCut(name, nil)
		return
	}
	c.setCut(name, &cut{routes: [][2]netip.Addr{{from.Addr, to.Addr}}})
}

// Deafen drops all inbound packets of a machine if inward is set, and all outbound packets otherwise.
func (c *Cluster) Deafen(h *Host, inward, on bool) {
	what := "is heard by nobody"
	if inward {
		what = "hears nobody"
	}
	c.recordFault(on, h, what)
	var f cut
	for _, o := range c.hosts {
		switch {
		case o == h:
		case inward:
			f.routes = append(f.routes, [2]netip.Addr{o.Addr, h.Addr})
		default:
			f.routes = append(f.routes, [2]netip.Addr{h.Addr, o.Addr})
		}
	}
	if on {
		c.setCut(what+string(h.ID), &f)
	} else {
		c.setCut(what+string(h.ID), nil)
	}
}

// Partition cuts the given machines off all others, or ends that.
func (c *Cluster) Partition(some []*Host, on bool) {
	var f cut
	names := []string{"partition"}
	for _, a := range some {
		names = append(names, string(a.ID))
		for _, b := range c.hosts {
			if !slices.Contains(some, b) {
				f.routes = append(f.routes, [2]netip.Addr{a.Addr, b.Addr}, [2]netip.Addr{b.Addr, a.Addr})
			}
		}
	}
	name := strings.Join(names, " ")
	c.recordFault(on, some[0], name)
	if on {
		c.setCut(name, &f)
	} else {
		c.setCut(name, nil)
	}
}

// Lossy drops the given fraction of a machine's packets in both directions.
func (c *Cluster) Lossy(h *Host, share float64, on bool) {
	c.recordFault(on, h, fmt.Sprintf("%.0f %% of its packets are lost", share*100))
	name := "loss " + string(h.ID)
	if !on {
		c.setCut(name, nil)
		return
	}
	f := cut{loss: share}
	for _, o := range c.hosts {
		if o != h {
			f.routes = append(f.routes, [2]netip.Addr{h.Addr, o.Addr}, [2]netip.Addr{o.Addr, h.Addr})
		}
	}
	c.setCut(name, &f)
}

// Store sets the fault of a machine's access to all stores. An empty fault restores access.
func (c *Cluster) Store(h *Host, f StoreFault) {
	c.recordFault(f != "", h, fmt.Sprintf("its storage %s", f))
	for _, s := range c.stores {
		s.set(h.ID, f)
	}
}

// FirstStore is like Store, but affects only the first store, which by default holds the VMs' disks.
func (c *Cluster) FirstStore(h *Host, f StoreFault) {
	c.recordFault(f != "", h, fmt.Sprintf("its way to the first store %s", f))
	c.stores[0].set(h.ID, f)
}

// AllStores calls Store for every machine.
func (c *Cluster) AllStores(f StoreFault) {
	for _, h := range c.hosts {
		c.Store(h, f)
	}
}

// CutFromBMCs makes all BMCs unreachable from h, or reachable again.
func (c *Cluster) CutFromBMCs(h *Host, on bool) {
	c.recordFault(on, h, "cannot reach BMCs")
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bmcNetworkCut[h.ID] = on
}

func (c *Cluster) isCutFromBMCs(h *Host) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bmcNetworkCut[h.ID]
}

// recordFault emits a Fault event if on is set, and a Heal event otherwise. h may be nil.
func (c *Cluster) recordFault(on bool, h *Host, text string) {
	what := Heal
	if on {
		what = Fault
	}
	var id haven.HostID
	if h != nil {
		id = h.ID
	}
	c.emit(Event{What: what, Host: id, Text: text})
}

// HealAll ends every fault. Machines without power boot, agents that are down
// start.
func (c *Cluster) HealAll() {
	c.undoPending()
	if c.s.Cuts {
		c.BreakCuts("")
	}
	c.recordFault(false, nil, "everything")
	c.mu.Lock()
	clear(c.cuts)
	clear(c.bmcNetworkCut)
	c.mu.Unlock()
	c.net.Heal()
	for _, h := range c.hosts {
		for _, s := range c.stores {
			s.set(h.ID, "")
		}
		c.repairDatastores(h)
		h.BMC.repair()
		for _, b := range h.Outlets {
			b.repair()
			b.recordPower(true)
		}
		h.unplugUplink(false)
		h.HangDisk(false)
		h.Freeze(false)
		h.HangLibvirt(false)
		h.full.Store(false)
		h.Machine.Lack()
		h.Machine.Refuse(nil)
		h.Machine.Memory(hostMiB)
		h.BreakConfig(false)
		h.PowerOn()
		h.StartAgent()
	}
	c.cleanShutdowns.Wait()
	for _, h := range c.hosts {
		h.PowerOn() // It was shutting down just now.
	}
}

// Lie makes a machine's BMC always report the given power state. An empty state ends the fault.
func (c *Cluster) Lie(h *Host, state haven.PowerState) {
	c.recordFault(state != "", h, "its BMC always says "+string(state))
	h.BMC.change(func(b *BMC) { b.lies = state })
}

// SlowBMC sets the duration of a BMC's sessions, the age of its readings, the delay of its commands, and
// the number of power-off commands that it ignores.
func (c *Cluster) SlowBMC(h *Host, session, lag, acts time.Duration, ignores int) {
	c.recordFault(true, h, fmt.Sprintf("its BMC takes %s, lags %s, acts after %s and forgets %d commands", session, lag, acts, ignores))
	h.BMC.change(func(b *BMC) { b.takes, b.lag, b.acts, b.ignores = session, lag, acts, ignores })
}

// ConfirmDead confirms, as an operator, that a host is off. It does nothing if the host is running.
func (c *Cluster) ConfirmDead(h *Host) {
	if h.Boot() != "" {
		return
	}
	if err := c.Operate("/v1/hosts/"+string(h.ID)+"/confirm-dead", client.Act{Reason: "seen with own eyes", Force: true}); err != nil {
		c.trace.add(Event{At: c.Now(), What: User, Host: h.ID, Text: err.Error()})
	}
}

// Kill makes a BMC or an outlet stop answering.
func Kill(b *BMC) {
	b.h.c.recordFault(true, b.h, "a board of it answers nobody")
	b.change(func(b *BMC) { b.dead = true })
}

// Light restores a BMC's standby power without booting its machine.
func Light(b *BMC) {
	b.h.c.recordFault(false, b.h, "its board has power again")
	b.h.connectMains()
}

// Slow sets the session duration, the age of readings and the command delay of a BMC or an outlet.
func Slow(b *BMC, session, lag, acts time.Duration) {
	b.h.c.recordFault(true, b.h, "a board of it is slow")
	b.change(func(b *BMC) { b.takes, b.lag, b.acts = session, lag, acts })
}
