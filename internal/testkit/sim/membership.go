package sim

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
)

// A scenario with Founders has all its machines from the start. Those that are no members are spare:
// they have no power, and no fault gives them any.

// found gives the founders their first settings, as 'haven init' does, and makes the others spare.
func (c *Cluster) found() {
	if c.s.Founders == 0 {
		return
	}
	seed, err := c.config.Settings().Unset("bootstrap_expect")
	c.must(err)
	if c.s.Init != nil {
		seed = c.initSettings(seed)
		c.config, err = c.config.WithSettings(seed, 1)
		c.must(err)
		c.s.Watchdogs = c.config.Fencing.Watchdog.Device != ""
	}
	for _, h := range c.hosts[c.s.Founders:] {
		h.spare.Store(true)
		seed, err = seed.Unset(config.HostKey(h.ID, ""))
		c.must(err)
	}
	for _, h := range c.Members() {
		h.SetCache(&config.Cache{Version: 1, Seed: true, Settings: seed})
	}
}

// Members returns the machines that are not spare.
func (c *Cluster) Members() []*Host {
	return slices.DeleteFunc(slices.Clone(c.hosts), func(h *Host) bool { return h.spare.Load() })
}

// memberHypervisors returns those of the members that run VMs.
func (c *Cluster) memberHypervisors() []*Host {
	return slices.DeleteFunc(c.Members(), func(h *Host) bool { return h.Witness })
}

// Enlist has the master add a host to the settings, as a join does. The host stays spare.
func (c *Cluster) Enlist(h *Host) error {
	m := c.Master()
	if m == nil || m.Agent() == nil {
		return errNoMaster
	}
	own := maps.Clone(c.config.Settings())
	maps.DeleteFunc(own, func(key, _ string) bool { id, _, _ := config.SplitHostKey(key); return id != h.ID })
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	_, err := m.Agent().Settings().Change(ctx, settings.Request{Set: own, By: "sim", Admin: true, Force: true, Origin: members.OriginJoin})
	c.trace.add(Event{At: c.Now(), What: User, Host: h.ID, Text: fmt.Sprintf("joins: %v", err)})
	return err
}

// masterSettings returns the settings in the master's ledger.
func (c *Cluster) masterSettings() (config.Cache, bool) {
	if m := c.Master(); m != nil {
		if a := m.Agent(); a != nil {
			return a.Settings().Latest()
		}
	}
	return config.Cache{}, false
}

// Install starts a host that was enlisted, with the master's settings.
func (c *Cluster) Install(h *Host) {
	if cache, ok := c.masterSettings(); ok {
		h.install(cache)
	}
}

// replaceRevokedCertificate gives a host that was removed a new certificate, as a join does.
func (h *Host) replaceRevokedCertificate() {
	if !slices.ContainsFunc(h.c.hosts, func(other *Host) bool { return other.creds.CheckRevoked(h.creds.ID()) != nil }) {
		return
	}
	pass(time.Second) // Certificates are dated in whole seconds.
	pair, err := h.ca.IssueHost(h.ID, []netip.Addr{h.Addr}, pki.DefaultHostLifetime)
	h.c.must(err)
	h.c.must(h.creds.Replace(pair))
}

func (h *Host) install(cache config.Cache) {
	h.replaceRevokedCertificate()
	h.SetCache(&cache)
	h.mu.Lock()
	h.stopped, h.disk.removed = false, false
	h.mu.Unlock()
	h.spare.Store(false)
	h.PowerOn()
}

// Scrap powers off a host that was removed, and wipes it. It can join again.
func (h *Host) Scrap() {
	h.spare.Store(true)
	h.powerLost("it is no member any more")
	pass(2 * lingerTime)
	h.LoseData()
	h.loseGuardCopy()
}

// Join adds a host, and waits until it has registered.
func (c *Cluster) Join(h *Host) bool {
	if !c.Until(string(h.ID)+" to be enlisted", time.Minute, func() bool { return c.Enlist(h) == nil }) {
		return false
	}
	c.Install(h)
	return c.Until(string(h.ID)+" to register", time.Minute, func() (ok bool) {
		c.Ledger(func(s *ledger.State) { ok = s.Hosts[h.ID] != nil })
		return ok
	})
}

// PathRemove is the route that removes a host.
func PathRemove(h *Host) string { return "/v1/hosts/" + string(h.ID) + "/remove" }

// Listed reports whether a host is in the master's settings, or there is no master.
func (c *Cluster) Listed(h *Host) bool {
	cache, ok := c.masterSettings()
	return !ok || slices.Contains(cache.Settings.Hosts(), h.ID)
}

// endRemoved is what the service manager does after a removed agent has ended.
func (h *Host) endRemoved() {
	h.mu.Lock()
	p := h.helper
	h.helper, h.stopped, h.disk.removed = nil, true, true
	h.mu.Unlock()
	p.kill()
}

// Churn adds and removes hosts at random for a while, and keeps at least three. It then heals all
// faults, and ends what is under way.
func (c *Cluster) Churn(length time.Duration) (changes int) {
	r, seen := rand.New(rand.NewPCG(c.s.Seed, 0x6d656d62)), uint64(0)
	for end := c.Now() + length; c.Now() < end; {
		c.Sleep(time.Duration(r.ExpFloat64() * float64(8*time.Second)))
		changes += c.followSettings(&seen)
		c.changeMembers(r)
	}
	c.HealAll()
	c.Until("the end of the removal", settleWithin, func() bool {
		c.Sleep(5 * time.Second)
		c.repair()
		h := c.removing()
		if h != nil {
			_ = c.Operate(PathRemove(h), client.Act{Cancel: true})
		}
		c.Sleep(5 * time.Second)
		changes += c.followSettings(&seen)
		return h == nil && c.Master() != nil && c.removing() == nil
	})
	return changes
}

func (c *Cluster) removing() (h *Host) {
	c.Ledger(func(s *ledger.State) {
		if r := s.HostBeingRemoved(); r != nil {
			h = c.Host(r.ID)
		}
	})
	return h
}

func (c *Cluster) withProof() (n int) {
	c.Ledger(func(s *ledger.State) {
		for _, h := range s.Hosts {
			if h.ConfirmedOff() {
				n++
			}
		}
	})
	return n
}

// changeMembers makes one request, which may be refused or stay without an answer.
func (c *Cluster) changeMembers(r *rand.Rand) {
	h, n := c.anyHost(r), len(c.memberHypervisors())
	if m := c.Master(); m != nil && r.IntN(4) == 0 {
		h = m
	}
	switch leaving := c.removing(); {
	case h.spare.Load():
		_ = c.Enlist(h)
	case leaving != nil && r.IntN(8) == 0:
		_ = c.Operate(PathRemove(leaving), client.Act{Cancel: true})
	case leaving == nil && n > 3 && c.withProof() < 2: // Of two, one could be the last host that the other knows.
		_ = c.Operate(PathRemove(h), client.Act{Drain: true})
	}
}

// followSettings starts the machines that were enlisted and scraps those that were removed. It
// returns how many there were.
func (c *Cluster) followSettings(seen *uint64) (changes int) {
	cache, ok := c.masterSettings()
	if !ok || cache.Version < *seen { // A master that is cut off may be behind.
		return 0
	}
	*seen = cache.Version
	listed := cache.Settings.Hosts()
	for _, h := range c.hosts {
		switch is := slices.Contains(listed, h.ID); {
		case is && h.spare.Load():
			h.install(cache)
		case !is && !h.spare.Load():
			c.Sleep(10 * time.Second) // It runs on with its old list.
			h.Scrap()
		default:
			continue
		}
		changes++
	}
	return changes
}

// UserStop shuts a VM down as its user would.
func (c *Cluster) UserStop(n int) { c.stopVM(c.home(n), n) }
