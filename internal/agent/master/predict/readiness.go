package predict

import (
	"context"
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

// Readiness returns the cluster's readiness. The status, metrics and notifications all use it.
func (pl *Planner) Readiness() client.Readiness {
	m := pl.readyTerm()
	if m == nil {
		return pl.readinessWithoutMaster()
	}
	return failover.Assess(pl.readinessFacts(m))
}

// readinessFacts returns all that the cluster's readiness depends on.
func (pl *Planner) readinessFacts(m *master.Term) failover.Facts {
	p, in := pl.currentPlacements(m), m.LastInput()
	f := pl.failureFacts(m, p, func(haven.HostID) bool { return true })
	policy := &recovery.Config{NetworkLost: pl.d.Config.Current().Response.NetworkLost.Action}
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		f.LowStorages = recovery.LowStorages(s, in)
		f.Networks = failover.Networks{State: in.Networks, Lost: recovery.NetworkFaults(s, in, policy), Separable: recovery.SeparableNeighbours(s, in, policy)}
		f.Networks.Marked = recovery.MarkedHosts(s, in)
	})
	if p != nil {
		f.Networks.Offline = p.offline
	}
	return f
}

// failureFacts returns the facts that decide what would follow the failure of a host for which mayFail is true. The
// other hosts have only the facts that can affect any failure. p is nil before the first plan.
func (pl *Planner) failureFacts(m *master.Term, p *placements, mayFail func(haven.HostID) bool) failover.Facts {
	cfg, in := pl.d.Config.Current(), m.LastInput()
	f := failover.Facts{
		Now: time.Now(), Master: pl.d.Host, Stores: len(cfg.Heartbeat.Stores), FenceWithoutStore: cfg.FenceWithoutStore,
		Starting: slices.ContainsFunc(in.SafetyLimits, func(h haven.Hold) bool { return h.Reason == haven.HoldGrace }),
	}
	f.PlugAccepted = cfg.Fencing.PulledPlug == config.PlugOperator
	f.HungShutdownUndecided = cfg.HungShutdownUndecided()
	f.HungShutdownOutlastsTrust = cfg.HungShutdownOutlastsTrust()
	pl.predict(m, func(s *ledger.State, predictor *recovery.Predictor) {
		f.Hosts = make([]failover.Host, 0, len(pl.d.Hosts.All()))
		for _, id := range pl.d.Hosts.All() {
			h := failover.Host{ID: id, InService: predictor.InService(id)}
			if mayFail(id) {
				h = failover.Predicted(predictor, id)
			}
			h.Down = !in.Hosts[id].Connected
			h.Witness, h.LibvirtDormant = cfg.Hosts[id].Role == haven.RoleWitness, pl.dormantInventory(m, id) != nil
			if known := s.Hosts[id]; known != nil {
				h.Impostor = pl.d.Master.Boots.Impostor(known)
				h.Draining = known.Removal != nil || s.EndsMaintenance(known)
			}
			f.Hosts = append(f.Hosts, h)
		}
		f.ShutDown, f.SettingsInFiles = s.Shutdown.Active(), s.Settings == nil
		f.Upgrading = s.Level < ledger.PulledPlugLevel
		f.Unconfigured = slices.DeleteFunc(s.HostsThatMayHaveVMs(), func(id haven.HostID) bool { _, listed := pl.d.Config.Current().Host(id); return listed })
	})
	f.Planned, f.Platform = p != nil, pl.d.Platform.Problems()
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
