package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

const (
	// bootsWithin is how long Haven waits for a host after a loss of power that left no master.
	bootsWithin = 15 * time.Minute
	// noMasterFor is how long a cluster must lack a master until all its agents take that for an outage.
	noMasterFor = 30 * time.Second
	// shutdownTakes is the longest time from the announcement of a simulated shutdown to its end.
	shutdownTakes = time.Minute
)

// postRule is the state of the check that Haven powers no host off during its POST (P12).
//
// Such a host is silent and its BMC reports "on", exactly like one that hangs. So the power-off is a
// violation only if Haven had a reason to expect a boot; see whyExpectedToBoot.
type postRule struct {
	hosts []postHost // by their numbers

	noMaster   period        // the latest time without a master
	outage     period        // the latest one that lasted noMasterFor
	noMajority period        // no host reached most of the others
	rebooted   time.Duration // when a host last registered a new boot
	// rebootedCleanly is set if that host had shut down cleanly.
	rebootedCleanly bool
}

// postHost is what has happened to a host since its kernel last ran.
type postHost struct {
	lastRan time.Duration
	well    period // its agent reached a master, and its heartbeats were written
	// bmcSilentFor is how long a master could see that the BMC had fallen silent with the host, and bmcBack is
	// when that BMC first answered again.
	bmcSilentFor, bmcBack time.Duration
	bmcSilent             bool
}

// wasWell reports whether the cluster had no doubt about the host when its kernel ended.
func (p *postHost) wasWell() bool {
	return p.well.length() > noticeTime && p.lastRan-p.well.until <= sampleEvery
}

// sampleBMC follows the BMC of a host without a kernel.
func (p *postHost) sampleBMC(now time.Duration, answers, hasMaster bool) {
	switch {
	case p.bmcBack > 0: // Haven waits only for the first return.
	case answers && p.bmcSilent:
		p.bmcBack = now
	case answers:
	case p.bmcSilent || now-p.lastRan < noticeTime:
		p.bmcSilent = true
		if hasMaster {
			p.bmcSilentFor += sampleEvery
		}
	}
}

// samplePOST records one sample of all hosts. The caller holds the lock.
func (k *checker) samplePOST(all []hostSample, now time.Duration) {
	r := &k.post
	if r.hosts == nil {
		r.hosts = make([]postHost, len(all))
	}
	master := slices.IndexFunc(all, func(s hostSample) bool { return s.leads })
	if r.noMaster.observe(now, master < 0); r.noMaster.length() >= noMasterFor {
		r.outage = r.noMaster
	}
	r.noMajority.observe(now, master < 0 && !slices.ContainsFunc(k.c.hosts, k.reachesMostMembers))
	for i, h := range k.c.hosts {
		p, s := &r.hosts[i], &all[i]
		if !s.power {
			p.sampleBMC(now, h.BMC.answers(), master >= 0)
			continue
		}
		*p = postHost{lastRan: now, well: p.well}
		_, heartbeats := k.writingSince[h.ID]
		p.well.observe(now, s.agent && heartbeats && master >= 0 && s.talks[master])
	}
}

func (k *checker) reachesMostMembers(a *Host) bool {
	members, reached := k.c.Members(), 0
	for _, b := range members {
		if k.c.net.Talks(a.Addr, b.Addr) {
			reached++
		}
	}
	return 2*reached > len(members)
}

// followReboot must see a registration before k.joined changes.
func (k *checker) followReboot(cmd ledger.RegisterHost) {
	if old := k.joined[cmd.Host]; old != "" && old != cmd.Boot {
		k.post.rebooted, k.post.rebootedCleanly = k.c.Now(), k.shutDown[cmd.Host] == old
	}
}

// checkNotInPOST checks a power-off that Haven has decided on by itself, or the revocation of a storage lease.
func (k *checker) checkNotInPOST(e Event, now time.Duration) {
	h := k.c.Host(e.Host)
	if e.What == CutSent || !h.InPOST() || k.post.hosts == nil {
		return
	}
	if why := k.whyExpectedToBoot(h, k.c.Host(e.By), now); why != "" {
		k.broken("P12", "%s sent a power-off to %s during its POST, although %s", e.By, h.ID, why)
	}
}

// whyExpectedToBoot returns why a master must leave a silent host time to boot, or "" if it may take the host
// for one that hangs. The waits are those of docs/reference/timings.md.
func (k *checker) whyExpectedToBoot(h, master *Host, now time.Duration) string {
	if why := k.whyNeedsNoFence(h.ID, master, now); why != "" {
		return why
	}
	p, cfg := &k.post.hosts[h.n], master.Config()
	announced := p.wasWell() && k.shutDown[h.ID] == k.joined[h.ID]
	if shutdown := cfg.Response.Shutdown; announced && (!shutdown.Fence || now-p.lastRan < shutdown.RestartAfter-shutdownTakes) {
		return fmt.Sprintf("it shut down cleanly %s ago", now-p.lastRan)
	}
	bmcWasLost := p.wasWell() && p.bmcSilentFor > noticeTime && len(h.Outlets) == 0 // An outlet still answers.
	bmcIsBack := p.bmcBack > 0 || h.BMC.answers()
	if bmcWasLost && bmcIsBack && now-p.bmcBack < followsBMCWithin {
		return fmt.Sprintf("its BMC fell silent with it, and returned %s ago", now-p.bmcBack)
	}
	if since := now - k.post.outage.until; since < k.waitAfterOutage(h, cfg.Detection.StartUpGrace)-noticeTime {
		return fmt.Sprintf("it has been down since an outage of the cluster that ended %s ago", since)
	}
	return ""
}

// whyNeedsNoFence returns what the master's ledger has against any power-off of a host, or "". An entry that is
// younger than authorityAge may have come after the command's permission.
func (k *checker) whyNeedsNoFence(id haven.HostID, master *Host, now time.Duration) (why string) {
	a := master.Agent()
	if a == nil {
		return ""
	}
	known := func(at time.Time) bool { return now-at.Sub(k.c.begun) > authorityAge }
	a.Ledger().View(func(s *ledger.State, _ ledger.Position) {
		switch h := s.Hosts[id]; {
		case h == nil:
		case h.HasProof() && known(h.Proof.At): // This includes the POST after Haven's own power-on.
			why = "its last boot is confirmed off"
		case h.Maintenance != nil && known(h.Maintenance.At) && !beingEmptied(s, h):
			why = "it is in maintenance"
		}
	})
	return why
}

// beingEmptied reports whether a host's maintenance has yet to migrate a protected VM away. One that a proof has just
// freed counts too, because the power-off may have been sent before.
func beingEmptied(s *ledger.State, h *ledger.Host) bool {
	if h.Maintenance.VMs != ledger.MaintenanceMigrate {
		return false
	}
	for _, vm := range s.VMs {
		if vm.Owner == h.ID && vm.OwnerBoot == h.Boot && vm.Desired == ledger.DesiredRunning && !vm.Unprotected {
			return true
		}
	}
	return h.HasProof()
}

// waitAfterOutage returns how long after the cluster's latest outage a host must not be powered off.
func (k *checker) waitAfterOutage(h *Host, grace time.Duration) time.Duration {
	r, p, pair := &k.post, &k.post.hosts[h.n], len(k.c.Members()) == 2
	powerWasLost := r.rebooted >= r.outage.until
	switch {
	case r.outage.until == 0 || p.lastRan > r.outage.until: // It has run since, so this failure is its own.
		return 0
	case powerWasLost && pair && r.rebootedCleanly && k.shutDown[h.ID] != k.joined[h.ID]:
		return grace // One of two hosts was rebooted in good order while the other failed.
	case powerWasLost:
		return bootsWithin
	case pair: // The failure of either host can leave the other without a master.
		return 0
	case p.wasWell() && r.noMajority.length() > noticeTime && (r.noMajority.from-p.lastRan).Abs() < noticeTime:
		return grace - (r.outage.until - r.noMajority.until)
	}
	return 0
}
