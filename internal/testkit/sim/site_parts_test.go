package sim_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/hardware"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// siteParts draws trouble for the parts of a site's hosts.
type siteParts struct {
	// site has a generator of its own, so that a seed's other draws stay the same.
	site
	check *partCheck
}

// playWithParts plays a site's events, and trouble with the parts of its hosts before or during them.
func (s site) playWithParts(play func(site)) {
	if !s.sensors {
		play(s)
		return
	}
	p := &siteParts{site: s, check: s.checkParts()}
	defer p.check.stop()
	p.r = rand.New(rand.NewPCG(s.seed, 0xfa17))
	hasBMCs := len(p.hardwareOf(p.At(1)).GoodOf(haven.PartFan)) > 0
	switch kind := p.r.IntN(8); {
	case kind < 2:
		p.partsFail(hasBMCs)
	case kind == 2 && hasBMCs:
		p.roomFails()
	case kind == 3:
		p.sensorFlapsSlowly()
	case kind == 4:
		earlier := s.afterWorkBegins
		s.afterWorkBegins = func() {
			if earlier != nil {
				earlier()
			}
			p.check.fail(p.anyHost(), p.fatalFault(hasBMCs)...)
		}
	case kind < 7:
		defer p.sensorsLie()()
	}
	play(s)
}

// fatalFault draws parts whose failure brings a host down.
func (p *siteParts) fatalFault(hasBMCs bool) []sim.Part {
	faults := [][]sim.Part{{ownMemory}, {ownDisk}}
	if hasBMCs {
		var fans []sim.Part
		for n := range sim.Fans - 1 {
			fans = append(fans, sim.BMCPart(haven.PartFan, fmt.Sprint("Fan ", n+1)))
		}
		faults = append(faults, fans, []sim.Part{cpuHeat}, []sim.Part{sim.BMCPart(haven.PartProcessor, "CPU 1")})
	}
	return faults[p.r.IntN(len(faults))]
}

// busyHost draws a host that runs a VM.
func (p *siteParts) busyHost() *sim.Host {
	busy := slices.DeleteFunc(slices.Clone(p.Hosts()), func(h *sim.Host) bool { return len(h.Machine.Present()) == 0 })
	return busy[p.r.IntN(len(busy))]
}

// partsFail makes one host fail, or two. One may switch itself off three minutes later, and must be empty by then
// if its VMs can move.
func (p *siteParts) partsFail(hasBMCs bool) {
	hosts := []*sim.Host{p.busyHost()}
	p.check.undisturbed(func() {
		p.check.fail(hosts[0], p.fatalFault(hasBMCs)...)
		if second := p.anyHost(); len(p.Hosts()) > 2 && second != hosts[0] && p.oneIn(2) {
			hosts = append(hosts, second)
			p.check.fail(second, ownMemory)
		}
		if p.pinned {
			p.Sleep(2 * time.Minute)
		} else {
			p.check.untilEmpty(3*time.Minute, hosts...)
		}
	})
	if !p.pinned && len(p.Hosts()) > 2 && p.oneIn(3) {
		p.check.undisturbed(func() {
			hosts[0].PowerOff(false)
			p.Sleep(30 * time.Second)
		})
		hosts[0].RepairParts()
		hosts[0].PowerOn()
		p.awaitStarts()
	}
	p.repair()
}

// roomFails heats the room, or cuts one feed of every host.
func (p *siteParts) roomFails() {
	p.check.undisturbed(func() {
		if p.oneIn(3) {
			p.oneByOne(p.Hosts(), time.Second, func(h *sim.Host) { h.SetPart(firstPSU, haven.PartCritical) })
		} else {
			p.heatRoom(p.Hosts()[:len(p.Hosts())/2+1], p.between(time.Second, 2*time.Minute))
		}
		p.Sleep(hardware.RoomWait + 30*time.Second)
	})
	p.repair()
}

// sensorFlapsSlowly has a part fail twice. Only the first time may move a VM.
func (p *siteParts) sensorFlapsSlowly() {
	h := p.busyHost()
	p.check.undisturbed(func() {
		p.check.fail(h, ownMemory)
		p.Sleep(time.Minute)
		h.RepairParts()
		p.check.untilDegree(h, haven.DegreeNone, hardware.RepairedAfter+time.Minute)
		if moves := p.check.moves(); len(moves) > 0 {
			p.check.mayEmpty(h, false)
			p.sitAtMaster()
			p.haven(fmt.Sprintf("haven vm migrate %s %s", moves[0].vm, h.ID), false)
		}
		h.SetPart(ownMemory, haven.PartCritical)
		p.Sleep(time.Minute)
	})
	p.repair()
}

// sensorsLie gives one host a fan that never turned, and one a sensor with brief false alarms, until stop is called.
func (p *siteParts) sensorsLie() (stop func()) {
	p.anyHost().SetPart(emptyHeader, haven.PartCritical)
	h, part := p.anyHost(), []sim.Part{cpuHeat, ownMemory}[p.r.IntN(2)]
	ctx, cancel := context.WithCancel(context.Background())
	var lying sync.WaitGroup
	lying.Go(func() {
		for sleep.For(ctx, 150*time.Second) { // A reading has expired by then, so two false ones never follow each other.
			h.SetPart(part, haven.PartCritical)
			p.Sleep(15 * time.Second)
			h.SetPart(part, haven.PartOK)
		}
	})
	return func() {
		cancel()
		lying.Wait()
	}
}

// repair leaves a working site. It acknowledges the faults, which is quicker than to wait for their end.
func (p *siteParts) repair() {
	for _, h := range p.Hosts() {
		h.RepairParts()
	}
	p.Sleep(partsAreKnownAfter)
	p.sitAtMaster()
	for _, h := range p.Hosts() {
		inMaintenance := false
		p.Ledger(func(s *ledger.State) { inMaintenance = s.Hosts[h.ID].Maintenance != nil })
		if len(p.hardwareOf(h).Unacknowledged()) > 0 {
			p.expect("haven host acknowledge "+string(h.ID), 0)
		}
		if inMaintenance { // The operator has followed the status.
			p.expect("haven maintenance off "+string(h.ID), 0)
		}
	}
	p.Sleep(10 * time.Second)
	p.wait(5*time.Minute, func() bool { return !p.isVerifying() })
	if !p.pinned {
		p.untilReady()
	}
}
