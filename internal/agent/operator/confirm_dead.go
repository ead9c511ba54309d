package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// confirmDead records an operator's confirmation that a host is off (P2). Unless forced, it is
// refused while the host shows any sign of life.
func (cm *Commands) confirmDead(ctx context.Context, c *api.Call, q client.Act) error {
	id, err := cm.namedHost(c)
	if err != nil {
		return err
	}
	if err := requireName(q); err != nil {
		return err
	}
	if err := cm.gatherLivenessEvidence(ctx, id, q); err != nil {
		return err
	}
	meant := cm.d.Consensus.BootOf(id)
	cm.awaitOwnPowerOff(ctx, id)
	if cm.d.Consensus.BootOf(id) != meant {
		return api.Refused("%s has just booted, so it needs no confirmation; see 'haven status'", id)
	}
	j, _ := cm.d.Detector.Latest().Host(id)
	var incident haven.IncidentID
	var boot haven.BootID
	open, kept, dead := false, false, false
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[id]; h != nil {
			boot, incident = h.Boot, h.Incident
			open, dead = incident != "", h.HasProof()
			kept = h.HasProof() && h.Maintenance != nil && h.Maintenance.HeldBoot == h.Boot
		}
	})
	if kept {
		// The host went off during maintenance and is already confirmed off, but its VMs wait for it to return.
		// The operator's confirmation ends that wait, so that they restart elsewhere.
		return cm.audit.commitAudited(ctx, ledger.SetMaintenance{Host: id, AllowStartElsewhere: true, By: q.By, Reason: q.Reason, At: c.At})
	}
	if !q.Force && (j.Verdict != haven.VerdictShutdown || !j.PowerOff) {
		if err := cm.checkOff(id); err != nil {
			return err
		}
	}
	if boot == "" {
		return api.Refused("%s has never joined the cluster", id)
	}
	m := cm.d.Consensus.Leading()
	if m == nil {
		return haven.ErrNotMaster
	}
	cmds := cm.confirmUnregisteredBootsOff(id, q, c.At)
	if dead && len(cmds) > 0 {
		return cm.audit.commitAudited(ctx, cmds...)
	}
	now := c.At
	entry := ledger.Entry{
		At: now, Term: m.Term, By: cm.d.Host,
		What:     fmt.Sprintf("%s confirmed%s that the host is off: %s", q.By, map[bool]string{true: " with --force"}[q.Force], q.Reason),
		Evidence: j.Evidence,
	}
	if !open {
		incident = haven.IncidentID(fmt.Sprintf("%s-%s-confirm", now.UTC().Format("0102-150405"), id))
		cmds = append(cmds, ledger.OpenIncident{ID: incident, Host: id, Boot: boot, Verdict: j.Verdict, Entry: entry})
	}
	cmds = append(cmds, ledger.ProveDead{
		ID: incident, Entry: entry, ManualRelease: cm.d.Master.ManualRelease(id), Force: q.Force,
		Proof: haven.Proof{Kind: haven.ProofOperator, Host: id, Boot: boot, By: q.By, At: now, Detail: q.Reason, Evidence: j.Evidence},
	})
	return cm.audit.commitAudited(ctx, cmds...)
}

// ownPowerOffWithin is how long a confirmation waits for the result of a power-off that Haven has sent.
const ownPowerOffWithin = 10 * time.Second

// awaitOwnPowerOff lets Haven confirm a power-off that it has just sent. If the operator's confirmation came first,
// the host would count as switched off by the operator, and Haven would not power it on again (P12).
func (cm *Commands) awaitOwnPowerOff(ctx context.Context, id haven.HostID) {
	ctx, cancel := context.WithTimeout(ctx, ownPowerOffWithin)
	defer cancel()
	for {
		changed, sent := cm.d.Ledger.Changed(), false
		cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { sent = powerOffUnconfirmed(s, s.Hosts[id]) })
		if !sent {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// powerOffUnconfirmed reports whether Haven has sent a power-off to a host, which may be nil, and awaits its result.
func powerOffUnconfirmed(s *ledger.State, h *ledger.Host) bool {
	if h == nil || h.HasProof() || s.Incidents[h.Incident] == nil {
		return false
	}
	attempt, pending := s.Incidents[h.Incident].PendingAttempt()
	return pending && attempt.Sent()
}

// checkOff returns an error while the machine that is registered as host id shows signs of life. If a
// second machine runs under the same name, signs that could come from the second machine are ignored.
func (cm *Commands) checkOff(id haven.HostID) error {
	contested, active := cm.d.Master.Boots.Contested(id)
	if !contested {
		return cm.checkSilent(id, haven.VerdictShutdown)
	}
	if _, writes := cm.d.Detector.Known(id, nil).RecentSignOfLife(haven.EvidenceDisk); active || writes {
		return stillAliveError("two machines use the name %s, and the registered one is still active", id)
	}
	return nil
}

// confirmUnregisteredBootsOff returns the commands that extend an operator's confirmation to unregistered boots: those in
// which the host was seen running, but its agent never registered with the master.
func (cm *Commands) confirmUnregisteredBootsOff(id haven.HostID, q client.Act, at time.Time) (cmds []ledger.Command) {
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[id]; h != nil {
			for _, boot := range recovery.OpenBoots(cm.d.Detector.Known(id, h)) {
				cmds = append(cmds, ledger.ProveOff{
					Unregistered: true, Proof: haven.Proof{Kind: haven.ProofOperator, Host: id, Boot: boot, By: q.By, At: at, Detail: q.Reason},
				})
			}
		}
	})
	return cmds
}

// requireName refuses a confirmation that is not attributed to a named person.
func requireName(q client.Act) error {
	if q.By == api.ByLocal {
		return api.BadRequest(errors.New("this confirmation must be recorded under a person's name, not root: add --by with your name"))
	}
	return nil
}

// CheckConfirmation returns an error unless an operator's confirmation is enough to assume that the
// host runs no VMs.
func (cm *Commands) CheckConfirmation(ctx context.Context, id haven.HostID, q client.Act) error {
	over, known := false, false
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[id]; h != nil {
			over, known = h.Boot != "" && h.ConfirmedOff(), h.Boot != "" || h.ReleasedBy != ""
		}
	})
	if err := requireName(q); err != nil && !known { // A known host needs no name here: the ledger requires that it is confirmed off or released.
		return err
	}
	if over || q.Force {
		return nil
	}
	if err := cm.gatherLivenessEvidence(ctx, id, q); err != nil {
		return err
	}
	return cm.checkSilent(id)
}

// gatherLivenessEvidence collects the evidence that checkSilent needs, unless the command is forced.
func (cm *Commands) gatherLivenessEvidence(ctx context.Context, id haven.HostID, q client.Act) error {
	if q.Force {
		return nil
	}
	missing, err := cm.d.Detector.Examine(ctx, id)
	if err != nil {
		return api.Refused("cannot check whether %s is still running: %s. Repeat the command", id, plain.Error(err))
	}
	if missing > 0 {
		return api.Refused("cannot check whether %s is still running: the master has not watched its heartbeats for long enough. Repeat the command in %s",
			id, plain.Duration(missing+time.Second))
	}
	return nil
}

// checkSilent returns an error while the host shows any sign of life. It does not rely on the verdict
// alone, because a live host can be "unknown" when this master distrusts its own observations, and
// "suspect" in the first seconds of its agent's silence. The parameter also lists further verdicts to
// treat as silent.
func (cm *Commands) checkSilent(id haven.HostID, also ...haven.Verdict) error {
	j, evaluated := cm.d.Detector.Latest().Host(id)
	if evaluated {
		silent := []haven.Verdict{haven.VerdictFailed, haven.VerdictDead, haven.VerdictUnknown, haven.VerdictSuspect}
		if j.MayWriteHeartbeats || !slices.Contains(append(silent, also...), j.Verdict) {
			return stillAliveError("%s is %s (%s)", id, plain.Verdict(j.Verdict), j.Why)
		}
	}
	if rep := cm.d.Evidence.ReportOf(id); rep != nil && time.Since(rep.At) <= cm.d.Hosts.ConnectedTimeout() {
		return stillAliveError("%s is still sending network heartbeats", id)
	}
	known := cm.d.Detector.Known(id, nil)
	if store := known.StoreWithHeartbeats(); store != "" {
		return stillAliveError("%s is still writing heartbeats to the store %s", id, store)
	}
	if sign, lives := known.RecentSignOfLife(); lives {
		return stillAliveError("%s is still active. %s", id, plain.Evidence(sign))
	}
	return nil
}

// stillAliveError refuses to treat a host as off.
func stillAliveError(format string, args ...any) error {
	return api.Refused("%w", client.Forceable(fmt.Sprintf(format, args...), "").Err(". If you are certain, use --force"))
}
