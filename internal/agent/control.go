package agent

import (
	"context"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/ledger"
)

// Announce reports that this host is about to shut down, while the agent keeps running. LeaveNone
// withdraws the announcement.
func (a *Agent) Announce(ctx context.Context, reason haven.LeaveReason) error {
	return a.report.Announce(ctx, reason)
}

// NoteReboot records that the host's shutdown is a reboot. Call it before Leave.
func (a *Agent) NoteReboot() { a.report.NoteReboot() }

// NotePowerOff records that the host's shutdown is a power-off. Call it before Leave.
func (a *Agent) NotePowerOff() { a.report.NotePowerOff() }

// LeaveVMs waits until the VMs of this host have been moved or stopped for its shutdown, as
// configured. It calls atWork with the time that this may still take.
func (a *Agent) LeaveVMs(ctx context.Context, atWork func(time.Duration)) error {
	return a.vms.Responses.LeaveVMs(ctx, atWork)
}

// Leave reports why this agent is about to stop. The caller then cancels Run's context, and the
// stores get a final heartbeat with the same reason. It takes a few seconds at most.
func (a *Agent) Leave(ctx context.Context, reason haven.LeaveReason) error {
	return a.report.Leave(ctx, reason)
}

// Leaving returns the reason that was announced last, or LeaveNone.
func (a *Agent) Leaving() haven.LeaveReason { return a.report.Leaving() }

// Ledger returns this agent's copy of the ledger, for reading.
func (a *Agent) Ledger() *ledger.Store { return a.ledger }

// MasterTerm returns the term in which this agent is the master, if it is and is ready.
func (a *Agent) MasterTerm() (haven.Term, bool) { return a.consensus.MasterTerm() }

// StoreVote returns the store's vote as this agent sees it.
func (a *Agent) StoreVote() election.StoreStatus { return a.consensus.Election.Store() }

// Voters returns the hosts that have a Raft vote, according to this agent's log.
func (a *Agent) Voters() []haven.HostID { return a.consensus.Voters() }

// Verdict returns this agent's verdict on a host.
func (a *Agent) Verdict(host haven.HostID) haven.Verdict { return a.detect.Loop.Verdict(host) }
