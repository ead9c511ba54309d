package sim

import (
	"math/rand/v2"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// StartBesideTarget begins the fault of that name for one VM.
func (c *Cluster) StartBesideTarget(n int) {
	startBesideTarget(c, rand.New(rand.NewPCG(1, 1)), nil, n)
}

// Events returns the events of the ledger that a host's agent keeps.
func (c *Cluster) Events(h *Host) (all []client.Event, err error) {
	_, err = c.Listen(h, client.EventQuery{Latest: 4096}, func(e client.Event) error {
		all = append(all, e)
		return nil
	})
	return all, err
}

// Listen passes on the events that a host's agent streams, and returns the ID of the last.
func (c *Cluster) Listen(h *Host, q client.EventQuery, each func(client.Event) error) (last string, err error) {
	return c.api.Events(c.t.Context(), h.ID, q, each)
}

// LoseLog deletes the Raft log of a host whose agent is down.
func (h *Host) LoseLog() { h.raft.Wipe() }

// StallShutdown announces a shutdown that gets no further than stopping the agent and, unless
// keepHelper is set, the helper.
func (h *Host) StallShutdown(keepHelper bool) {
	h.c.must(h.prepareShutdown())
	h.KillAgent()
	if !keepHelper {
		h.KillHelper()
	}
}

// Frozen reports whether the machine hangs.
func (h *Host) Frozen() bool { return h.frozen() }

// AskingForPower tells the checker that an operator may ask an agent to switch a host on, until done is called.
func (c *Cluster) AskingForPower(at, host *Host) (done func()) {
	c.check.operatorAsks(askedOn{at.ID, host.ID})
	return func() { c.check.operatorAsks(askedOn{}) }
}

// Definition returns the XML of the n-th VM.
func (c *Cluster) Definition(n int) []byte { return c.definition(n) }

// Replace gives the BMC another GUID.
func (b *BMC) Replace() { b.change(func(b *BMC) { b.guid = "cc234567-89ab-cdef-a123-456789abcd09" }) }

// Chip returns how the host's watchdog device behaves.
func (h *Host) Chip() Chip { return h.watchdog.chip() }

// Answers reports whether the host has a BMC, and that works.
func (b *BMC) Answers() bool { return b.answers() }

// WaitForHungGuests returns how long a VM's start waits in vain for those VMs before it whose guests hang after each boot.
func (c *Cluster) WaitForHungGuests(id haven.VMID) (wait time.Duration) {
	for first := c.rules[id].after; first > 0; first = c.rules[VMID(first)].after {
		if c.World.Silenced(VMID(first)) {
			wait += afterTimeout
		}
	}
	return wait
}

// ShortVM returns a VM's short name, such as vm1.
func ShortVM(id haven.VMID) string { return shortVM(id) }

// Supervised says for each host whether its agent works, and reaches a master that can commit.
func (c *Cluster) Supervised() map[haven.HostID]bool {
	all := map[haven.HostID]bool{}
	for i, h := range c.siteState().hosts {
		all[c.hosts[i].ID] = h.agent && h.nearMaster
	}
	return all
}

// KeptVMs counts the orders and the autostart records on a host's disk.
func (h *Host) KeptVMs() (orders, autostarts int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.disk.orders.VMs), len(h.disk.taken)
}
