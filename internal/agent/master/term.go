package master

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/hostcheck"
)

// Term is the state of one term as master.
type Term struct {
	*consensus.Leadership
	machine *recovery.Machine
	// config and devices are the settings and the fence devices' change channel from which machine was last
	// configured. followConfig compares them with the current ones.
	config  *config.Config
	devices <-chan struct{}
	ready   bool // everything that earlier masters committed is applied here
	// input is the recovery machine's latest input.
	input atomic.Pointer[recovery.Input]
	// unrecorded, timers, protectProblems and stranded are from the recovery machine's latest output.
	unrecorded      atomic.Pointer[[]recovery.Intervention]
	timers          atomic.Pointer[[]recovery.Timer]
	protectProblems atomic.Pointer[map[haven.VMID]recovery.ProtectProblem]
	stranded        atomic.Pointer[map[haven.VMID]string]
	// survey holds which needs each host meets, and assessments the resulting state of each VM.
	survey      hostcheck.Survey
	assessments atomic.Pointer[Assessments]
	// assessing is held from the computation of assessments until they are stored, so that older ones never win.
	assessing sync.Mutex
	// migrationChecks say where running VMs can migrate.
	migrationChecks migrationChecks
	// lockTests say which locks dead hosts have left on their VMs' images.
	lockTests lockTests
	// networks says where the guests' networks work.
	networks atomic.Pointer[guestnet.State]
	// absentSenders is the latest result of recovery.AbsentSenders.
	absentSenders absentSenders
	// leaseObstacles is the latest result of recovery.LeaseObstacles. It is nil before the first, and while
	// fencing.lease is off.
	leaseObstacles atomic.Pointer[map[haven.HostID]string]
}

// updateTerm begins or ends a term to match the election. It returns the term once that is ready
// for decisions, and otherwise nil.
func (rn *Reconciler) updateTerm(ctx context.Context) *Term {
	lead := rn.d.Consensus.Election.Leader()
	if lead.Host != "" {
		rn.d.Consensus.NoteMaster(lead.Host)
	}
	if !lead.Self || !rn.d.Consensus.Election.IsLeader() {
		if rn.term != nil {
			rn.d.Log.Info("this agent is no longer the master", "term", rn.term.Term.String())
			rn.endTerm()
		}
		return nil
	}
	raftTerm := lead.Term
	if rn.term == nil || rn.term.Term.Term != raftTerm || rn.d.Consensus.Superseded(ctx) {
		rn.endTerm()
		rn.ownTerms.recordWin(raftTerm)
		rn.term = &Term{
			machine:    recovery.New(rn.RecoveryConfig()),
			Leadership: &consensus.Leadership{Term: haven.Term{Term: raftTerm}, Since: time.Now()},
		}
	}
	m := rn.term
	if !m.ready {
		ctx, cancel := context.WithTimeout(ctx, consensus.ApplyTimeout)
		defer cancel()
		if err := rn.d.Consensus.Election.Barrier(ctx); err != nil {
			rn.d.Log.Debug("master is not ready yet", "error", err)
			return nil
		}
		if err := rn.d.Consensus.InitLedger(ctx); err != nil {
			rn.d.Log.Warn("could not initialise the ledger", "error", err)
			return nil
		}
		if rn.d.Consensus.Superseded(ctx) {
			return nil
		}
		if err := rn.d.Consensus.RaiseToMinLevel(ctx); err != nil {
			rn.d.Log.Warn("could not raise the ledger level; upgrade Haven on all hosts", "error", err)
			return nil
		}
		m.ready, m.ReadyAt = true, time.Now()
		m.Term.Generation = rn.d.Ledger.Generation()
		rn.ownTerms.setSoleMasterSince(m.Leadership, rn.d.Consensus.Election.TermBefore)
		rn.current.Store(m)
		rn.d.Consensus.SetLeading(m.Leadership)
		rn.d.Tasks.Go(func() { rn.d.Consensus.Gossip.Proclaim(m.Term) })
		rn.d.Log.Info("this agent is the master", "term", m.Term.String())
		// Earlier detector results are based on an older ledger.
		rn.lastDecisionIndex.Store(rn.d.Consensus.LedgerIndex())
		rn.d.Detector.Wake()
		return nil
	}
	return m
}

// followConfig passes a changed configuration to the recovery machine.
func (rn *Reconciler) followConfig(m *Term) {
	if cfg, devices := rn.d.Config.Current(), rn.d.Power.Changed(); cfg != m.config || devices != m.devices {
		m.config, m.devices = cfg, devices
		m.machine.SetConfig(rn.RecoveryConfig())
	}
}

func (rn *Reconciler) endTerm() {
	rn.term = nil
	rn.taskTerm.set(nil)
	rn.d.Consensus.SetLeading(nil)
	rn.current.Store(nil)
	rn.d.Evidence.ForgetReports()
	rn.Boots.forgetClaims()
}

// collectReportsFor is the least time that a new master allows the hosts for their first reports. It
// leaves room for packet loss, which may have caused the election: a new master does not know yet which
// connections are unreliable.
const collectReportsFor = 7 * time.Second

// AwaitsFirstReports reports whether this master is still waiting for first reports: its term has just begun,
// and the given input has no report from some host that is alive.
func (rn *Reconciler) AwaitsFirstReports(m *Term, in recovery.Input) bool {
	unheard := func(id haven.HostID) bool { return !in.Hosts[id].Connected }
	return in.Now.Sub(m.ReadyAt) < max(rn.d.Hosts.ConnectedTimeout(), collectReportsFor) && slices.ContainsFunc(rn.d.Consensus.LiveHosts(), unheard)
}

// CurrentTerm returns the state of the current term if this agent is the master and ready, or nil.
func (rn *Reconciler) CurrentTerm() *Term {
	l := rn.d.Consensus.Leading()
	if m := rn.current.Load(); m != nil && m.Leadership == l {
		return m
	}
	return nil
}

// LastInput returns the latest input of the recovery machine, or nil before its first step.
func (m *Term) LastInput() *recovery.Input { return m.input.Load() }

// UnrecordedInterventions returns the situations that need an operator but are not recorded as a hold in the ledger.
// The caller must not change them.
func (m *Term) UnrecordedInterventions() []recovery.Intervention {
	if all := m.unrecorded.Load(); all != nil {
		return *all
	}
	return nil
}

// ProtectProblems returns the VMs whose definition could not be put into the ledger, or none if m is nil. The caller
// must not change them.
func (m *Term) ProtectProblems() map[haven.VMID]recovery.ProtectProblem {
	if m == nil {
		return nil
	}
	if all := m.protectProblems.Load(); all != nil {
		return *all
	}
	return nil
}

// Stranded returns why unprotected VMs could not leave a failing host. The caller must not change the result.
func (m *Term) Stranded() map[haven.VMID]string {
	if all := m.stranded.Load(); all != nil {
		return *all
	}
	return nil
}

// Timers returns the recovery machine's running timers. The caller must not change them.
func (m *Term) Timers() []recovery.Timer {
	if all := m.timers.Load(); all != nil {
		return *all
	}
	return nil
}
