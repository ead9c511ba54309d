package sim

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// firstSpareNetwork is the number of the network of each host's second address.
const firstSpareNetwork = 20

func (h *Host) addSparePaths() {
	for i := range h.c.s.SparePaths {
		if !h.Witness || i+1 < h.c.s.SparePaths {
			h.Others = append(h.Others, netip.AddrFrom4(address(byte(firstSpareNetwork+i), h.n)))
		}
	}
	h.net.SetAddresses(h.addresses()...)
	if h.Witness && h.c.s.SparePaths > 0 {
		h.net.DropRoute(h.c.hosts[0].Others[len(h.Others)])
	}
}

func (h *Host) addresses() []netip.Addr { return append([]netip.Addr{h.Addr}, h.Others...) }

// addressYAML returns the value of the host's key address, and the key other_addresses if it has any.
func (h *Host) addressYAML() string {
	if len(h.Others) == 0 {
		return h.Addr.String()
	}
	return fmt.Sprintf("%s, other_addresses: %s", h.Addr, strings.ReplaceAll(fmt.Sprint(h.Others), " ", ", "))
}

// AddAddresses gives the machine addresses that the configuration does not have.
func (h *Host) AddAddresses(addrs ...netip.Addr) {
	h.net.SetAddresses(append(h.addresses(), addrs...)...)
}

// onAllPaths extends a fault between first addresses to the spare networks, unless it is exact.
func (c *Cluster) onAllPaths(f cut) cut {
	if f.exact {
		return f
	}
	for _, r := range f.routes {
		from, to := r[0].As4(), r[1].As4()
		for i := range byte(c.s.SparePaths) {
			from[1], to[1] = firstSpareNetwork+i, firstSpareNetwork+i
			f.routes = append(f.routes, [2]netip.Addr{netip.AddrFrom4(from), netip.AddrFrom4(to)})
		}
	}
	return f
}

// PathFault is a fault of one network between the hosts.
type PathFault struct {
	// Network is 0 for the management network, and 1 for the first spare one.
	Network int
	// From and To are the ends that it affects; nil for every host.
	From, To *Host
	OneWay   bool
	// Loss is the share of packets that are lost; 0 for all.
	Loss float64
}

// BreakPath begins such a fault.
func (c *Cluster) BreakPath(p PathFault) (repair func()) {
	ends := func(h *Host) ([]*Host, string) {
		if h == nil {
			return c.hosts, "all"
		}
		return []*Host{h}, string(h.ID)
	}
	senders, from := ends(p.From)
	receivers, to := ends(p.To)
	f := cut{exact: true, loss: p.Loss}
	for _, a := range senders {
		for _, b := range receivers {
			if a == b || p.Network > min(len(a.Others), len(b.Others)) {
				continue
			}
			x, y := a.addresses()[p.Network], b.addresses()[p.Network]
			if f.routes = append(f.routes, [2]netip.Addr{x, y}); !p.OneWay {
				f.routes = append(f.routes, [2]netip.Addr{y, x})
			}
		}
	}
	name := fmt.Sprintf("network %d fails from %s to %s (one way: %t, loss: %.2f)", p.Network, from, to, p.OneWay, p.Loss)
	c.recordFault(true, p.From, name)
	c.setCut(name, &f)
	return func() {
		c.recordFault(false, p.From, name)
		c.setCut(name, nil)
	}
}

// pathFault breaks one network for all hosts, for one, or between two. The BMCs may fail with the
// management network.
func pathFault(c *Cluster, r *rand.Rand) func() {
	p := PathFault{Network: max(0, r.IntN(c.s.SparePaths+2)-1), OneWay: r.IntN(3) == 0}
	for _, end := range []**Host{&p.From, &p.To} {
		if r.IntN(5) < 2 {
			*end = c.anyHost(r)
		}
	}
	if r.IntN(6) == 0 {
		p.Loss = 0.05 + 0.6*r.Float64()
	}
	repair := c.BreakPath(p)
	if p != (PathFault{}) || r.IntN(2) == 0 {
		return repair
	}
	cutBMCs := func(on bool) {
		for _, h := range c.hosts {
			c.CutFromBMCs(h, on)
		}
	}
	cutBMCs(true)
	return func() { repair(); cutBMCs(false) }
}

// pathChaos draws faults of single paths until a time, beside those of Chaos.
func (c *Cluster) pathChaos(until time.Duration) {
	r := rand.New(rand.NewPCG(c.s.Seed, 0x9a7b5))
	for {
		pause := time.Duration(r.ExpFloat64() * float64(20*time.Second))
		if c.Now()+pause >= until {
			return
		}
		c.Sleep(pause)
		c.After(faultKind{least: 300 * time.Millisecond, most: 3 * time.Minute}.length(r), pathFault(c, r))
	}
}

// pathsUnreliable reports whether faults of single paths make a connection come and go, or separate
// two hosts that both reach a third voter.
func (c *Cluster) pathsUnreliable() bool {
	if c.s.SparePaths == 0 {
		return false
	}
	talk := func(a, b *Host) bool { return c.net.Connects(a.Addr, b.Addr) }
	for _, a := range c.hosts {
		for _, b := range c.hosts {
			if !talk(a, b) && (len(c.hosts) == 2 || slices.ContainsFunc(c.hosts, func(o *Host) bool { return talk(a, o) && talk(o, b) })) {
				return true
			}
		}
	}
	return c.lossy()
}
