package sim_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// site draws the events that hit all hosts at once. Each returns when its faults are over.
type site struct {
	*desk
	seed         uint64
	r            *rand.Rand
	bootTakes    time.Duration
	noStartIsDue func() bool
	noRolls      bool
	sensors      bool
	// playWithGuests sets these. Both may be nil.
	guests          *siteGuests
	afterWorkBegins func()
	// drawServers sets these.
	bmcsOnSwitch bool // the BMCs share the hosts' switch
	pinned       bool // some VMs can run only on their own host
	lateMounts   bool // after a blackout, the NAS boots later than the hosts
}

// between draws a time. Each order of magnitude is as likely as the next.
func (s site) between(least, most time.Duration) time.Duration {
	return time.Duration(float64(least) * math.Pow(float64(most)/float64(least), s.r.Float64())).Round(time.Millisecond)
}

func (s site) oneIn(n int) bool   { return s.r.IntN(n) == 0 }
func (s site) anyHost() *sim.Host { return s.Hosts()[s.r.IntN(len(s.Hosts()))] }

// oneByOne does something to each host at a time of its own.
func (s site) oneByOne(hosts []*sim.Host, within time.Duration, do func(*sim.Host)) {
	var wg sync.WaitGroup
	for _, h := range hosts {
		after := s.between(within/100, within)
		wg.Go(func() {
			s.Sleep(after)
			do(h)
		})
	}
	wg.Wait()
}

// wait is Until for something that need not happen.
func (s site) wait(limit time.Duration, ok func() bool) {
	for end := s.Now() + limit; s.Now() < end && !ok(); {
		s.Sleep(time.Second)
	}
}

// awaitStarts changes nothing until the hosts have booted and the VMs have started, or P12 is broken.
func (s site) awaitStarts() {
	s.Sleep(s.bootTakes + 5*time.Second) // A host may have only just been switched on.
	s.wait(2*sim.StartsAfterShutdownWithin, s.noStartIsDue)
	if booting := func() bool { return slices.ContainsFunc(s.Hosts(), (*sim.Host).Booting) }; booting() {
		s.wait(longestPOST+s.bootTakes, func() bool { return !booting() })
		s.awaitStarts()
	}
}

// switchReboots takes all ports down. The switch mostly carries the storage too.
func (s site) switchReboots() { s.portsGoDown(s.Hosts(), 100*time.Second) }

// portsGoDown takes the ports of some hosts down for a while. They return within spread of each other.
func (s site) portsGoDown(hosts []*sim.Host, spread time.Duration) {
	port := s.Silence
	if s.oneIn(4) {
		port = s.Isolate
	}
	s.oneByOne(hosts, time.Second, func(h *sim.Host) {
		port(h, true)
		if s.bmcsOnSwitch {
			s.BMCPort(h, true)
			s.CutFromBMCs(h, true)
		}
	})
	s.Sleep(s.between(5*time.Second, 5*time.Minute))
	if s.bmcsOnSwitch {
		s.oneByOne(hosts, 5*time.Second, func(h *sim.Host) { s.BMCPort(h, false) })
	}
	s.oneByOne(hosts, spread, func(h *sim.Host) {
		port(h, false)
		if s.bmcsOnSwitch {
			s.CutFromBMCs(h, false)
		}
	})
}

// nasReboots stalls or fails all requests. Each client finds the server again at its next retry.
func (s site) nasReboots() {
	fault := sim.StoreHangs
	if s.oneIn(4) {
		fault = sim.StoreFails
	}
	s.AllStores(fault)
	s.Sleep(s.between(5*time.Second, 5*time.Minute))
	s.RestartNFS()
	s.oneByOne(s.Hosts(), time.Minute, func(h *sim.Host) { s.Store(h, "") })
}

func (s site) nasIsSlow() {
	for range 1 + s.r.IntN(3) {
		s.DelayStores(s.between(5*time.Millisecond, 20*time.Second))
		s.Sleep(s.between(10*time.Second, 90*time.Second))
	}
	s.DelayStores(0)
}

// systemDiskFails fills or stalls the system disk of the master, of any host or of all.
func (s site) systemDiskFails() {
	hosts := [][]*sim.Host{{s.at}, {s.anyHost()}, s.Hosts()}[s.r.IntN(3)]
	trouble := (*sim.Host).FillDisk
	if s.oneIn(2) {
		trouble = (*sim.Host).HangDisk
	}
	s.oneByOne(hosts, 10*time.Second, func(h *sim.Host) { s.Note(h, "its system disk fails"); trouble(h, true) })
	s.haven("haven vm set vm1 priority=high", false) // Any change makes the voters write.
	s.Sleep(s.between(20*time.Second, 2*time.Minute))
	s.oneByOne(hosts, 10*time.Second, func(h *sim.Host) { s.Note(h, "its system disk works"); trouble(h, false) })
}

// upsShutsDown shuts the cluster or each host down, until the battery is empty.
func (s site) upsShutsDown() {
	if s.oneIn(3) {
		s.oneByOne(s.Hosts(), 20*time.Second, (*sim.Host).Halt)
	} else {
		_ = s.Operate(client.PathShutdown, client.Act{Reason: "battery low"}) // Without a master, the battery just runs out.
	}
	s.wait(s.between(5*time.Second, 10*time.Minute), func() bool {
		return !slices.ContainsFunc(s.Hosts(), func(h *sim.Host) bool { return h.Boot() != "" })
	})
	s.powerFails()
}

// powerFails is a blackout. Hosts, switch and NAS return in any order, and one host may not come up.
func (s site) powerFails() {
	s.oneByOne(s.Hosts(), 3*time.Second, func(h *sim.Host) { h.PowerOff(true) })
	s.Sleep(s.between(5*time.Second, time.Hour))
	var wg sync.WaitGroup
	late := func(least, most time.Duration, fault func(*sim.Host, bool)) {
		for _, h := range s.Hosts() {
			fault(h, true)
		}
		after := s.between(least, most)
		own := site{desk: s.desk, r: rand.New(rand.NewPCG(s.r.Uint64(), 0))}
		wg.Go(func() {
			s.Sleep(after)
			own.oneByOne(s.Hosts(), 30*time.Second, func(h *sim.Host) { fault(h, false) })
		})
	}
	switch trouble := s.r.IntN(6); {
	case s.lateMounts:
		late(4*time.Minute, 10*time.Minute, s.DelayMounts)
	case trouble == 0:
		late(10*time.Second, 3*time.Minute, s.Silence)
	case trouble == 1:
		late(10*time.Second, 3*time.Minute, s.DelayMounts)
	case trouble == 2: // The NAS checks its disks.
		s.DelayStores(s.between(5*time.Millisecond, 2*time.Second))
	}
	unlucky := s.anyHost()
	boot, repair := s.bootTrouble(unlucky)
	s.oneByOne(s.Hosts(), s.between(2*time.Second, 5*time.Minute), func(h *sim.Host) {
		if h == unlucky {
			boot()
		} else {
			h.RestoreMains()
		}
	})
	wg.Wait()
	s.awaitStarts()
	s.DelayStores(0)
	repair()
}

// bootTrouble draws what happens to a host when the power returns, and how that ends.
func (s site) bootTrouble(h *sim.Host) (boot, repair func()) {
	switch s.r.IntN(7) {
	case 0:
		return func() { s.Note(h, "stays without power") }, h.PowerOn
	case 1:
		return func() { sim.Light(h.BMC) }, h.PowerOn
	case 2:
		hang := func() {
			s.Note(h, "hangs in its boot")
			h.PowerOn()
			s.wait(longestPOST, func() bool { return !h.InPOST() })
			h.Freeze(true)
		}
		return hang, func() { h.Freeze(false); h.PowerOn() }
	case 3:
		return func() { h.BreakConfig(true); h.PowerOn() }, func() { h.BreakConfig(false); h.PowerOn() }
	case 4:
		return func() { s.Note(h, "boots with a full disk"); h.FillDisk(true); h.PowerOn() }, func() { h.FillDisk(false) }
	}
	return h.RestoreMains, func() {}
}
