package sim

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/netwatch"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/hostinfo/uplink"
	"github.com/haven-ha/haven/internal/netx/ether"
)

// UplinkFault is what is wrong with the link from a host's guest bridge to the switch.
type UplinkFault string

// The faults of an uplink. Only the probe finds the last two.
const (
	NoCarrier    UplinkFault = "has no carrier"
	DropsFrames  UplinkFault = "drops all frames"
	SendsNothing UplinkFault = "drops outgoing frames"
)

// guestUplink is a host's port on the guests' switch.
type guestUplink struct {
	mu        sync.Mutex
	fault     UplinkFault
	unplugged bool // see Silence
	queue     []ether.Frame
}

const uplinkQueue = 64

// BreakUplink sets the fault of a host's uplink. An empty one repairs it.
func (c *Cluster) BreakUplink(h *Host, f UplinkFault) {
	if c.recordFault(f != "", h, "its guests' uplink "+string(f)); f != "" {
		c.undoOnce(func() { c.BreakUplink(h, "") })
	}
	h.changeUplink(func(u *guestUplink) { u.fault = f })
}

// unplugUplink stops the traffic of a host's guests along with its other cables, or lets it pass again.
func (h *Host) unplugUplink(unplugged bool) {
	h.changeUplink(func(u *guestUplink) { u.unplugged = unplugged })
}

// changeUplink applies a change to the guests' traffic too. No client gets an answer if one direction is lost.
func (h *Host) changeUplink(change func(*guestUplink)) {
	u := &h.uplink
	u.mu.Lock()
	defer u.mu.Unlock()
	change(u)
	h.Machine.CutUplink(u.fault != "" || u.unplugged)
}

// UplinkFault returns the present fault of the host's uplink.
func (h *Host) UplinkFault() UplinkFault {
	h.uplink.mu.Lock()
	defer h.uplink.mu.Unlock()
	return h.uplink.fault
}

// uplinkChaos breaks, flaps and repairs uplinks. It has its own generator, so that a seed's other faults stay the same.
func (c *Cluster) uplinkChaos(until time.Duration) {
	r := rand.New(rand.NewPCG(c.s.Seed, 0x9e57))
	pause := func(most int) bool {
		c.Sleep(min(time.Duration(1+r.IntN(most))*time.Second, until-c.Now()))
		return c.Now() < until
	}
	for pause(20) {
		f := []UplinkFault{NoCarrier, NoCarrier, DropsFrames, SendsNothing}[r.IntN(4)]
		some, flaps := r.Perm(c.s.Hosts)[:max(1, r.IntN(2*c.s.Hosts)-c.s.Hosts+1)], []int{1, 1, 4}[r.IntN(3)]
		for i := range 2 * flaps {
			for _, n := range some {
				c.BreakUplink(c.hosts[n], []UplinkFault{f, ""}[i%2])
			}
			if !pause([]int{120 / flaps, 10}[i%2]) {
				return
			}
		}
	}
}

// LeaveUplinkFaults takes the carrier from some hosts in a third of the seeds, and names those faults.
func (c *Cluster) LeaveUplinkFaults() (faults []string) {
	r := rand.New(rand.NewPCG(c.s.Seed, 0x9e57))
	if r.IntN(3) > 0 {
		return nil
	}
	for _, n := range r.Perm(c.s.Hosts)[:1+r.IntN(c.s.Hosts)] {
		c.BreakUplink(c.hosts[n], NoCarrier)
		faults = append(faults, "uplink of "+string(c.hosts[n].ID))
	}
	return faults
}

// guestPort is the guests' bridge as one agent reaches it.
type guestPort struct{ l *processRun }

func (p guestPort) Read(ctx context.Context, networks []haven.GuestNetwork) []uplink.Result {
	all := make([]uplink.Result, len(networks))
	if p.l.gate(ctx) != nil {
		return all
	}
	for i, n := range networks {
		all[i] = uplink.Result{Carrier: guestnet.CarrierUp, Detail: "eth1 has a carrier", Physical: true, Devices: []string{guestBridge}, VLAN: n.VLAN}
		if p.l.h.UplinkFault() == NoCarrier {
			all[i].Carrier, all[i].Detail = guestnet.CarrierDown, "eth1 has no carrier"
		}
		if p.l.h.c.s.IsolatedBridge {
			all[i] = uplink.Result{Carrier: guestnet.NoUplink}
		}
	}
	return all
}

func (p guestPort) Open(string) (netwatch.Socket, error) {
	_, _, err := p.Receive() // A new socket has no earlier frames.
	return p, err
}

func (p guestPort) Address() [6]byte { return [6]byte{2, 5: byte(p.l.h.N())} }
func (guestPort) Close() error       { return nil }

func (p guestPort) Send(f ether.Frame) error {
	if p.l.dead() || p.l.h.UplinkFault() != "" {
		return nil
	}
	for _, h := range p.l.h.c.hosts {
		u := &h.uplink
		u.mu.Lock()
		if h != p.l.h && (u.fault == "" || u.fault == SendsNothing) && len(u.queue) < uplinkQueue {
			u.queue = append(u.queue, f)
		}
		u.mu.Unlock()
	}
	return nil
}

func (p guestPort) Receive() (frames []ether.Frame, complete bool, _ error) {
	if err := p.l.gate(context.Background()); err != nil {
		return nil, false, err
	}
	u := &p.l.h.uplink
	u.mu.Lock()
	defer u.mu.Unlock()
	frames, u.queue = u.queue, nil
	return frames, len(frames) < uplinkQueue, nil
}
