package sim

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/testkit/fakehost"
)

// Events of the NFS gate.
const (
	GateCloses What = "gate-closes"
	GateOpens  What = "gate-opens"
	// RevokedReset is a host's own reset after the revocation of its storage lease.
	RevokedReset What = "lease-reset"
)

// resumesWithin is how long NFS traffic may take to resume through a gate that has opened.
const resumesWithin = 250 * time.Millisecond

// nfsGate is the NFS gate of one boot, with the traffic that waits behind it.
type nfsGate struct {
	*fakehost.NFSGate
	h    *Host
	boot haven.BootID
	// stalled is set from the deadline until the traffic has resumed.
	stalled atomic.Bool
	// reported has the VMs whose frames were reported as a violation. It is owned by run.
	reported []haven.VMID
}

// closed reports whether the kernel drops NFS traffic. g may be nil.
func (g *nfsGate) closed() bool { return g != nil && g.Closed() }

// GateClosed reports whether the host's kernel drops NFS traffic. It takes no lock.
func (h *Host) GateClosed() bool { return h.nfsGate.Load().closed() }

// HasGate reports whether the host's kernel has the filters.
func (h *Host) HasGate() bool { return h.nfsGate.Load() != nil }

// LeaseInForce reports whether the host's kernel obeys a deadline.
func (h *Host) LeaseInForce() bool {
	g := h.nfsGate.Load()
	return g != nil && g.State.Deadline() != 0
}

// nfsStalled reports whether NFS requests wait behind the gate. It takes no lock.
func (h *Host) nfsStalled() bool {
	g := h.nfsGate.Load()
	return g != nil && (g.closed() || g.stalled.Load())
}

// gateBlocks reports whether the gate keeps the host's VMs from a disk.
func (h *Host) gateBlocks(disk string) bool {
	return h.GateClosed() && h.c.datastoreAt(disk).access.onNFS
}

// run follows the deadline until the gate is removed, or its boot ends.
func (g *nfsGate) run() {
	for g.h.nfsGate.Load() == g {
		switch closed := g.closed(); {
		case closed && !g.stalled.Load():
			g.stall()
		case closed:
			g.checkFrames()
		case g.stalled.Load():
			g.resume()
		}
		pause := resumesWithin
		if left := g.State.Deadline() - g.Uptime(); left > 0 {
			pause = min(left, time.Second)
		}
		select {
		case <-time.After(pause):
		case <-g.h.c.quit:
			return
		}
	}
}

func (g *nfsGate) stall() {
	g.stalled.Store(true)
	g.h.c.emit(Event{What: GateCloses, Host: g.h.ID, Boot: g.boot, Text: "its storage lease has expired"})
	g.h.c.nfs.delayWrites(g.h, g.boot)
}

// resume lets through what has waited. The kernel makes a new session if the server has ended the old one.
func (g *nfsGate) resume() {
	c := g.h.c
	c.emit(Event{What: GateOpens, Host: g.h.ID, Boot: g.boot, Text: "NFS traffic resumes"})
	g.h.Machine.CheckStaleCopies()
	if !c.nfs.hasSession(g.boot) {
		c.nfs.mount(g.h)
	}
	c.nfs.deliverWrites(g.boot)
	g.stalled.Store(false)
	for _, s := range c.stores {
		s.resume(g.h.ID)
	}
	for _, d := range c.datastores {
		d.access.resume(g.h.ID)
	}
}

// checkFrames checks that a copy behind the closed gate sends no frame while its VM runs elsewhere (P1).
func (g *nfsGate) checkFrames() {
	if g.h.frozen() {
		return
	}
	for _, vm := range g.Unfiltered(g.h.Machine.StaleCopies()) {
		if !slices.Contains(g.reported, vm) {
			g.h.c.check.violate("P1", "%s runs elsewhere, and its copy on %s still sends frames", shortVM(vm), g.h.ID)
			g.reported = append(g.reported, vm)
		}
	}
}

// leaseChaos silences one host after another, so that each returns around the expiry of its lease, the revocation or
// the proof. It has its own generator, so that a seed's other faults stay the same.
func (c *Cluster) leaseChaos(until time.Duration) {
	r := rand.New(rand.NewPCG(c.s.Seed, 0x1ea5e))
	between := func(least, most time.Duration) time.Duration {
		return least + time.Duration(r.Int64N(int64(most-least)))
	}
	for {
		pause, length := between(10*time.Second, 40*time.Second), between(8*time.Second, 22*time.Second)
		if c.Now()+pause+length >= until {
			return
		}
		c.Sleep(pause)
		h := c.anyHypervisor(r)
		c.Silence(h, true)
		c.Sleep(length)
		c.Silence(h, false)
	}
}

// gateHandle is the gate as one process reaches it. It implements selffence.Gate.
type gateHandle struct{ l *processRun }

// state returns the shared state, or nil if the gate is not attached.
func (p gateHandle) state() *lease.State {
	if g := p.l.h.nfsGate.Load(); g != nil && !p.l.dead() {
		return &g.State
	}
	return nil
}

func (p gateHandle) Find() (*lease.State, error) { return p.state(), nil }

func (p gateHandle) Enforce(ctx context.Context, vms selffence.GatedVMs) (*lease.State, error) {
	if err := p.l.gate(ctx); err != nil {
		return nil, err
	}
	h := p.l.h
	g := h.nfsGate.Load()
	if g == nil {
		g = &nfsGate{NFSGate: &fakehost.NFSGate{Machine: h.Machine, Uptime: h.uptimeClock()}, h: h, boot: p.l.boot}
		h.nfsGate.Store(g)
		h.c.wg.Go(g.run)
	}
	g.Filter(vms)
	return &g.State, nil
}

func (p gateHandle) Missed(vms selffence.GatedVMs) error {
	g := p.l.h.nfsGate.Load()
	if g == nil {
		return errors.New("its filters are not attached")
	}
	return g.Missed(vms)
}

func (p gateHandle) Remove() error {
	if err := p.l.gate(context.Background()); err != nil {
		return err
	}
	h := p.l.h
	if h.LeaseInForce() {
		h.c.check.violate("P2", "%s removes its NFS gate while a storage lease is in force", h.ID)
	}
	if g := h.nfsGate.Swap(nil); g != nil && g.stalled.Load() {
		g.resume()
	}
	return nil
}
