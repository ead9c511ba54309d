package sim

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// The times that P12 states for the settings of 'haven init'.
const (
	// StartsWithin is how much later than on plain libvirt a VM may start.
	StartsWithin = 3 * time.Minute
	// StartsAfterShutdownWithin is the same after a cluster shutdown, which waits for all hosts.
	StartsAfterShutdownWithin = 6 * time.Minute
	// returnsWithin is how long a host may stay silent after an outage that the master suffered too.
	returnsWithin = 2 * time.Minute
	// followsBMCWithin is how long a host may stay silent after the return of a BMC that fell silent with it.
	followsBMCWithin = time.Minute
	// noticeTime is how long the hosts may need to learn of a change.
	noticeTime = 15 * time.Second
)

// period is the latest time during which something was true. until is 0 if it never was.
type period struct{ from, until time.Duration }

// observe adds one sample.
func (p *period) observe(now time.Duration, holds bool) {
	if !holds {
		return
	}
	if p.until == 0 || now-p.until > sampleEvery {
		p.from = now
	}
	p.until = now
}

func (p period) length() time.Duration { return p.until - p.from }

// baselineVM is where a VM last ran.
type baselineVM struct {
	host    *Host
	boot    haven.BootID
	running bool
	due     period // it is down, and no exception applies
	// source is the host from which it migrated at the time left. listedBy is that host if it lost
	// power so soon afterwards that its last heartbeat may list the VM.
	source, listedBy *Host
	left             time.Duration
	late             bool // that has been reported
}

// baselineHost is the recent past of a host.
type baselineHost struct {
	outage  period // it lacked a quorum or the storage
	paused  period // its Ceph daemons worked, but Ceph stalled because of another host
	silent  period // it lacked both, or had no kernel
	useless period // its reset could have helped nobody
	noBMC   period // its BMC could not be reached
	sentOff sentOff
	back    hostReturn
	lease   hostLease
	revoked haven.BootID // the latest boot whose storage lease was revoked while it ran
}

// baseline checks P12: it compares each VM with what plain libvirt would have done. It assumes that all VMs
// start at boot, and that no user stops one. baseline_site.go has the conditions of the exceptions.
type baseline struct {
	c *Cluster

	mu        sync.Mutex
	vms       map[haven.VMID]*baselineVM
	hosts     []baselineHost
	incidents map[haven.IncidentID]haven.HostID
	shutdown  bool // a cluster shutdown has begun, and not all VMs have run since its end
}

// CompareWithPlainLibvirt checks P12 from now until the script ends. The returned function reports
// whether every VM runs, and every host is on, that P12 expects to.
func (c *Cluster) CompareWithPlainLibvirt() (noStartIsDue func() bool) {
	b := &baseline{c: c, vms: map[haven.VMID]*baselineVM{}, hosts: make([]baselineHost, len(c.hosts))}
	b.incidents = map[haven.IncidentID]haven.HostID{}
	for _, h := range c.hosts {
		for _, id := range h.Machine.Present() {
			b.vms[id] = &baselineVM{host: h, boot: h.Boot(), running: true}
		}
	}
	c.On(b.see)
	c.wg.Go(func() {
		tick := time.NewTicker(sampleEvery)
		defer tick.Stop()
		for !c.ended.Load() {
			b.sample(c.siteState())
			select {
			case <-tick.C:
			case <-c.quit:
				return
			}
		}
	})
	return b.noStartIsDue
}

func (b *baseline) noStartIsDue() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, vm := range b.vms {
		if !vm.late && b.c.Now()-vm.due.until <= sampleEvery {
			return false
		}
	}
	return !slices.ContainsFunc(b.hosts, func(h baselineHost) bool { return b.c.Now()-h.back.due.until <= sampleEvery })
}

// see follows the VMs, and checks each event that ends one.
func (b *baseline) see(e Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	h, vm := b.c.Host(e.Host), b.vms[e.VM]
	switch cmd := e.Command.(type) {
	case ledger.BeginShutdown:
		b.shutdown = true
	case ledger.OpenIncident:
		b.incidents[cmd.ID] = cmd.Host
	case ledger.RevokeLease:
		b.checkRevocation(e, cmd)
	case ledger.BeginOn:
		b.checkPowerOn(b.c.Host(b.incidents[cmd.ID]), cmd.On.BegunAt.Sub(b.c.begun))
	}
	if h != nil {
		b.hosts[h.n].sentOff.see(e)
	}
	switch kind := world.Kind(e.What); {
	case e.What == SwitchedOff:
		b.hosts[h.n].back.switchedOff(e.At)
	case kind == world.VMRuns:
		b.vms[e.VM] = &baselineVM{host: h, boot: e.Boot, running: true}
		if vm != nil && vm.running && e.Order.Name == string(world.ByMigration) {
			b.vms[e.VM].source, b.vms[e.VM].left = vm.host, e.At
		}
	case kind == world.VMEnds && vm != nil && vm.host == h && vm.running:
		vm.running = false
		if !b.shutdown {
			b.c.check.violate("P12", "%s, and nobody asked for that", e.Text)
		}
	case kind == world.PowerOff:
		for _, vm := range b.vms {
			vm.running = vm.running && vm.host != h
			if vm.source == h && e.At-vm.left < noticeTime {
				vm.listedBy = h
			}
		}
	case (e.What == BMCOff || e.What == PillObeyed) && !h.frozen() && h.Boot() != "":
		b.checkPowerOff(e, h)
	case e.What == GateCloses && b.runsVMs(h):
		b.checkGateCloses(e, h)
	case e.What == WatchdogFired && b.runsVMs(h):
		b.checkReset(e, h)
	}
}

func (b *baseline) runsVMs(h *Host) bool {
	for _, vm := range b.vms {
		if vm.host == h && vm.running {
			return !h.frozen()
		}
	}
	return false
}

// checkPowerOff allows the power-off of a silent host, unless it may be about to return from an
// outage that its fencer or its BMC suffered too.
func (b *baseline) checkPowerOff(e Event, h *Host) {
	silent := b.hosts[h.n].silent
	if e.At-silent.until > seenFor {
		b.c.check.violate("P12", "%s is powered off, although it is not silent", h.ID)
		return
	}
	bmc := b.hosts[h.n].noBMC
	lostWithHost := bmc.length() > noticeTime && (bmc.from-silent.from).Abs() < noticeTime
	isBack := e.What != Commit || e.At-bmc.until > sampleEvery // A revocation needs no BMC, and does not wait for its return.
	if lostWithHost && isBack && e.At-bmc.until < followsBMCWithin {
		b.c.check.violate("P12", "%s is powered off %s after an outage that its BMC suffered too", h.ID, e.At-bmc.until)
	}
	if paused := b.hosts[h.n].paused; paused.until >= silent.from && e.At-paused.until < returnsWithin {
		b.c.check.violate("P12", "%s is powered off %s after a stall of Ceph that another host caused", h.ID, e.At-paused.until)
	}
	if by := b.c.Host(e.By); by != nil {
		if shared := b.hosts[by.n].outage; shared.until >= silent.from && e.At-shared.until < returnsWithin {
			b.c.check.violate("P12", "%s is powered off %s after an outage that %s suffered too", h.ID, e.At-shared.until, by.ID)
		}
	}
}

// checkReset allows a watchdog to reset a host that was silent for the configured time, if another
// host could have taken over when the silence began.
func (b *baseline) checkReset(e Event, h *Host) {
	past, w := b.hosts[h.n], b.c.config.Hosts[h.ID].Fencing.Watchdog
	switch silent, useless := past.silent, past.useless; {
	case silent.length() < w.Silence || e.At-silent.until > w.Timeout+noticeTime:
		b.c.check.violate("P12", "the watchdog resets %s with its VMs, although it was not silent for %s", h.ID, w.Silence)
	case useless.until >= silent.from && useless.from+noticeTime < silent.from:
		b.c.check.violate("P12", "the watchdog resets %s with its VMs, although no host could take them over", h.ID)
	}
}

// sample records the state of each host, and checks that the VMs start in time.
func (b *baseline) sample(site siteState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.c.Now()
	for i, h := range site.hosts {
		// One of two hosts has no quorum until the store votes for it, even if only the master has failed.
		electable := len(site.hosts) == 2 && h.agent && !site.hosts[1-i].heartbeats
		lostStorage := !h.heartbeats && !h.cephPauses // A pause follows from another host's silence, and cannot explain it.
		b.hosts[i].outage.observe(now, !h.quorum && !electable || lostStorage)
		b.hosts[i].paused.observe(now, h.cephPauses && h.cephServes)
		b.hosts[i].silent.observe(now, h.boot == "" || !h.quorum && !h.heartbeats)
		b.hosts[i].useless.observe(now, !site.canTakeOver(i))
		b.hosts[i].noBMC.observe(now, !h.bmc)
	}
	b.sampleReturns(site, now)
	b.sampleGates(site, now)
	limit, allRun := StartsWithin, true
	if b.shutdown {
		limit = StartsAfterShutdownWithin
	}
	for _, id := range slices.Sorted(maps.Keys(b.vms)) {
		vm := b.vms[id]
		allRun = allRun && vm.running
		rebooted := site.hosts[vm.host.n].boot != vm.boot
		listed := vm.listedBy != nil && !site.hosts[vm.listedBy.n].agent
		vm.due.observe(now, rebooted && !listed && site.mustStart(id, vm.host.n))
		if vm.due.length() > limit && !vm.late {
			vm.late = true
			b.c.check.violate("P12", "%s is down, and plain libvirt would have started it on %s %s ago; its hold is %+v",
				shortVM(id), vm.host.ID, limit, site.holds[id])
		}
	}
	b.shutdown = b.shutdown && (!allRun || site.shuttingDown)
}
