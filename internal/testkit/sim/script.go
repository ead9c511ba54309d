package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// Now is the time since the cluster was built.
func (c *Cluster) Now() time.Duration { return time.Since(c.begun) }

// Rand returns the scenario's seeded random generator.
func (c *Cluster) Rand() *rand.Rand { return c.rng }

// Hosts returns all machines, hypervisors first.
func (c *Cluster) Hosts() []*Host { return c.hosts }

// Host finds a machine by name.
func (c *Cluster) Host(id haven.HostID) *Host {
	for _, h := range c.hosts {
		if h.ID == id {
			return h
		}
	}
	return nil
}

// At returns the n-th machine, from 1.
func (c *Cluster) At(n int) *Host { return c.hosts[n-1] }

// After does f when d has passed, unless the simulation ended before.
func (c *Cluster) After(d time.Duration, f func()) {
	c.wg.Go(func() {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
			f()
		case <-c.quit:
		}
	})
}

// Sleep lets virtual time pass.
func (c *Cluster) Sleep(d time.Duration) { pass(d) }

// pass sleeps in virtual time. In real time it takes only as long as the work simulated meanwhile.
func pass(d time.Duration) {
	time.Sleep(d) //nolint:forbidigo // what is simulated must not depend on who waits for it
}

// On calls f at every event until off is called. f runs synchronously in the goroutine that emits the
// event, so it must not block or query the world. It may kill agents.
func (c *Cluster) On(f func(Event)) (off func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hookN++
	n := c.hookN
	c.hooks[n] = f
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.hooks, n)
	}
}

// Broken records a failed expectation of a script, which fails the run.
func (c *Cluster) Broken(format string, args ...any) { c.fail(format, args...) }

// Note records a fault in the transcript.
func (c *Cluster) Note(h *Host, text string) { c.recordFault(true, h, text) }

// Until polls until ok returns true. After limit it fails the run and returns false.
func (c *Cluster) Until(what string, limit time.Duration, ok func() bool) bool {
	for end := time.Now().Add(limit); ; {
		if ok() {
			return true
		}
		if time.Now().After(end) {
			c.fail("waited %s in vain for %s", limit, what)
			return false
		}
		pass(50 * time.Millisecond)
	}
}

// Master returns the host whose agent is master and ready, or nil. It ignores frozen hosts, and prefers
// the newer term if two agents claim the role.
func (c *Cluster) Master() *Host {
	var best *Host
	var term haven.Term
	for _, h := range c.hosts {
		if t, ok := h.leads(); ok && (best == nil || term.Older(t)) && !h.frozen() {
			best, term = h, t
		}
	}
	return best
}

// Ledger calls f with the most up-to-date copy of the ledger. It returns false if no agent runs.
func (c *Cluster) Ledger(f func(s *ledger.State)) bool {
	best := c.furthest()
	if best == nil {
		return false
	}
	best.View(func(s *ledger.State, _ ledger.Position) { f(s) })
	return true
}

// furthest returns the ledger with the highest applied index, or nil if no agent runs.
func (c *Cluster) furthest() (best *ledger.Store) {
	var at ledger.Position
	for _, h := range c.hosts {
		a := h.Agent()
		if a == nil {
			continue
		}
		a.Ledger().View(func(_ *ledger.State, p ledger.Position) {
			if best == nil || p.Index > at.Index {
				best, at = a.Ledger(), p
			}
		})
	}
	return best
}

// VMID returns the UUID of the n-th VM, counting from 1.
func VMID(n int) haven.VMID {
	return haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", n))
}

// UserStart starts a VM as its user does. It does not wait for the start guard, if there is one.
func (c *Cluster) UserStart(h *Host, n int) {
	if c.s.Guard {
		c.wg.Go(func() { _ = c.GuardedStart(h, n) }) // The transcript has the error.
		return
	}
	c.vms.started(n, 1)
	c.emit(Event{What: User, Host: h.ID, VM: VMID(n), Text: fmt.Sprintf("starts vm%d", n)})
	if _, err := h.Machine.UserStart(c.definition(n)); err != nil {
		c.trace.add(Event{At: c.Now(), What: User, Host: h.ID, Text: err.Error()})
	}
}

// Operate posts an operator's request to the master.
func (c *Cluster) Operate(path string, act any) error {
	m := c.Master()
	if m == nil {
		return errNoMaster
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	err := c.api.Post(ctx, m.ID, path, act, nil)
	c.trace.add(Event{At: c.Now(), What: User, Host: m.ID, Text: fmt.Sprintf("operator: %s: %v", path, err)})
	return err
}

// SendRequest sends an operator's request to one agent, whether or not there is a master.
func (c *Cluster) SendRequest(h *Host, path string, act, into any) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return c.api.Post(ctx, h.ID, path, act, into)
}

// FenceOn asks one agent to switch a host on.
func (c *Cluster) FenceOn(at, host *Host, act client.Act) (answer client.FenceAnswer, err error) {
	c.check.operatorAsks(askedOn{at.ID, host.ID})
	defer c.check.operatorAsks(askedOn{})
	err = c.SendRequest(at, "/v1/hosts/"+string(host.ID)+"/fence/on", act, &answer)
	return answer, err
}

// Status returns the status as the agent on h reports it.
func (c *Cluster) Status(h *Host) (st client.Status, err error) {
	err = c.Ask(h, "/v1/status", &st)
	return st, err
}

// Ask sends a GET request to the agent on h and decodes the response.
func (c *Cluster) Ask(h *Host, path string, into any) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	return c.api.Get(ctx, h.ID, path, into)
}

// Voters returns the Raft voters according to the master, or nil if no master answers.
func (c *Cluster) Voters() (voters []haven.HostID) {
	m := c.Master()
	if m == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	var r client.Raft
	if c.api.Get(ctx, m.ID, "/v1/raft", &r) != nil {
		return nil
	}
	for _, s := range r.Servers {
		if s.Voter {
			voters = append(voters, s.Host)
		}
	}
	return voters
}

// Count says how many events of a kind have happened so far.
func (c *Cluster) Count(what What) int {
	c.trace.mu.Lock()
	defer c.trace.mu.Unlock()
	n := 0
	for _, e := range c.trace.events {
		if e.What == what {
			n++
		}
	}
	return n
}

// Once calls do at the first event that matches, as On does.
func (c *Cluster) Once(match func(Event) bool, do func(Event)) {
	var once sync.Once
	var off func()
	off = c.On(func(e Event) {
		if match(e) {
			once.Do(func() {
				go off()
				do(e)
			})
		}
	})
}

// Is matches events of a kind.
func Is(what What) func(Event) bool { return func(e Event) bool { return e.What == what } }

// Recovered waits until each given VM has been restarted and runs on exactly one host.
func (c *Cluster) Recovered(limit time.Duration, vms ...int) bool {
	return c.Until(fmt.Sprintf("VMs %v running elsewhere", vms), limit, func() bool {
		ok := true
		c.Ledger(func(s *ledger.State) {
			for _, n := range vms {
				vm := s.VMs[VMID(n)]
				ok = ok && vm != nil && vm.Phase == ledger.PhaseOwned && vm.Epoch > 1
			}
		})
		for _, n := range vms {
			ok = ok && len(c.World.RunsOn(VMID(n))) == 1
		}
		return ok
	})
}

// Calm sleeps for d and checks that Haven sends no power-off and starts no VM meanwhile.
func (c *Cluster) Calm(d time.Duration) {
	offs, starts := c.Count(BMCOff), c.Count(StartCall)
	c.Sleep(d)
	if n := c.Count(BMCOff) - offs; n > 0 {
		c.check.violate("P4", "%d power commands in a time that asks for none", n)
	}
	if n := c.Count(StartCall) - starts; n > 0 {
		c.check.violate("P4", "%d starts in a time that asks for none", n)
	}
}

// Verdict returns the verdict of the host's open incident, or "" if there is none.
func (c *Cluster) Verdict(h *Host) (v haven.Verdict) {
	c.Ledger(func(s *ledger.State) {
		for _, in := range s.OpenIncidents() {
			if in.Host == h.ID {
				v = in.Verdict
			}
		}
	})
	return v
}

// Follower returns a hypervisor that is not master.
func (c *Cluster) Follower() *Host {
	m := c.Master()
	for _, h := range c.hosts {
		if h != m && !h.Witness {
			return h
		}
	}
	return nil
}

// N is the number of a host, from 1.
func (h *Host) N() int { return h.n + 1 }
