package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// GuardedStart defines the n-th VM on a host and starts it by hand, if the start guard allows that.
func (c *Cluster) GuardedStart(h *Host, n int) error {
	return c.startThrough(h.hook, h, n, c.definition(n))
}

func (c *Cluster) startThrough(check world.Hook, h *Host, n int, xml []byte) error {
	c.vms.started(n, 1)
	c.emit(Event{What: User, Host: h.ID, VM: VMID(n), Text: fmt.Sprintf("asks libvirt to start vm%d", n)})
	err := h.Machine.HookedStart(VMID(n), xml, func(vm haven.VMInfo, xml []byte) error {
		err := check(vm, xml)
		if err == nil {
			c.noteGuardedStart(h, vm.ID)
		}
		return err
	})
	if err != nil {
		c.trace.add(Event{At: c.Now(), What: User, Host: h.ID, VM: VMID(n), Text: fmt.Sprintf("cannot start vm%d: %q", n, err)})
	}
	return err
}

// handStartEvery is the mean time between two starts by hand that wait for no event.
const handStartEvery = 10 * time.Second

// handStarter is users who start any VM on any host, wherever it runs and whatever is broken.
type handStarter struct {
	c     *Cluster
	until time.Duration

	mu     sync.Mutex
	r      *rand.Rand          // its own, so that the seed's faults stay the same
	lapsed map[haven.VMID]bool // VMs whose protection has ended once
}

// startByHandUntil draws starts by hand at random times, and right after the steps of failovers
// and migrations.
func (c *Cluster) startByHandUntil(until time.Duration) {
	u := &handStarter{c: c, until: until, r: rand.New(rand.NewPCG(c.s.Seed, 1<<41)), lapsed: map[haven.VMID]bool{}}
	c.On(u.react)
	u.next()
	c.wg.Go(u.startFromOldState)
}

func (u *handStarter) next() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if wait := time.Duration(u.r.ExpFloat64() * float64(handStartEvery)); u.c.Now()+wait < u.until {
		u.draw(u.c.vms.any(u.r), wait)
		u.c.After(wait, u.next)
	}
}

func (u *handStarter) react(e Event) {
	u.mu.Lock()
	defer u.mu.Unlock()
	id, matters := e.VM, slices.Contains([]What{StartCall, What(world.VMEnds), What(world.VMMoves)}, e.What)
	switch cmd := e.Command.(type) {
	case ledger.ForgetVM:
		u.lapsed[cmd.VM] = true
	case ledger.UnprotectVM:
		u.lapsed[cmd.VM] = true
	case ledger.CommitOrder:
		id, matters = cmd.Order.VM, true
	case ledger.FreeVM:
		id, matters = cmd.VM, true
	case ledger.ProveDead, ledger.FreeFenced, ledger.RegisterHost:
		id, matters = VMID(1+u.r.IntN(u.c.s.VMs)), true
	}
	if !matters || u.r.IntN(3) > 0 {
		return
	}
	for n := 1; n <= u.c.s.VMs+newVMs; n++ {
		if VMID(n) == id {
			u.draw(n, time.Duration(u.r.Int64N(int64(time.Millisecond)<<u.r.IntN(14)))) // up to 8 s
		}
	}
}

// draw starts a VM after some time, on one host or on two at once.
func (u *handStarter) draw(n int, after time.Duration) {
	c := u.c
	for range 1 + u.r.IntN(3)/2 {
		h := c.anyHypervisor(u.r)
		c.After(after, func() {
			// The user first tries what the host has, however old that is.
			if u.start(h, n, nil) {
				u.start(h, n, c.definition(n))
			}
		})
	}
}

// start starts a VM by hand. It first defines the VM, unless xml is nil. It reports whether the start
// failed for lack of the right definition.
func (u *handStarter) start(h *Host, n int, xml []byte) bool {
	c := u.c
	check := func(vm haven.VMInfo, xml []byte) error {
		covered := u.covered(h, n)
		if err := h.hook(vm, xml); err != nil || covered && u.covered(h, n) {
			return err
		}
		return errors.New("its user gives up, because the guard cannot know of it")
	}
	if c.Now() >= u.until || c.ended.Load() || !u.covered(h, n) {
		return false
	}
	err := c.startThrough(check, h, n, xml) // The world checks the outcome.
	return errors.Is(err, haven.ErrNotFound) || strings.Contains(fmt.Sprint(err), "its definition here")
}

// covered reports whether the guard must prevent a second copy. It need not for a VM that is not
// protected or has left the cluster, nor on a host that has yet to learn of the protection: see
// docs/reference/limits.md.
func (u *handStarter) covered(h *Host, n int) (protected bool) {
	c, id := u.c, VMID(n)
	if slices.Contains(c.World.RunsOn(id), outside) {
		return false
	}
	u.mu.Lock()
	always := n <= c.s.VMs && !u.lapsed[id]
	u.mu.Unlock()
	h.mu.Lock()
	lost := h.disk.guardLost
	h.mu.Unlock()
	if always && !lost {
		return true
	}
	c.Ledger(func(s *ledger.State) { protected = s.VMs[id] != nil && !s.VMs[id].Unprotected })
	return protected && h.guardState().RefusesUncheckedStart(id)
}
