package master

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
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

// Times of the recovery machine that nobody needs to configure.
const (
	reportTroubleAfter = 3 * time.Second  // shorter ones are blips
	returnAfter        = 5 * time.Second  // of health, before an incident ends
	absenceAge         = 2 * time.Second  // of a host's word that it does not have a VM
	orderUnknownAfter  = 10 * time.Second // at a host that does not answer
)

func (rn *Reconciler) RecoveryConfig() recovery.Config {
	rc := recovery.Config{
		Action: rn.d.Config.Fencing.Action, Actions: map[haven.HostID]haven.FenceAction{}, Devices: map[haven.HostID]bool{},
		Cap:         fencing.Limit{Count: rn.d.Config.Fencing.Limit.Count, Window: rn.d.Config.Fencing.Limit.Window},
		HostCap:     fencing.Limit{Count: rn.d.Config.Fencing.Limit.PerHost.Count, Window: rn.d.Config.Fencing.Limit.PerHost.Window},
		ReportAfter: reportTroubleAfter, ReturnAfter: returnAfter, AbsenceAge: absenceAge, UnknownAfter: orderUnknownAfter,
		Limits:     vmrestart.PlanLimits{StartsPerHost: rn.d.Config.Restart.MaxStartsInFlight, VCPURatio: float64(rn.d.Config.Restart.VCPURatio)},
		ReserveMiB: uint64(rn.d.Config.Restart.MemoryReserveMiB), OverheadMiB: uint64(rn.d.Config.Restart.MemoryOverheadMiB), MemoryPercent: uint64(rn.d.Config.Restart.MemoryPercent),
		Zones: map[haven.HostID]string{}, StartsTotal: rn.d.Config.Restart.MaxStartsTotal, ProtectAll: rn.d.Config.Restart.Protect == "all",
		HoldAlarmAfter: rn.d.Config.Holds.AlarmAfter, HoldAlarmEvery: rn.d.Config.Holds.RepeatEvery,
		HostCaps: map[haven.HostID]fencing.Limit{}, ManualRelease: map[haven.HostID]bool{},
		StopsIsolated: map[haven.HostID]bool{}, StopsStorageLost: map[haven.HostID]bool{}, StorageLostDelay: rn.d.Config.Response.StorageLost.Delay,
		// One that waits for a connection at its source would use up its time there.
		MovesPerHost: min(rn.d.Config.Migration.PerHost, libvirt.MostMigrations), MovesTotal: rn.d.Config.Migration.Total, Failback: rn.d.Config.Migration.Failback,
		ManagerOf: managerOf, OnShutdown: map[haven.HostID]recovery.ShutdownPolicy{}, ShutdownTimeout: rn.d.Config.Response.Shutdown.Timeout / 2,
	}
	for _, id := range rn.d.Hosts.All() {
		h, _ := rn.d.Config.Host(id)
		rc.Actions[id] = h.Fencing.Action
		rc.Zones[id] = h.Zone
		rc.Devices[id] = len(rn.d.Power.Levels[id]) > 0 || h.Fencing.PoisonPill
		rc.HostCaps[id] = fencing.Limit{Count: h.Fencing.Limit.Count, Window: h.Fencing.Limit.Window}
		rc.ManualRelease[id] = rn.ManualRelease(id)
		rc.OnShutdown[id] = recovery.ShutdownPolicy(h.Response.Shutdown)
		rc.StopsIsolated[id] = h.Response.Isolation != config.IsolationLeave
		rc.StopsStorageLost[id] = h.Response.StorageLost == config.StorageLostRestart
	}
	return rc
}

// ManualRelease says whether a host, once it was fenced, waits for an operator.
func (rn *Reconciler) ManualRelease(id haven.HostID) bool {
	h, _ := rn.d.Config.Host(id)
	return h.Fencing.Release == config.ReleaseManual
}
