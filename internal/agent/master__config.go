package agent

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

func (a *Agent) recoveryConfig() recovery.Config {
	rc := recovery.Config{
		Action: a.cfg.Fencing.Action, Actions: map[haven.HostID]haven.FenceAction{}, Devices: map[haven.HostID]bool{},
		Cap:         fencing.Limit{Count: a.cfg.Fencing.Limit.Count, Window: a.cfg.Fencing.Limit.Window},
		HostCap:     fencing.Limit{Count: a.cfg.Fencing.Limit.PerHost.Count, Window: a.cfg.Fencing.Limit.PerHost.Window},
		ReportAfter: reportTroubleAfter, ReturnAfter: returnAfter, AbsenceAge: absenceAge, UnknownAfter: orderUnknownAfter,
		Limits:     vmrestart.PlanLimits{StartsPerHost: a.cfg.Restart.MaxStartsInFlight, VCPURatio: float64(a.cfg.Restart.VCPURatio)},
		ReserveMiB: uint64(a.cfg.Restart.MemoryReserveMiB), OverheadMiB: uint64(a.cfg.Restart.MemoryOverheadMiB), MemoryPercent: uint64(a.cfg.Restart.MemoryPercent),
		Zones: map[haven.HostID]string{}, StartsTotal: a.cfg.Restart.MaxStartsTotal, ProtectAll: a.cfg.Restart.Protect == "all",
		HoldAlarmAfter: a.cfg.Holds.AlarmAfter, HoldAlarmEvery: a.cfg.Holds.RepeatEvery,
		HostCaps: map[haven.HostID]fencing.Limit{}, ManualRelease: map[haven.HostID]bool{},
		StopsIsolated: map[haven.HostID]bool{}, StopsStorageLost: map[haven.HostID]bool{}, StorageLostDelay: a.cfg.Response.StorageLost.Delay,
		// One that waits for a connection at its source would use up its time there.
		MovesPerHost: min(a.cfg.Migration.PerHost, libvirt.MostMigrations), MovesTotal: a.cfg.Migration.Total, Failback: a.cfg.Migration.Failback,
		ManagerOf: managerOf, OnShutdown: map[haven.HostID]recovery.ShutdownPolicy{}, ShutdownTimeout: a.cfg.Response.Shutdown.Timeout / 2,
	}
	for _, id := range a.hostIDs() {
		h, _ := a.cfg.Host(id)
		rc.Actions[id] = h.Fencing.Action
		rc.Zones[id] = h.Zone
		rc.Devices[id] = len(a.fences[id]) > 0 || h.Fencing.PoisonPill
		rc.HostCaps[id] = fencing.Limit{Count: h.Fencing.Limit.Count, Window: h.Fencing.Limit.Window}
		rc.ManualRelease[id] = a.manualRelease(id)
		rc.OnShutdown[id] = recovery.ShutdownPolicy(h.Response.Shutdown)
		rc.StopsIsolated[id] = h.Response.Isolation != config.IsolationLeave
		rc.StopsStorageLost[id] = h.Response.StorageLost == config.StorageLostRestart
	}
	return rc
}

// manualRelease says whether a host, once it was fenced, waits for an operator.
func (a *Agent) manualRelease(id haven.HostID) bool {
	h, _ := a.cfg.Host(id)
	return h.Fencing.Release == config.ReleaseManual
}
