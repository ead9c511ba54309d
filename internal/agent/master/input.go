package master

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/hardware"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// addWatchdog adds the state of a host's watchdog countdown to its view. An expired countdown is a
// proof only for the boot that the detector evaluated.
func (rn *Reconciler) addWatchdog(v *recovery.HostView, host haven.HostID, now time.Time, c fencing.TimeCount) {
	v.Watchdog, v.WatchdogStuck = c.Why, c.State != fencing.TimeWaiting && c.State != fencing.TimeProved
	if c.Withdrawn {
		v.WatchdogWithdrawn, v.WatchdogStandby = true, cmp.Or(v.WatchdogStandby, "its agent has ended")
	}
	if c.State == fencing.TimeProved && c.Boot == v.Boot {
		v.WatchdogProof = &haven.Proof{
			Kind: haven.ProofWatchdog, Host: host, Boot: c.Boot, By: string(rn.d.Host), At: now, Detail: c.Why, Evidence: v.Evidence,
		}
	}
}

// recoveryInput returns the input of the recovery machine, and the reports that it was built from.
// It consumes the results of finished actions. FillLedgerViews adds the rest.
func (rn *Reconciler) recoveryInput(m *Term) (recovery.Input, map[haven.HostID]*evidence.HostReport) {
	in, reports := rn.CurrentInput(m)
	in.Done = rn.takeResults(m)
	in.MigrationChecks = m.migrationChecks.load() // Load again, so that every check that in.Done lists as finished has its result.
	return in, reports
}

// CurrentInput is recoveryInput without the results of finished actions. It has no side effects.
func (rn *Reconciler) CurrentInput(m *Term) (recovery.Input, map[haven.HostID]*evidence.HostReport) {
	in := recovery.Input{Now: time.Now(), Self: rn.d.Host, Term: m.Term, Hosts: map[haven.HostID]recovery.HostView{}}
	j := rn.d.Detector.Latest()
	reports := map[haven.HostID]*evidence.HostReport{}
	for _, h := range j.Output.Holds {
		in.SafetyLimits = append(in.SafetyLimits, rn.d.Detector.HoldOf(h))
	}
	for _, h := range j.Output.Hosts {
		reports[h.Host] = rn.d.Evidence.ReportOf(h.Host)
		v := rn.hostView(in.Now, h, reports[h.Host])
		v.Boot = j.Boots[h.Host]
		v.Observed.VerdictOutdated = in.Now.Sub(j.At) > detect.MaxResultAge
		j.AddHeartbeats(&v.Observed, h.Host)
		v.UnmetNeeds = m.survey.Unmet(h.Host)
		v.Managed = rn.d.Config.Current().PlatformName(h.Host) != ""
		v.StorageFaults = m.survey.StorageFaults(h.Host)
		v.StorageUntested = v.StorageFaults == nil
		v.SpaceShortages = m.survey.SpaceShortages(h.Host)
		v.ShutdownOverdue = slices.Contains(j.OverdueShutdowns, h.Host)
		v.InTwoHostCluster = j.Pair
		if j.Leadership == m.Leadership {
			rn.addWatchdog(&v, h.Host, in.Now, j.Watchdogs[h.Host])
			rn.addLease(&v, h.Host, j.Leases[h.Host])
		}
		if h.Suspected {
			v.Dump = rn.d.Dumps.Dump(in.Now, h.Host, &v)
			v.DevicesAnswer = rn.d.Power.Readings.AnswersSince(h.Host, rn.d.Clock.TimeOf(h.SuspectedSince))
		}
		in.Hosts[h.Host] = v
	}
	in.Starting = j.ClusterStarting
	in.Networks = m.Networks()
	in.Parts = rn.partReadings(reports)
	in.MigrationChecks = m.migrationChecks.load()
	in.DiskSums = newestDiskSums(j.DiskSums, reports)
	cfg := rn.d.Config.Current()
	for id := range cfg.Hosts {
		if _, evaluated := in.Hosts[id]; !evaluated && cfg.PlatformName(id) != "" {
			in.Unevaluated = append(in.Unevaluated, id)
		}
	}
	return in, reports
}

// partReadings returns the current readings of the parts of each hypervisor that has reported.
func (rn *Reconciler) partReadings(reports map[haven.HostID]*evidence.HostReport) map[haven.HostID]hardware.Readings {
	all, cfg := map[haven.HostID]hardware.Readings{}, rn.d.Config.Current()
	for id, rep := range reports {
		if rep == nil || cfg.Hosts[id].Role == haven.RoleWitness {
			continue
		}
		readings := hardware.Readings{}
		if latest, known := rn.d.Power.BMCParts(id); known {
			readings[haven.SourceBMC] = latest
		}
		if latest, known := rep.KernelParts.Readings(rep.At); known {
			readings[haven.SourceKernel] = latest
		}
		all[id] = readings
	}
	return all
}

// hostView builds the recovery machine's view of a host from the detector's result and the host's
// report, which may be nil.
func (rn *Reconciler) hostView(now time.Time, h detector.HostResult, rep *evidence.HostReport) recovery.HostView {
	v := recovery.HostView{
		Verdict: h.Verdict, Explanation: h.Why, Evidence: h.Evidence, Hold: rn.d.Detector.HoldOf(h.Hold), Leave: h.Left,
		Off: h.PowerOff, MayWrite: h.MayWrite, Observed: knowledge.Observations{LateHeartbeat: h.MayOutlive},
	}
	if !h.MayFence() {
		v.NoFenceReason = "not powered off yet: " + h.NoFence
	}
	if h.Flapping {
		v.Quarantine = cmp.Or(h.Quarantine.Detail, haven.HoldFlapping)
	}
	if h.Suspected {
		v.SuspectedFor = rn.d.Clock.At(now) - h.SuspectedSince
	}
	if rep != nil {
		v.Observed.ReportAt = rep.At
		v.Capabilities = rep.Capabilities
		v.Ready = readySince(rep)
		v.Trials = trialResults(rep.Trials)
		v.Addresses = rep.Setup.Addresses
		v.HungGuests = rep.HungGuests
		v.Guests = rep.Guests
		v.RawInventory = rep.LastInventory
		v.Load = rep.Load
		v.RefusalReason = rep.WhyRefusesOrders
		v.RawOrders = rep.Orders
		v.StoppedByHaven = rep.StoppedByResponse
		v.Usage = rep.Usage
		v.DiskFaults = rep.DiskFaults
		v.WatchdogStandby = rep.WatchdogStandby
		v.Lease.WhyNot = rep.Lease.WhyNot
		for _, store := range rep.Observer.Stores {
			if store.Hung || store.OwnReadBack == haven.Unknown { // An agent that was just started does not know yet (P1).
				v.HungStore = store.Store
			}
		}
		if rep.Leaving != haven.LeaveNone {
			v.Leave = rep.Leaving
		}
	}
	return v
}

// FillLedgerViews marks the hosts that are connected under the identity that the ledger has, and
// adds the VMs of rejected reports. reports must be those that the views were built from.
func (rn *Reconciler) FillLedgerViews(s *ledger.State, in *recovery.Input, reports map[haven.HostID]*evidence.HostReport) {
	in.AwaitingLockRelease, in.LockReleasePending = rn.d.Fencer.AwaitingRelease(in.Now, s)
	in.PowerSigns = rn.d.Fencer.PowerSigns(s)
	for id, v := range in.Hosts {
		h, rep := s.Hosts[id], reports[id]
		if h != nil && h.Power.WhyBlocked() != "" { // The BMC may be another host's.
			delete(in.Parts[id], haven.SourceBMC)
		}
		if h != nil && s.Incidents[h.Incident] != nil {
			v.BMC = rn.d.Fencer.BMCState(in.Now, s.Incidents[h.Incident])
		}
		if boot := v.Known(h, in.Now, 0).ListingBoot(); s.WouldEndLiveBoot(h, boot) {
			v.NameContested = rn.Boots.isUnaccepted(h, boot)
			v.Rebooted = !v.NameContested && rn.Boots.accepts(h, boot)
		}
		v.Observed.RejectedVMs = rn.d.Evidence.RejectedVMs(id, in.Now.Add(-rn.d.Hosts.ConnectedTimeout()))
		v.Connected = rep != nil && in.Now.Sub(rep.At) <= rn.d.Hosts.ConnectedTimeout() && s.IsRegisteredAs(id, rep.Boot, rep.State)
		if !v.Connected && rep != nil && h != nil && h.Lease.Held.Exists() && rep.Boot == h.Boot {
			v.Lease.Unfiltered = rep.TakenForUnprotected()
		}
		in.Hosts[id] = v
	}
}

// readySince returns since when each VM has met each condition, by the master's clock.
func readySince(rep *evidence.HostReport) map[haven.VMID]map[haven.Readiness]time.Time {
	if len(rep.Ready) == 0 {
		return nil
	}
	all := map[haven.VMID]map[haven.Readiness]time.Time{}
	for _, r := range rep.Ready {
		if all[r.VM] == nil {
			all[r.VM] = map[haven.Readiness]time.Time{}
		}
		all[r.VM][r.Ready] = rep.At.Add(-max(0, r.For.Duration()))
	}
	return all
}
