package detect

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// markOverdue marks the hosts that are to be fenced because they did not return from a shutdown.
func (lp *Loop) markOverdue(in *detector.Input, s *ledger.State, now time.Time) {
	cfg, last := lp.d.Config.Current(), lp.Latest()
	if !cfg.Response.Shutdown.Fence || last == nil || len(last.troubled) == 0 {
		return
	}
	known := func(h *ledger.Host) *knowledge.Host { return last.Known(h.ID, h, lp.LivenessInterval()) }
	for id := range recovery.OverdueShutdowns(s, now, cfg.Response.Shutdown.RestartAfter, known) {
		if i, ok := slices.BinarySearchFunc(in.Hosts, id, byID); ok {
			in.Hosts[i].ShutdownOverdue = FencesAfterShutdown(cfg, id)
		}
	}
}

// FencesAfterShutdown reports whether a host is fenced if it does not return from a shutdown.
func FencesAfterShutdown(cfg *config.Config, id haven.HostID) bool {
	return cfg.Response.Shutdown.Fence && cfg.CanFence(id)
}

// addTimers adds to a result the timers that delay a verdict or a proof.
func (lp *Loop) addTimers(j *Result, in *detector.Input) {
	now, cfg, bootWait := lp.d.Clock.At(j.At), &lp.config.Detection, lp.d.Heartbeats.BootWait()
	add := func(kind recovery.TimerKind, host haven.HostID, end time.Duration) {
		j.Timers = append(j.Timers, recovery.Timer{Kind: kind, Host: host, Until: lp.d.Clock.TimeOf(end)})
	}
	j.ClusterStarting, j.Pair = !in.Self.Running || bootWait > 0, in.Self.Pair
	if !in.Self.Running {
		add(recovery.TimerGrace, "", in.Self.Started+cfg.StartUpGrace)
	}
	if end, ok := lp.detector.MassFailureEnds(); ok {
		add(recovery.TimerMassFailure, "", end)
	}
	for _, id := range j.troubled {
		h, result := &in.Hosts[j.Hosts[id]], &j.Output.Hosts[j.Hosts[id]]
		if h.ShutdownOverdue {
			j.OverdueShutdowns = append(j.OverdueShutdowns, id)
		}
		if h.Proved || !result.Suspected {
			continue
		}
		silent := result.Verdict == haven.VerdictFailed || result.Verdict == haven.VerdictUnknown
		if count := j.Watchdogs[id]; silent && count.State == fencing.TimeWaiting {
			add(recovery.TimerWatchdog, id, now+count.Left)
		}
		if count := j.Leases[id]; silent && count.State == fencing.TimeWaiting {
			add(recovery.TimerLease, id, now+count.Left)
		}
		switch {
		case result.Hold.Reason == haven.HoldAfterOutage && lp.bootWait(id, j.At) > 0:
			add(recovery.TimerBoot, id, now+lp.bootWait(id, j.At))
		case result.Hold.Reason == haven.HoldAfterOutage:
			add(recovery.TimerAfterOutage, id, now+lp.lateHosts.RemainingWait(id, cfg.StartUpGrace))
		case result.Verdict == haven.VerdictUnreachable:
			add(recovery.TimerDiskIdle, id, lastWrite(h.Disks, result.SuspectedSince)+cfg.DiskIdle)
		case result.Verdict != haven.VerdictUnknown || h.Role == haven.RoleWitness || h.Boot == "":
		case h.Storeless:
			add(recovery.TimerDiskIdle, id, result.SuspectedSince+cfg.DiskIdle)
		case bootWait > 0 && !slices.ContainsFunc(h.Heartbeats, func(b detector.Heartbeat) bool { return b.Changed }):
			add(recovery.TimerBoot, id, now+max(bootWait, lp.bootWait(id, j.At)))
		}
	}
}

// lastWrite returns when an observer last saw a disk change, or since if that is later.
func lastWrite(disks []detector.Disk, since time.Duration) time.Duration {
	for _, d := range disks {
		if d.Active == haven.Yes {
			since = max(since, d.At-d.Quiet)
		}
	}
	return since
}
