package master

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/host/report"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/hostinfo/lastalive"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// ServeReport handles a host's periodic report. It fails unless this agent is the master.
func (sv *Server) ServeReport(ctx context.Context, from haven.HostID, report peer.Report) (peer.Ack, error) {
	r := &report
	if r.Host != from {
		return peer.Ack{}, &client.Error{
			Title: "not allowed", Status: http.StatusForbidden,
			Detail: fmt.Sprintf("a report about %s by %s", r.Host, from),
		}
	}
	cfg := sv.d.Config.Current()
	// A removed host still has its certificate, and a new host may have its name.
	if h, ok := cfg.Host(r.Host); !ok || (cfg.Managed() && h.Address.String() != r.Address && !sv.registered(r.Identity)) {
		return peer.Ack{}, fmt.Errorf("report by %s: not a configured host: %w", r.Host, haven.ErrNotFound)
	}
	sv.d.Consensus.NoteGeneration(r.HighestTerm.Generation)
	m := sv.d.Consensus.Leading()
	if m == nil {
		return peer.Ack{}, haven.ErrNotMaster
	}
	term := m.Term
	ack := peer.Ack{Master: sv.d.Host, Term: term, ReportInterval: client.MillisOf(sv.d.Config.Current().Detection.ReportInterval), LeadershipCheckAge: -1}
	ack.RevokedSum = sv.d.Revoked.Sum()
	if ok, refusal := sv.reconciler.Boots.mayRegister(ctx, r.Identity); !ok {
		ack.NameContested, ack.Rejected = true, refusal
		sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { ack.Lease = leaseRecord(s, r.Identity) })
		ack.WantInventory = refusal != "" && !sv.d.Evidence.AddRejectedReport(r, time.Now())
		return ack, nil
	}
	if b := r.PreviousBoot; b != nil {
		sv.d.Evidence.LastAlive.AddStamp(r.Host, lastalive.Stamp{Boot: b.Boot, At: time.Now().Add(-b.Age.Duration()), VMs: b.VMs, Complete: b.Complete})
	}
	ack.Settings = sv.d.Settings.NoteHostVersion(r.Host, r.Settings)
	if why := sv.register(ctx, r.Identity, r.MigratedAway, cfg.Version()); why != nil {
		if errors.Is(why, ledger.ErrRejected) {
			return sv.reject(ack, r, ledger.Reason(why)), nil
		}
		return peer.Ack{}, why
	}
	ack.Registered = true
	sv.compareChecksum(r.Host, r.Ledger)
	known, news := sv.d.Evidence.AddReport(r, time.Now())
	if sv.d.Evidence.HasNewerReport(r) {
		return peer.Ack{}, ErrOutdated
	}
	sv.d.Detector.Watchdogs.RecordAnswer(r.Host, r.Boot, time.Now())
	ack.WantInventory = !known
	sv.d.Evidence.Startup.Merge(time.Now(), r.Startup)
	ack.Startup, _ = sv.d.Evidence.Startup.State(time.Now())
	if j := sv.d.Detector.Latest(); j != nil {
		ack.WatchedHosts = j.WatchedByReader[r.Host]
	}
	sv.d.Transition.Observe(r.Host, r.Pace, &ack)
	ack.Ready = sv.reconciler.readinessChecksFor(r.Host)
	ack.Trials = sv.reconciler.trials.of(r.Host)
	ack.GuardSum, _ = sv.reconciler.guardChecksum.Load().(string)
	sv.d.Power.Readings.RecordAlive(r.Host, sv.d.Power.DeviceKeys(r.Host), r.Boot, time.Now())
	rep := sv.d.Evidence.ReportOf(r.Host)
	if rep == nil { // This agent has just lost leadership, and dropped all reports.
		return peer.Ack{}, haven.ErrNotMaster
	}
	if err := sv.declareWatchdog(ctx, m, r); err != nil {
		return peer.Ack{}, err
	}
	if err := sv.recordLease(ctx, r); err != nil {
		return peer.Ack{}, err
	}
	rule := sv.watchdogRule(m)
	sv.d.Ledger.View(func(s *ledger.State, at ledger.Position) {
		to := recovery.Instruct(s, r.Host, rep.LastInventory, sv.d.Evidence.LastInventoryOf)
		ack.Protected, ack.SetAside = to.Protected, to.SetAside
		ack.Recorded, ack.RecordedSHA = sv.recorded.of(s, at, rep)
		if h := s.Hosts[r.Host]; h != nil {
			ack.Slot, ack.Drained, ack.PowersOff = h.Slot, s.Drained(h), s.Shutdown.PowersOff(h)
			if h.Boot == r.Boot {
				rule.State = s
				ack.Watchdog, ack.WatchdogStandby = h.Watchdog, rule.Standby(h)
				ack.HelperMayFeed = true
				ack.Lease = leaseRecord(s, r.Identity)
				sv.permitLease(&ack.Lease, &rule, h)
			}
		}
		ack.LeaveRunning = vms.WhyKeepVMsRunning(s, r.Host)
	})
	sv.reconciler.Revoked.record(r.Identity, ack.Lease, time.Now())
	sv.omitKnownLists(&ack, r)
	if news {
		sv.d.Detector.Wake()
	}
	ack.LeadershipCheckAge = sv.d.Consensus.VerifiedAge(term)
	sv.d.Detector.Watchdogs.RecordAnswer(r.Host, r.Boot, time.Now()) // must precede sending the response
	return ack, nil
}

// omitKnownLists adds the digest of an answer's protected VMs, and leaves out the lists that the host has already.
func (sv *Server) omitKnownLists(ack *peer.Ack, r *peer.Report) {
	ack.ProtectedSHA = sv.d.Evidence.ProtectedFingerprint(r.Host, ack.Protected)
	if ack.ProtectedSHA == r.ProtectedSHA {
		ack.Protected = nil
	}
	if ack.RecordedSHA == r.RecordedSHA {
		ack.Recorded = nil
	}
}

// reject completes the answer to a report whose registration the ledger has rejected.
func (sv *Server) reject(ack peer.Ack, r *peer.Report, why string) peer.Ack {
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { ack.Lease = leaseRecord(s, r.Identity) })
	ack.Rejected = why
	sv.reconciler.Revoked.record(r.Identity, ack.Lease, time.Now())
	if !ack.Lease.Revoked { // Otherwise its VMs are no duplicates: they can neither write nor send.
		ack.WantInventory = !sv.d.Evidence.AddRejectedReport(r, time.Now())
	}
	return ack
}

// registered reports whether the ledger knows the agent by its host name, boot and data directory. Such an
// agent may report from an outdated address, because it learns of the new one from the response.
func (sv *Server) registered(id peer.Identity) (is bool) {
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { is = s.IsRegisteredAs(id.Host, id.Boot, id.State) })
	return is
}

// recordIsCurrent reports whether the ledger already has everything that registering an identity would record.
func recordIsCurrent(s *ledger.State, id peer.Identity) bool {
	if !s.IsRegisteredAs(id.Host, id.Boot, id.State) {
		return false
	}
	h := s.Hosts[id.Host]
	switch {
	case h.Incarnation != id.Incarnation: // The agent has restarted.
		return false
	case h.Generation != s.Generation: // The record is from an earlier generation of the ledger.
		return false
	case h.Role != id.Role, h.Address != id.Address: // The host's settings have changed.
		return false
	case id.UUID != "" && h.UUID != id.UUID: // A report without a UUID does not contradict the recorded one.
		return false
	default:
		return h.Version == id.Version && h.Level == id.Level
	}
}

// register records a host's identity in the ledger, unless it is there already. listedIn is the version of
// the settings in which the caller found the host; if newer settings lack it, the host is refused.
func (sv *Server) register(ctx context.Context, id peer.Identity, departed haven.Departures, listedIn uint64) error {
	known, removed := false, false
	var first []ledger.Command
	id.UUID, id.Version = fencing.CleanUUID(id.UUID), report.CleanVersion(id.Version)
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[id.Host]
		known = recordIsCurrent(s, id)
		// The ledger shows a removal before this agent has saved and applied the new settings.
		removed = s.Settings != nil && s.Settings.Version > listedIn && s.Settings.Values[config.HostKey(id.Host, "address")] == ""
		if h != nil && h.Boot != id.Boot {
			first = recordDepartures(s, h, departed) // first, because a new boot makes the old boot's VMs eligible for a restart (P1)
		}
	})
	if known {
		return nil
	}
	if removed {
		return fmt.Errorf("report by %s: the host was removed: %w", id.Host, haven.ErrNotFound)
	}
	if why := sv.d.Evidence.LastRejection(id, time.Now()); why != nil {
		return why
	}
	errs, err := sv.d.Consensus.Commit(ctx, append(first, ledger.RegisterHost{
		Host: id.Host, Role: id.Role, Address: id.Address, Boot: id.Boot, State: id.State, Incarnation: id.Incarnation,
		UUID: id.UUID, Version: id.Version, Level: id.Level, At: time.Now(),
	})...)
	if err != nil {
		return err
	}
	if errs = errs[len(first):]; errs[0] == nil {
		sv.d.Log.Info("host registered", "host", id.Host, "boot", id.Boot, "incarnation", id.Incarnation)
		sv.d.Detector.Wake()
	} else {
		sv.d.Evidence.AddRejection(id, errs[0], time.Now())
	}
	return errs[0]
}

// ErrOutdated is returned for a report that arrives after a newer one.
var ErrOutdated = fmt.Errorf("a newer report came before this one: %w", haven.ErrUnavailable)

// watchdogRule returns the input for deciding whether a host may stop its watchdog. The caller must still
// set its State field.
func (sv *Server) watchdogRule(m *consensus.Leadership) recovery.WatchdogRule {
	rule := recovery.WatchdogRule{MasterSince: m.ReadyAt, Voters: sv.d.Consensus.Voters(), StoreVotes: sv.d.Consensus.Election.Store().ID != ""}
	if term := sv.reconciler.CurrentTerm(); term != nil && term.LastInput() != nil {
		rule.Input = *term.LastInput()
	}
	return rule
}

// declareWatchdog commits the watchdog state of a report to the ledger. After it returns nil, no older
// state can be committed, so the host may rely on what the ledger then has (P2).
func (sv *Server) declareWatchdog(ctx context.Context, m *consensus.Leadership, r *peer.Report) error {
	turn := sv.d.Detector.Watchdogs.ProposalLock(r.Host)
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return fmt.Errorf("declare the watchdog of %s: %w", r.Host, ctx.Err())
	}
	if sv.d.Evidence.HasNewerReport(r) { // A newer report arrived during the wait.
		return ErrOutdated
	}
	if sv.d.Consensus.Leading() != m {
		return fmt.Errorf("declare the watchdog of %s: %w", r.Host, haven.ErrNotMaster)
	}
	same, equal := false, false
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[r.Host]
		equal = h != nil && h.Boot == r.Boot && h.Watchdog.Equal(r.Watchdog)
		// An equal state is not enough: the host may have declared another state in between, whose commit is still
		// in flight. The report must then be committed, so that the ledger knows it to be the newer one.
		same = equal && h.WatchdogReportNumber >= r.WatchdogSince
	})
	if same && !sv.d.Detector.Watchdogs.MayBePending(m, r.Host) {
		return nil
	}
	if !equal && sv.d.Detector.Watchdogs.RecentlyRejected(r, time.Now()) {
		return nil // The host sees from the response that the ledger differs.
	}
	sv.d.Detector.Watchdogs.SetMayBePending(r.Host, true)
	errs, err := sv.d.Consensus.Commit(ctx, ledger.DeclareWatchdog{
		Host: r.Host, Boot: r.Boot, State: r.State, Incarnation: r.Incarnation, Number: r.Number, Watchdog: r.Watchdog,
	})
	if err != nil {
		return fmt.Errorf("declare the watchdog of %s: %w", r.Host, err)
	}
	sv.d.Detector.Watchdogs.SetMayBePending(r.Host, false)
	if errs[0] != nil {
		sv.d.Detector.Watchdogs.RecordRejection(r, time.Now())
		sv.d.Throttle.Warn(ctx, sv.d.Log, "watchdog/"+string(r.Host),
			"could not record the state of a host's watchdog", "host", r.Host, "why", ledger.Reason(errs[0]))
	} else {
		sv.d.Log.Info("watchdog state recorded", "host", r.Host, "boot", r.Boot, "bound", r.Watchdog.Bound, "stores", r.Watchdog.Stores)
	}
	return nil
}
