package sim_test

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/haven-ha/haven/internal/testkit/sim"
)

const longestPOST = 6 * time.Minute

// drawServers gives the site hardware that takes its time, and VMs that are not easy to place.
func (s *site) drawServers() {
	for _, h := range s.Hosts() {
		hw := sim.Hardware{BMCBoot: s.between(30*time.Second, 2*time.Minute), POST: s.between(time.Minute, longestPOST)}
		switch s.r.IntN(8) {
		case 0:
			hw.Restore = sim.AlwaysOff
		case 1, 2:
			hw.Restore = sim.LastState
		}
		h.SetHardware(hw)
	}
	s.bmcsOnSwitch, s.lateMounts = s.oneIn(2), s.oneIn(3)
	hosts := len(s.Hosts())
	if s.oneIn(3) { // Memory is overcommitted.
		s.pinned = true
		for _, h := range s.Hosts() {
			s.startBallooned(h, h.N()+hosts)
			s.startBallooned(h, h.N()+2*hosts)
		}
	}
	if s.oneIn(3) { // One VM has a local disk.
		s.pinned = true
		home := s.anyHost()
		for _, h := range s.allBut(home) {
			h.Machine.Lack(fmt.Sprintf("%s/vm%d.img", sim.Pool, home.N()))
		}
	}
	s.Sleep(15 * time.Second)
}

// drawChips draws watchdogs that fire on time, late or never.
func drawChips(seed uint64) (chips []sim.Chip) {
	r := rand.New(rand.NewPCG(seed, 19))
	for range 5 {
		chips = append(chips, []sim.Chip{sim.FiresOnTime, sim.FiresLate, sim.NeverFires}[r.IntN(3)])
	}
	return chips
}

// agentDies keeps the agent of a host with an armed watchdog down for longer than its deadline.
func (s site) agentDies() {
	h := s.anyHost()
	if bound := deadlineOf(s.Cluster, h); bound > 0 && h.Up() {
		s.Note(h, "its agent stays crashed")
		h.KillAgent()
		s.Sleep(bound + 10*time.Second)
		h.StartAgent()
		s.awaitStarts()
	}
}

// hostEvents are the events that hit one host or some.
func (s site) hostEvents() []func() {
	blip := func() { s.mainsFail(s.between(200*time.Millisecond, 5*time.Second)) }
	replug := func() { s.mainsFail(s.between(10*time.Second, 3*time.Minute)) }
	ownSwitch := func() { s.portsGoDown(s.someHosts(), 50*time.Second) }
	return []func(){blip, blip, replug, replug, s.kernelsPanic, s.kernelsPanic, s.crashLoop, ownSwitch, ownSwitch}
}

// someHosts draws one host, or any number of them but all.
func (s site) someHosts() (some []*sim.Host) {
	all, n := s.Hosts(), 1
	if s.oneIn(2) {
		n += s.r.IntN(len(all) - 1)
	}
	for _, i := range s.r.Perm(len(all))[:n] {
		some = append(some, all[i])
	}
	return some
}

func (s site) mainsFail(length time.Duration) {
	hosts := s.someHosts()
	s.oneByOne(hosts, 100*time.Millisecond, func(h *sim.Host) { h.PowerOff(true) })
	s.Sleep(length)
	s.oneByOne(hosts, 100*time.Millisecond, (*sim.Host).RestoreMains)
}

func (s site) kernelsPanic() { s.oneByOne(s.someHosts(), 30*time.Second, (*sim.Host).Panic) }

// hang hangs a host's kernel. Only its chip or its BMC can then end that boot, and P2 assumes that one of them does
// (see "A faulty watchdog" in docs/reference/limits.md). So a chip that never fires stays only where Haven can power
// the host off: it has a BMC, and no earlier fault has brought a safety limit or a wait into force.
func (s site) hang(h *sim.Host) {
	canPowerOff := h.BMC.Answers() && s.Count(sim.Fault) == s.guestFaults()
	if h.Chip() == sim.NeverFires && !canPowerOff {
		h.ReplaceChip(sim.FiresLate)
		s.Sleep(time.Second) // It counts from the next feed.
	}
	s.Note(h, "its kernel hangs")
	h.Freeze(true)
}

// crashLoop has a host panic or hang soon after each of three boots, unless it stays off before that.
func (s site) crashLoop() {
	h, hangs := s.anyHost(), s.oneIn(2)
	for range 3 {
		if hangs {
			s.hang(h)
		} else {
			h.Panic()
		}
		s.Sleep(30 * time.Second)
		s.awaitStarts()
		if !h.HasPower() {
			return
		}
	}
}
