package predict

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

// readinessInterval is the shortest pause between two rounds of planning for each host's failure.
const readinessInterval = 2 * time.Second

// placements holds the planned outcome of each host's failure. It is immutable.
type placements struct {
	term      *master.Term
	stranded  map[haven.HostID][]failover.VM
	unchecked map[haven.HostID]int
	locks     map[haven.HostID]hostLocks
	offline   map[haven.HostID][]string
}

// RunReadiness is the master's task that refreshes the expensive readiness facts, and sends
// notifications when readiness changes.
func (pl *Planner) RunReadiness(ctx context.Context, m *master.Term) {
	var alarm failover.Alarm
	master.Repeat(ctx, readinessInterval, func() time.Duration {
		worked := pl.planEachFailure(ctx, m)
		begun := time.Now()
		maintenance, rolling := pl.PlannedWork()
		ready := pl.Readiness()
		ready.Problems = slices.DeleteFunc(ready.Problems, failover.CausedByBoot(pl.bootingHosts(begun)))
		if n, due := alarm.StepDuring(begun, ready, maintenance, rolling); due && ctx.Err() == nil {
			pl.d.Notices.Publish(n)
		}
		return readinessPauseFactor * (worked + time.Since(begun))
	})
}

// PlannedWork returns the hosts in maintenance, and whether one of them is in maintenance for a roll (a
// rolling update of the hosts) that is running.
func (pl *Planner) PlannedWork() (maintenance []haven.HostID, rolling bool) {
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range s.HostIDs() {
			if h := s.Hosts[id]; h.Maintenance != nil {
				maintenance = append(maintenance, id)
				rolling = rolling || (s.Rollout.OwnsMaintenanceOf(h) && s.Rollout.State == ledger.RollRunning)
			}
		}
	})
	return maintenance, rolling
}

// bootingHosts returns the hosts that Haven has powered on again, and that still have time to rejoin.
func (pl *Planner) bootingHosts(now time.Time) (hosts []haven.HostID) {
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, in := range s.Incidents {
			on, h := in.PowerOn, s.Hosts[in.Host]
			if on == nil || on.Failed || now.Sub(on.EndedAt) >= haven.MaxBootDuration {
				continue
			}
			if h != nil && h.Boot == in.Boot {
				hosts = append(hosts, in.Host)
			}
		}
	})
	return hosts
}

// planEachFailure plans for the failure of each host. It returns the time spent computing, without
// the wait for other hosts.
func (pl *Planner) planEachFailure(ctx context.Context, m *master.Term) time.Duration {
	begun := time.Now()
	o, assessed, ok := pl.planningInput(m)
	if !ok {
		return 0
	}
	p := &placements{term: m, unchecked: map[haven.HostID]int{}}
	for i, vm := range o.VMs {
		if assessed[vm.ID].State == client.FailoverUnchecked {
			p.unchecked[vm.Last]++
			o.VMs[i].Priority = haven.PriorityOff // The VM is not placed, but its placement groups still restrict other VMs.
		}
	}
	last := pl.placementsOf(m)
	if last == nil {
		last = &placements{}
	}
	unplaced := o.Unplaced()
	p.offline = o.RestartedOffline(unplaced)
	worked := time.Since(begun)
	p.locks = pl.refreshLocks(ctx, o, last.locks)
	p.stranded = failover.Stranded(o, unplaced, func(id haven.HostID) []client.LockWait { return p.locks[id].Waits })
	markFailingStorage(p.stranded, assessed, m.LastInput())
	changed := !reflect.DeepEqual(last.stranded, p.stranded) || !maps.Equal(last.unchecked, p.unchecked)
	if changed && pl.CapacityCache.Latest(m) != nil && len(o.Hosts) <= maxFullRefreshHosts {
		pl.checkCapacity(m) // The status shows capacity beside readiness, and the two should agree.
	}
	if ctx.Err() == nil { // Otherwise hosts had no time to report their locks.
		pl.placements.Store(p)
	}
	return worked
}

// Readiness returns the cluster's readiness. The status, metrics and notifications all use it.
func (pl *Planner) Readiness() client.Readiness {
	m := pl.readyTerm()
	if m == nil {
		return pl.readinessWithoutMaster()
	}
	return failover.Assess(pl.readinessFacts(m))
}

func (pl *Planner) readinessFacts(m *master.Term) failover.Facts {
	cfg, in := pl.d.Config.Current(), m.LastInput()
	f := failover.Facts{
		Now: time.Now(), Master: pl.d.Host, Stores: len(cfg.Heartbeat.Stores), FenceWithoutStore: cfg.FenceWithoutStore,
		Starting: slices.ContainsFunc(in.SafetyLimits, func(h haven.Hold) bool { return h.Reason == haven.HoldGrace }),
	}
	f.PlugAccepted = cfg.Fencing.PulledPlug == config.PlugOperator
	f.HungShutdownUndecided = cfg.HungShutdownUndecided()
	pl.predict(m, func(s *ledger.State, p *recovery.Predictor) {
		for _, id := range pl.d.Hosts.All() {
			h := failover.Predicted(p, id)
			h.Down = !in.Hosts[id].Connected
			h.Witness, h.LibvirtDormant = cfg.Hosts[id].Role == haven.RoleWitness, pl.dormantInventory(m, id) != nil
			if known := s.Hosts[id]; known != nil {
				h.Impostor = pl.d.Master.Boots.Impostor(known)
				h.Draining = known.Removal != nil || s.EndsMaintenance(known)
			}
			f.Hosts = append(f.Hosts, h)
		}
		f.ShutDown, f.SettingsInFiles = s.Shutdown.Active(), s.Settings == nil
		f.LowStorages = recovery.LowStorages(s, in)
		f.Upgrading = s.Level < ledger.PulledPlugLevel
		policy := &recovery.Config{NetworkLost: cfg.Response.NetworkLost.Action}
		f.Networks = failover.Networks{State: in.Networks, Lost: recovery.NetworkFaults(s, in, policy), Separable: recovery.SeparableNeighbours(s, in, policy)}
		f.Networks.Marked = recovery.MarkedHosts(s)
		f.Unconfigured = slices.DeleteFunc(s.HostsThatMayHaveVMs(), func(id haven.HostID) bool { _, listed := pl.d.Config.Current().Host(id); return listed })
	})
	p := pl.placementsOf(m)
	f.Planned, f.Platform = p != nil, pl.d.Platform.Problems()
	if p != nil {
		f.Networks.Offline = p.offline
	}
	for i := range f.Hosts {
		h := &f.Hosts[i]
		pl.addReportedFacts(h, f.Now)
		if p != nil {
			h.Stranded, h.Unchecked = p.stranded[h.ID], p.unchecked[h.ID]
			h.Locks = p.locks[h.ID].Waits
		}
	}
	f.PathLost, f.PathLostWhy = pl.d.Paths.Warning()
	pl.addOtherMasters(f.Hosts)
	pl.addHealth(m, f.Hosts)
	return f
}

// addReportedFacts adds the facts from a host's latest report.
func (pl *Planner) addReportedFacts(h *failover.Host, now time.Time) {
	pl.addDataDisk(h, now)
	rep := pl.d.Evidence.ReportOf(h.ID)
	if rep == nil {
		return
	}
	if h.InService || h.Witness {
		h.CertificateEnds = rep.CertificateEnds
	}
	if now.Sub(rep.At) > pl.d.Hosts.ConnectedTimeout() {
		return
	}
	h.LostAutostarts, h.Setup, h.BrokenJumboPaths = rep.LostAutostarts, rep.Setup, rep.BrokenJumboPaths
	h.Ceph = pl.CephOn(h.ID)
	var managed bool
	h.SettingsProblem, managed = pl.d.Settings.Lag(h.ID, rep.Settings, now)
	// Fingerprints are comparable only between agents of the same version, because keys and defaults change
	// between versions.
	h.ConfigDiffers = !managed && rep.ConfigSHA != "" && rep.ConfigSHA != pl.d.Hosts.ConfigFingerprint() &&
		pl.d.Consensus.Gossip.Member(h.ID).Meta.Version == pl.d.Version
	h.Stores = rep.Observer.Stores
	h.StoreWorks, h.StoreWhy = failover.StoreWorks(rep.Observer.Stores)
	for _, u := range rep.Unmounted {
		if u.Store && h.StoreWorks == haven.No {
			h.StoreWhy = u.Point + " is not mounted"
		}
	}
}

// CephOn returns whether the Ceph daemons on a host may stop, according to its latest report.
func (pl *Planner) CephOn(host haven.HostID) cephhost.Answer {
	rep := pl.d.Evidence.ReportOf(host)
	if rep == nil {
		return cephhost.Answer{}
	}
	return rep.Ceph.After(time.Since(rep.At))
}

func (pl *Planner) placementsOf(m *master.Term) *placements {
	if p := pl.placements.Load(); p != nil && p.term == m {
		return p
	}
	return nil
}
