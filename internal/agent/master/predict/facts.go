package predict

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config/detectorcfg"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

const (
	// estimatedElectionDelay estimates how long it takes from the expiry of Raft's heartbeat timeout until a new master
	// can act.
	estimatedElectionDelay = 200 * time.Millisecond
	// voterLag is how long a voter may be silent, or lack committed entries, before its vote is not counted on.
	voterLag = 5 * time.Second
	// joinTakes is how long a voter that has returned may need to catch up. Raft calls an absent voter only every 10 s.
	joinTakes = 30 * time.Second
)

// readyTerm returns the current term if this agent is the master and has evaluated the hosts, or nil.
func (pl *Planner) readyTerm() *master.Term {
	if m := pl.d.Master.CurrentTerm(); m != nil && m.LastInput() != nil && pl.d.Detector.Latest() != nil {
		return m
	}
	return nil
}

// predict builds a Predictor from what the master knows of the voters, stores and fence devices, and passes
// it to use. The ledger is locked for reading during that call.
func (pl *Planner) predict(m *master.Term, use func(*ledger.State, *recovery.Predictor)) {
	now, cfg, j := time.Now(), pl.d.Config.Current(), pl.d.Detector.Latest()
	others := pl.standbys.current(m, now)
	f := pl.voterFacts(others)
	reached, living := pl.d.SelfCheck.Reach()
	f.Detector, f.Living, f.FailuresLeft = detectorcfg.Of(cfg), living, j.Output.Allowed-j.Output.Bad
	f.Election, f.DiskIdle, f.Probe = pl.electionTime(), cfg.Detection.DiskIdle, min(detect.ProbeAfterOff, cfg.Detection.ProbeTimeout)
	f.NextHops = pl.votersHops(others)
	f.Served = pl.ServedStorage()
	unseen := pl.whyDisksUnobservable(m, others)
	droppedOut := pl.droppedOutUnderNewMaster(m, now)
	for _, id := range pl.d.Hosts.All() {
		h := f.Hosts[id]
		result, _ := j.Host(id)
		h.Reached, h.Troubled, h.DisksUnseen = reached.Has(id), result.Troubled(), unseen[id]
		h.Stores, h.StoreIDs = pl.storesOf(id, now)
		if h.NoRecordOf = others[id].NoRecordOf; id == pl.d.Host {
			h.NoRecordOf = pl.hostsWithoutRecord()
			h.WritesArrive = slices.ContainsFunc(slices.Collect(maps.Values(others)), func(a standby) bool { return a.MasterHeartbeats })
		}
		h.Levels, h.Storage = pl.devicesOf(m, id, now, others)
		h.MasterLinkDown = (!h.Reached && onlyMasterMisses(id, m.LastInput().Hosts[id], others)) ||
			(f.VotingStore != "" && pl.mayLeadThroughStore(id, f.VotingStore, h, m.LastInput().Hosts[id]))
		unsteady := result.Flapping && pl.d.Clock.At(now)-result.Since < steadyAfter(result.FlappedFor)
		h.Flaps = unsteady || droppedOut[id]
		h.StoreFlaps = pl.markUnreliableStores(id, h.Stores)
		if h.StoreFlaps && h.Stores[f.VotingStore] == haven.No {
			h.StoreVoteError = cmp.Or(h.StoreVoteError, "it keeps dropping out")
		}
		h.Dormant = pl.dormantInventory(m, id)
		f.Hosts[id] = h
	}
	rc := pl.d.Master.RecoveryConfig()
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		in := *m.LastInput()
		pl.addLeaseFacts(m, s, in, &f)
		use(s, recovery.NewPredictor(s, in, rc, f))
	})
}

// ServedStorage returns the storage that each hypervisor serves to other hosts, if any.
func (pl *Planner) ServedStorage() map[haven.HostID]haven.ServedStorage {
	return pl.d.Evidence.ServedStorage(pl.d.Hosts.Hypervisors(), time.Now())
}

// steadyAfter returns how long a host must go without a dropout before predictions rely on it again. Random packet
// loss has long quiet spells, so the time grows with how long the dropouts went on.
func steadyAfter(flappedFor time.Duration) time.Duration {
	const longest = 90 * time.Second
	return min(max(2*flappedFor, evidence.DropoutWindow), longest)
}

// droppedOutUnderNewMaster returns the healthy hosts that have dropped out once since a new master began, or have
// stopped reporting to it. Such a master may not have counted their earlier dropouts, so one has to be enough.
func (pl *Planner) droppedOutUnderNewMaster(m *master.Term, now time.Time) map[haven.HostID]bool {
	if now.Sub(m.ReadyAt) >= evidence.DropoutWindow {
		return nil
	}
	in, dropped := m.LastInput(), map[haven.HostID]bool{}
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, d := range s.Decisions {
			if d.Term == m.Term && d.From == haven.VerdictHealthy && d.To == haven.VerdictSuspect {
				dropped[d.Host] = true
			}
		}
	})
	for id := range in.Hosts {
		report := pl.d.Evidence.ReportOf(id)
		stoppedReporting := report != nil && in.Now.Sub(report.At) > pl.d.Hosts.ConnectedTimeout()
		dropped[id] = (dropped[id] || stoppedReporting) && in.Hosts[id].Verdict == haven.VerdictHealthy
	}
	return dropped
}

// onlyMasterMisses reports whether only the link between a host and the master seems broken: the host has
// not reported for a while, although its agent answers the other voters.
func onlyMasterMisses(id haven.HostID, view recovery.HostView, others map[haven.HostID]standby) bool {
	for _, a := range others {
		if slices.Contains(a.missed, id) {
			return false
		}
	}
	return len(others) > 0 && !view.Connected && view.Verdict == haven.VerdictHealthy && !view.Known(nil, time.Time{}, 0).ReportsRejected() && view.SuspectedFor > standbyValidFor
}

// mayLeadThroughStore is for a cluster of two hosts, in which a heartbeat store has the third vote. It
// reports whether host id still runs but has lost contact with this master, so that it might become the
// master with the store's vote.
func (pl *Planner) mayLeadThroughStore(id haven.HostID, store string, h recovery.HostFacts, view recovery.HostView) bool {
	if view.Verdict == haven.VerdictPartitioned || view.Verdict == haven.VerdictIsolated {
		return true
	}
	heartbeat, advances := pl.d.Consensus.OtherHeartbeat(store)
	return advances && heartbeat.Host == id && heartbeat.Left == haven.LeaveNone && (!view.Connected || !h.Reached)
}

func (pl *Planner) electionTime() time.Duration {
	return pl.d.Config.Current().Raft.Heartbeat + estimatedElectionDelay + pl.d.Consensus.Election.Store().Delay
}

// voterFacts returns the facts that the quorum depends on.
func (pl *Planner) voterFacts(others map[haven.HostID]standby) recovery.Facts {
	f := recovery.Facts{Hosts: map[haven.HostID]recovery.HostFacts{}}
	reached, _ := pl.d.SelfCheck.Reach()
	masterFor, _ := pl.d.Consensus.TimeAsMaster()
	status := pl.d.Consensus.Election.Status()
	f.VotingStore = status.Store.Name
	for _, srv := range status.Servers {
		if !srv.Voter {
			continue
		}
		j, _ := pl.d.Detector.Latest().Host(srv.Host)
		// A host without a running agent may still answer probes, but cannot vote.
		agentless := j.Verdict == haven.VerdictAgentDown || j.Verdict == haven.VerdictStopped || j.Verdict == haven.VerdictShutdown
		_, answers := others[srv.Host] // An agent runs on while its host's shutdown is stuck.
		agentless = agentless && !srv.Self && (!answers || time.Since(others[srv.Host].at) > 2*standbyInterval)
		if srv.BehindMS < 0 { // It has never caught up with this master.
			srv.BehindMS = masterFor.Milliseconds()
		}
		storeError := cmp.Or(others[srv.Host].StoreVoteError, status.Store.OtherError)
		if srv.Self {
			storeError = status.Store.Error
		}
		rep := pl.currentReport(srv.Host, time.Now())
		f.Voters = append(f.Voters, srv.Host)
		f.Hosts[srv.Host] = recovery.HostFacts{
			Votes: reached.Has(srv.Host) && !agentless, Unreachable: others[srv.Host].Unreachable, StoreVoteError: storeError,
			Behind:         !srv.Self && max(srv.ContactMS, srv.BehindMS) > voterLag.Milliseconds(),
			AddressMissing: rep != nil && rep.Setup.MissingAddress != "",
			DataDiskFull:   rep != nil && rep.DataDisk != nil && rep.DataDisk.Full,
			Joining:        pl.justReturned(srv.Host, j.Verdict, pl.d.Clock.At(time.Now())-j.Since),
		}
	}
	return f
}

// currentReport returns a host's latest report, or nil if it has none or that one is too old to count.
func (pl *Planner) currentReport(id haven.HostID, now time.Time) *evidence.HostReport {
	rep := pl.d.Evidence.ReportOf(id)
	if rep == nil || now.Sub(rep.At) > pl.d.Hosts.ConnectedTimeout() {
		return nil
	}
	return rep
}

// justReturned reports whether a host that the master reaches came back a moment ago. age is that of its verdict.
func (pl *Planner) justReturned(host haven.HostID, v haven.Verdict, age time.Duration) bool {
	agentRuns := []haven.Verdict{haven.VerdictHealthy, haven.VerdictStorageLost, haven.VerdictPartitioned, haven.VerdictIsolated}
	if slices.Contains(agentRuns, v) {
		return age < joinTakes
	}
	if rep := pl.currentReport(host, time.Now()); rep != nil && rep.At.Sub(rep.Since) > joinTakes {
		return false // Its verdict has another reason than an absence, such as a shutdown that is stuck.
	}
	// For a moment after its return, a host still has the verdict of its absence. But one that has just left also
	// counts as reached for a moment.
	rep := pl.d.Evidence.ReportOf(host)
	return age > 2*standbyInterval || (rep != nil && time.Since(rep.At) < age)
}

// QuorumWarning returns a warning if the loss of one voter would lose the quorum, or "". No VM would
// be restarted then, whatever the capacity.
func (pl *Planner) QuorumWarning() string {
	f := pl.Quorum()
	if why := f.NoQuorum(pl.d.Host, pl.d.Host); why != "" {
		return " But if one more voter failed, nothing would be restarted: " + why + "."
	}
	return ""
}

func (pl *Planner) storesOf(id haven.HostID, now time.Time) (stores map[string]haven.Tri, ids map[string]string) {
	rep := pl.currentReport(id, now)
	if rep == nil {
		return nil, nil
	}
	stores, ids = map[string]haven.Tri{}, map[string]string{}
	for _, s := range rep.Observer.Stores {
		if stores[s.Store] = s.OwnReadBack; s.Hung {
			stores[s.Store] = haven.No
		}
		if s.ID != "" && stores[s.Store] == haven.Yes {
			ids[s.Store] = s.ID
		}
	}
	return stores, ids
}

// markUnreliableStores sets the entries of a host's stores that keep failing to No, and reports whether there is one.
func (pl *Planner) markUnreliableStores(id haven.HostID, stores map[string]haven.Tri) (found bool) {
	rep := pl.d.Evidence.ReportOf(id)
	for store := range stores {
		if rep != nil && rep.KeepsDroppingOut(store) {
			stores[store], found = haven.No, true
		}
	}
	return found
}

// hostsWithoutRecord returns the hypervisors whose agent has no record on any store that works for this agent.
func (pl *Planner) hostsWithoutRecord() []haven.HostID {
	snaps, done := pl.d.Heartbeats.BorrowSnapshots()
	defer done()
	hosts, anyWorks := slices.Clone(pl.d.Hosts.Hypervisors()), false
	for _, snap := range snaps {
		if snap.Health.OwnReadBack == haven.Yes {
			anyWorks = true
			hosts = slices.DeleteFunc(hosts, func(id haven.HostID) bool { return !snap.Host(id).Agent.Missing })
		}
	}
	if !anyWorks {
		return nil
	}
	return hosts
}

// devicesOf returns a host's fence devices, by fencing level, and its storage fence devices. Each has the
// test result that applies to the hosts which would survive its failure; see survivorsTest.
func (pl *Planner) devicesOf(m *master.Term, id haven.HostID, now time.Time, others map[haven.HostID]standby) (levels [][]recovery.Device, storage []recovery.Device) {
	trust, configured := pl.d.Power.LedgerTrust(id), slices.Concat(pl.d.Power.Levels(id)...)
	for _, w := range pl.d.Power.ViewDevices(id, trust, now) {
		var refusedOn haven.HostID
		if id == pl.d.Host || unreachable(w) {
			var found bool
			w, refusedOn, found = survivorsTest(now, id, w, others)
			if !found && now.Sub(m.Since) > standbyValidFor && len(pl.d.Consensus.KnownVoters()) > 1 {
				w.Tested = time.Time{}
			}
		}
		d := recovery.Device{
			Name: w.Device, Tested: !w.Tested.IsZero(), Took: w.Took.Duration(), Failure: fencing.Failure(w.Failed), NewPin: w.NewPin,
			RefusedOn: refusedOn, Trusted: w.Trusted, Why: w.Why, Identified: w.GUID != "" && w.GUID == trust.GUID,
		}
		if w.Storage {
			d.DropsLocks = pl.d.Config.Current().Hosts[id].Fencing.Devices[w.Device].Driver == "nfs"
			storage = append(storage, d)
			continue
		}
		if i := slices.IndexFunc(configured, func(c power.Device) bool { return c.Name == w.Device }); i >= 0 {
			d.BMC, d.ProvesByCompletion = configured[i].Chassis, configured[i].Completion > 0
		}
		for len(levels) < w.Level {
			levels = append(levels, nil)
		}
		levels[w.Level-1] = append(levels[w.Level-1], d)
	}
	return levels, storage
}
