package master

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// idleInterval is the period of the reconcile loop while nothing happens. With 20 000 VMs one pass
// takes a tenth of a second.
const idleInterval = time.Second

// Run reconciles after each detector result that has changes, and otherwise once a second, until
// ctx ends. It is separate from the detector loop, which must never wait for a commit.
func (rn *Reconciler) Run(ctx context.Context) {
	timer := time.NewTimer(detect.IdleInterval)
	defer timer.Stop()
	var last time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			rn.d.Detector.Wake() // The detector then signals Evaluated, which starts the pass.
			continue
		case <-rn.d.Detector.Evaluated():
		}
		if rn.d.Detector.Latest().Index < rn.lastDecisionIndex.Load() {
			rn.d.Detector.Wake() // The result predates the latest decisions.
			continue
		}
		now := time.Now()
		if !rn.d.Detector.TakePendingWork() && now.Sub(last) < idleInterval {
			continue
		}
		last = now
		if wake, ok := rn.reconcile(ctx); ok {
			timer.Reset(wake)
		}
	}
}

// reconcile runs one pass, and returns the delay until the next one if it needs a timer. It decides
// nothing unless this agent is the master.
func (rn *Reconciler) reconcile(ctx context.Context) (time.Duration, bool) {
	select {
	case rn.passLock <- struct{}{}:
		defer func() { <-rn.passLock }()
	case <-ctx.Done():
		return 0, false
	}
	m := rn.updateTerm(ctx)
	if m == nil {
		return 0, false
	}
	if other, found := rn.d.Consensus.OutrankedMaster(); found {
		if err := rn.replaceOtherLedger(ctx, m, other); err != nil {
			rn.d.Log.Warn("could not begin a new generation to replace a second master's ledger; trying again", "master", other, "error", err)
		}
		return detect.IdleInterval, true
	}
	_ = rn.d.Consensus.SettleCommits(ctx) // If this fails, the pass still fences and sends alarms, but gives no VM to a host.
	rn.followConfig(m)
	var out recovery.Output
	in, reports := rn.recoveryInput(m)
	in.CommitsPending = rn.d.Consensus.HasPendingCommits()
	rn.d.Ledger.View(func(s *ledger.State, at ledger.Position) {
		if s.Generation == 0 {
			return
		}
		rn.FillLedgerViews(s, &in, reports)
		out = m.machine.Step(s, in)
		awaited := recovery.AwaitedConditions(s)
		rn.readinessChecks.Store(&awaited)
		rn.trials.update(s, at)
		rn.writes.prune(s)
		rn.guardChecksum.Store(rn.guardLists.checksum(s, at))
		m.input.Store(&in)
		rn.surveyNetworksIfNewTerm(m)
		m.unrecorded.Store(new(out.Unrecorded))
		m.timers.Store(new(out.Timers))
		m.protectProblems.Store(new(out.ProtectProblems))
		m.stranded.Store(new(out.Stranded))
		rn.taskTerm.set(m.Leadership)
	})
	commands := append(out.Commands, rn.pendingUpdates()...)
	commands = append(commands, rn.recordFailures(m)...)
	_, err := rn.d.Notices.Commit(ctx, commands, out.Notices...)
	if len(commands) > 0 {
		rn.lastDecisionIndex.Store(rn.d.Consensus.LedgerIndex())
	}
	if err != nil {
		rn.d.Log.Warn("decisions were not committed", "error", err)
		rn.failActions(ctx, m, out.Actions, err)
		return detect.IdleInterval, true
	}
	rn.logDecisions(out.Commands)
	rn.measureRecoveries(out.Commands)
	for _, act := range out.Actions {
		rn.d.Tasks.Go(func() { rn.actions.perform(ctx, m, act) })
	}
	if len(out.Commands) > 0 {
		return time.Millisecond, true
	}
	return out.Wake, out.Wake > 0
}

// pendingUpdates returns the commands that bring the ledger up to date with what this master has learned:
// the identity and trustworthiness of fence devices, and the ledger level that all agents support.
func (rn *Reconciler) pendingUpdates() []ledger.Command {
	var cmds []ledger.Command
	rn.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		doubts := rn.d.Power.IdentityDoubts(s)
		cmds = append(rn.d.Power.DoubtCommands(s, doubts), rn.d.Consensus.RaiseLevel(s)...)
		for _, id := range s.HostIDs() {
			cmds = append(cmds, rn.d.Power.StorageTrustCommands(s, id)...)
			keys := rn.d.Power.DeviceKeys(id)
			if len(keys) == 0 {
				continue
			}
			known := s.Hosts[id].Power
			rn.d.Power.Readings.ApplyLedgerTrust(id, keys, known) // A distrust that was just cleared must not be learned again.
			guid, distrust := rn.d.Power.Readings.TrustFindings(keys)
			if len(doubts[id]) > 0 {
				guid = "" // the device may belong to another host
			}
			if j, ok := rn.d.Detector.Latest().Host(id); ok && j.Distrust && distrust == "" {
				distrust = "it reported off while the host was still running"
			}
			if distrust == "" && rn.d.Power.AddressCorrected(id, known) {
				cmds = append(cmds, ledger.RestoreTrust{Host: id, WrongTarget: known.WrongTarget})
				continue
			}
			c := ledger.LearnPower{Host: id, GUID: string(guid), Distrust: distrust}
			if distrust != "" {
				c.WrongTarget = rn.d.Power.WrongTarget(id, known)
			}
			if known.Distrust != "" {
				c.Distrust = known.Distrust
			}
			if c.Distrust == known.Distrust && known.HasDoubts(doubts[id]) && rn.d.Power.CanApplyTrustRequest(id, known.Requested) {
				cmds = append(cmds, ledger.LearnPower{Host: id, By: known.Requested.By, NewClearCount: known.ClearCount + 1})
				continue
			}
			if (guid != "" && fencing.GUID(known.GUID).Clean() == "") || c.Distrust != known.Distrust {
				cmds = append(cmds, c)
			}
		}
	})
	return cmds
}

// logDecisions writes one line for each change of a verdict that was recorded (P9).
func (rn *Reconciler) logDecisions(cmds []ledger.Command) {
	for _, c := range cmds {
		r, ok := c.(ledger.RecordDecisions)
		if !ok {
			continue
		}
		for _, d := range r.Decisions {
			var evidence []string
			for _, e := range d.Evidence {
				evidence = append(evidence, plain.EvidenceOf(e, rn.d.Notices.VMName))
			}
			rn.d.Log.Info("decision", "host", d.Host, "boot", d.Boot, "verdict", d.To, "was", d.From, "why", d.Why,
				"term", d.Term.String(), "left_out", d.LeftOut, "evidence", evidence)
		}
	}
}

// readinessChecksFor returns the conditions that a host should probe to find out whether its VMs are ready.
func (rn *Reconciler) readinessChecksFor(host haven.HostID) (list []peer.ReadinessCheck) {
	if awaited := rn.readinessChecks.Load(); awaited != nil {
		for _, c := range (*awaited)[host] {
			list = append(list, peer.ReadinessCheck(c))
		}
	}
	return list
}
