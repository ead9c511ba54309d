package master

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// managerOf reads the cloud manager out of a definition in the ledger.
func managerOf(d ledger.Definition) haven.Manager {
	xml, err := d.Unpack()
	if err != nil {
		return ""
	}
	return libvirt.ManagerOf(xml, true)
}

// Timings of the recovery machine that are not configurable.
const (
	reportTroubleAfter = 3 * time.Second  // shorter problems are not reported
	returnAfter        = 5 * time.Second  // of health, before an incident ends
	absenceAge         = 2 * time.Second  // maximum age of a host's report that it lacks a VM
	orderUnknownAfter  = 10 * time.Second // for an order whose target does not respond
)

// RecoveryConfig derives the recovery machine's configuration from the agent's.
func (rn *Reconciler) RecoveryConfig() recovery.Config {
	cfg := rn.d.Config.Current()
	rc := recovery.Config{
		Hosts:             rn.hostConfigs(cfg),
		Action:            cfg.Fencing.Action,
		PowerOffLimit:     fencing.Limit{Count: cfg.Fencing.Limit.Count, Window: cfg.Fencing.Limit.Window},
		HostPowerOffLimit: fencing.Limit{Count: cfg.Fencing.Limit.PerHost.Count, Window: cfg.Fencing.Limit.PerHost.Window},

		ReportAfter: reportTroubleAfter, ReturnAfter: returnAfter, AbsenceAge: absenceAge, UnknownAfter: orderUnknownAfter,
		HoldAlarmAfter: cfg.Holds.AlarmAfter, HoldAlarmEvery: cfg.Holds.RepeatEvery,
		StorageLostDelay: cfg.Response.StorageLost.Delay, ShutdownTimeout: cfg.Response.Shutdown.Timeout / 2,
		NetworkLost: cfg.Response.NetworkLost.Action, NetworkLostDelay: cfg.Response.NetworkLost.Delay,
		RestartAfterShutdown: cfg.Response.Shutdown.RestartAfter, Hardware: cfg.Response.Hardware.Action,

		DarkAfter: detect.LivenessInterval(cfg), WaitForDark: cfg.Restart.WaitForDarkHosts, HasStores: cfg.ExpectedStores() > 0,

		Limits:     vmrestart.PlanLimits{StartsPerHost: cfg.Restart.MaxStartsInFlight, VCPURatio: float64(cfg.Restart.VCPURatio)},
		ReserveMiB: uint64(cfg.Restart.MemoryReserveMiB), OverheadMiB: uint64(cfg.Restart.MemoryOverheadMiB),
		MemoryPercent: uint64(cfg.Restart.MemoryPercent), StartsTotal: cfg.Restart.MaxStartsTotal,
		ProtectAll: cfg.Restart.Protect == "all", ManagerOf: managerOf,
		WriteTargets: rn.writes.targets, LacksTap: rn.writes.lacksTap,
		Lease: cfg.Fencing.Lease, ReleasesNFSLocks: cfg.Restart.ReleaseNFSLocks,

		// Migrations beyond MostMigrations would spend their timeout waiting for a libvirt connection on the source.
		MovesPerHost: min(cfg.Migration.PerHost, libvirt.MostMigrations),
		MovesTotal:   cfg.Migration.Total, Failback: cfg.Migration.Failback,

		FailbackAfterFailure: cfg.Migration.FailbackAfterFailure, FailbackDelay: cfg.Migration.FailbackDelay, FailbackMax: cfg.Migration.FailbackMax,
	}
	if k := cfg.Fencing.Kdump; k.Enabled {
		rc.DumpWait, rc.DumpMax = k.Wait, k.Max
	}
	return rc
}

// hostConfigs derives the recovery settings of each host.
func (rn *Reconciler) hostConfigs(cfg *config.Config) map[haven.HostID]recovery.HostConfig {
	hosts, revisions := map[haven.HostID]recovery.HostConfig{}, rn.d.Power.Revisions()
	for _, id := range rn.d.Hosts.All() {
		h, _ := rn.d.Config.Current().Host(id)
		hosts[id] = recovery.HostConfig{
			Action:             h.Fencing.Action,
			HasFenceDevice:     len(rn.d.Power.Levels(id)) > 0 || h.Fencing.PoisonPill,
			DeviceRevision:     revisions[id],
			PowerOffLimit:      &fencing.Limit{Count: h.Fencing.Limit.Count, Window: h.Fencing.Limit.Window},
			ManualRelease:      rn.ManualRelease(id),
			Zone:               h.Zone,
			StopsIsolated:      h.Response.Isolation != config.IsolationLeave,
			StopsStorageLost:   h.Response.StorageLost == config.StorageLostRestart,
			OnShutdown:         recovery.ShutdownPolicy(h.Response.Shutdown),
			FenceAfterShutdown: detect.FencesAfterShutdown(cfg, id),
			Storage:            rn.storageDevices(id),
		}
	}
	return hosts
}

// ManualRelease reports whether a fenced host must be released by an operator.
func (rn *Reconciler) ManualRelease(id haven.HostID) bool {
	h, _ := rn.d.Config.Current().Host(id)
	return h.Fencing.Release == config.ReleaseManual
}
