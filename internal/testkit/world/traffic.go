package world

import (
	"hash/crc32"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

// The addresses of the machines outside the cluster. Clients that are not VMs are behind the router.
const (
	routerMAC = "02:00:00:00:00:01"
	laptopMAC = "02:00:00:00:00:02"
)

// BridgeFault is a way in which a host cuts its guests off while all its links are up. It outlasts reboots.
type BridgeFault string

// The faults of a bridge.
const (
	DropsIP   BridgeFault = "drops IP and passes ARP" // as with Docker's firewall rules, also between its own guests
	DropsIPv4 BridgeFault = "drops IPv4"
	LacksVLAN BridgeFault = "lacks the guests' VLAN" // only its own guests reach each other
)

// BreakBridge sets the fault of the machine's bridges. An empty one repairs them.
func (m *Machine) BreakBridge(f BridgeFault) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.w.runGuests()
	m.bridgeFault = f
}

// CutUplink stops all frames between the machine's guests and the switch, or lets them pass again.
func (m *Machine) CutUplink(cut bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.w.runGuests()
	m.uplinkCut = cut
}

// DetachTaps takes the taps of the machine's VMs out of their bridges, as a restart of its network does, or puts them
// back. A VM that starts or arrives later is attached.
func (m *Machine) DetachTaps(detached bool) {
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	m.w.runGuests()
	for _, v := range m.vms {
		v.qemu.detached = detached
	}
}

// tap has the second in which each kind of frame last passed an interface.
type tap struct {
	sent, sentARP        int64
	sentTo, receivedFrom map[gueststatus.Peer]int64
}

// station is one end of an exchange. For a machine outside the cluster, only mac is set.
type station struct {
	mac string
	m   *Machine
	v   *vm
}

// isReady reports whether the station's network and services are up.
func (s station) isReady() bool { return s.v == nil || s.v.boot.isOver() }

// passesARP reports whether the station's host passes ARP between it and another.
func (s station) passesARP(other station) bool {
	switch {
	case s.v == nil:
		return true
	case s.v.qemu.detached, slices.ContainsFunc(s.v.disks, s.m.gated): // A closed NFS gate also filters the taps.
		return false
	}
	return s.m == other.m || !s.m.uplinkCut && s.m.bridgeFault != LacksVLAN
}

// passesIP reports the same for IP.
func (s station) passesIP(other station, family gueststatus.Family) bool {
	if s.v == nil {
		return true
	}
	filtered := s.m.bridgeFault == DropsIP || s.m.bridgeFault == DropsIPv4 && family == gueststatus.IPv4
	return s.passesARP(other) && !filtered
}

func connected(a, b station, family gueststatus.Family) bool {
	return a.passesIP(b, family) && b.passesIP(a, family)
}

// broadcast records a frame that asks for an address or announces one. IPv6 does that without ARP.
func (s station) broadcast(family gueststatus.Family, second int64) {
	if s.v == nil {
		return
	}
	s.v.qemu.tap.sent = second
	if family == gueststatus.IPv4 {
		s.v.qemu.tap.sentARP = second
	}
}

// send records a unicast IP frame on the sender's tap and, if it arrives, on that of the receiver.
func (s station) send(to station, family gueststatus.Family, second int64) {
	if s.v != nil {
		t := &s.v.qemu.tap
		t.sent = second
		t.sentTo = withFrame(t.sentTo, gueststatus.Peer{Family: family, MAC: to.mac}, second)
	}
	if to.v != nil && connected(s, to, family) {
		t := &to.v.qemu.tap
		t.receivedFrom = withFrame(t.receivedFrom, gueststatus.Peer{Family: family, MAC: s.mac}, second)
	}
}

func withFrame(last map[gueststatus.Peer]int64, peer gueststatus.Peer, second int64) map[gueststatus.Peer]int64 {
	if last == nil {
		last = map[gueststatus.Peer]int64{}
	}
	last[peer] = second
	return last
}

// reachableTime is how many seconds a kernel trusts a neighbour's address without an answer from it.
const reachableTime = 30

// exchange plays one second in which a station talks to another, and reports whether that answered.
func exchange(from, to station, family gueststatus.Family, oneWay bool, second int64) (answered bool) {
	if !from.isReady() {
		return false
	}
	arrives := connected(from, to, family)
	resolves := arrives || family == gueststatus.IPv4 && from.passesARP(to) && to.passesARP(from)
	if !resolves || !to.isReady() {
		from.broadcast(family, second)
		return false
	}
	from.send(to, family, second)
	if arrives && !oneWay {
		to.send(from, family, second)
		return true
	}
	isLocal := from.m == to.m // Observers leave out ARP to a neighbour on the host.
	if family == gueststatus.IPv4 && second%reachableTime == 0 && !isLocal {
		from.broadcast(family, second)
		to.broadcast(family, second)
	}
	return false
}

// longestCatchUp bounds the seconds that runGuests plays at once, after a time in which nobody looked.
const longestCatchUp = 600

// runGuests lets the guests execute up to the present, second by second. It assumes that nothing has changed since
// its last call, so a caller that needs exact times must look every second. The world is locked.
func (w *World) runGuests() {
	now, last := time.Now().Unix(), w.second
	if now <= last {
		return
	}
	w.second = now
	if !w.hasGuests {
		return
	}
	stations := w.stations()
	for second := max(last, now-longestCatchUp) + 1; second <= now; second++ {
		for _, s := range stations {
			w.executeGuest(s, second)
		}
		for id, g := range w.guests {
			talk(stations, id, g.Clients, second)
		}
	}
}

// stations returns the guests that execute. It leaves out stale copies. The world is locked.
func (w *World) stations() map[haven.VMID]station {
	all := map[haven.VMID]station{}
	for _, m := range w.machines {
		for id, v := range m.vms {
			if m.guestExecutes(v) && !v.overtaken {
				all[id] = station{mac: v.firstMAC(), m: m, v: v}
			}
		}
	}
	return all
}

func (v *vm) firstMAC() string {
	if len(v.nics) == 0 {
		return ""
	}
	return v.nics[0].mac
}

// executeGuest plays one second of a guest's boot. The world is locked.
func (w *World) executeGuest(s station, second int64) {
	g := w.guests[s.v.info.ID]
	s.v.boot.age += time.Second
	if g.ResetsAfter > 0 && s.v.boot.age >= g.ResetsAfter {
		w.reset(s.v)
	}
	if !s.v.boot.sendsFirstFrames() {
		return
	}
	s.broadcast(gueststatus.IPv4, second)
	if g.DHCP && s.v.boot.age-s.v.boot.firstFrame < time.Second {
		station{mac: routerMAC}.send(s, gueststatus.IPv4, second)
	}
}

// talk plays one second of the traffic between a guest and its clients.
func talk(stations map[haven.VMID]station, id haven.VMID, clients []Client, second int64) {
	phase := int64(crc32.ChecksumIEEE([]byte(id)))
	for _, c := range clients {
		if !c.talksIn(second + phase) {
			continue
		}
		from, to := station{mac: routerMAC}, stations[id]
		if c.VM != "" {
			from = stations[c.VM]
		}
		if c.Role != Asks {
			from, to = to, from
		}
		switch {
		case from.mac == "": // It does not execute.
		case to.mac != "":
			exchange(from, to, c.Family(), c.Role == Listens, second)
		case from.isReady():
			from.broadcast(c.Family(), second)
		}
	}
}

// Ping sends a request from an operator's laptop to a guest, and reports whether it answered.
func (w *World) Ping(id haven.VMID, family gueststatus.Family) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.runGuests()
	guest := w.stations()[id]
	return guest.mac != "" && exchange(station{mac: laptopMAC}, guest, family, false, w.second+1)
}

// GuestTruth is the real state of a guest that executes.
type GuestTruth struct {
	Host haven.HostID
	// Booted is set once its services are up.
	Booted bool
	// Detached is set if its taps are not ports of their bridges.
	Detached bool
	// CutOff lists the versions of IP that do not pass between it and the router.
	CutOff []gueststatus.Family
}

// GuestTruths returns the state of each guest that executes and has an interface.
func (w *World) GuestTruths() map[haven.VMID]GuestTruth {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.runGuests()
	all := map[haven.VMID]GuestTruth{}
	for id, s := range w.stations() {
		if s.mac == "" {
			continue
		}
		truth := GuestTruth{Host: s.m.id, Booted: s.isReady(), Detached: s.v.qemu.detached}
		for _, family := range families() {
			if !connected(s, station{mac: routerMAC}, family) {
				truth.CutOff = append(truth.CutOff, family)
			}
		}
		all[id] = truth
	}
	return all
}

func families() []gueststatus.Family { return []gueststatus.Family{gueststatus.IPv4, gueststatus.IPv6} }
