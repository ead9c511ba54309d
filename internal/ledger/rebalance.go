package ledger

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/audit"
)

// MoveRebalance is the cause of the migrations of a Rebalance.
const MoveRebalance MoveCause = "rebalance"

const maxRebalanceMoves = 64

// Rebalance is a list of migrations that are made one at a time.
type Rebalance struct {
	N         int             `json:"n"`            // counts the runs, from 1
	By        string          `json:"by,omitempty"` // empty for an automatic run
	At        time.Time       `json:"at"`
	Moves     []RebalanceMove `json:"moves"`
	MovesDone int             `json:"done,omitempty"`
	// ApprovedIn is the term whose master found the next move harmless, at ApprovedAt. Each attempt
	// needs a new approval.
	ApprovedIn haven.Term `json:"approved_in,omitzero"`
	ApprovedAt time.Time  `json:"approved_at,omitzero"`
	EndedAt    time.Time  `json:"ended_at,omitzero"`
	// StopReason is why it ended early.
	StopReason string `json:"stopped,omitempty"`
}

// RebalanceMove is one migration of a Rebalance.
type RebalanceMove struct {
	VM        haven.VMID   `json:"vm"`
	Name      string       `json:"name"`
	MemoryMiB uint64       `json:"memory_mib"`
	From      haven.HostID `json:"from"`
	To        haven.HostID `json:"to"`
	Goal      string       `json:"goal"`
	Why       string       `json:"why"`
}

// Next returns the move that is due or in progress. It is nil if r is nil or has ended.
func (r *Rebalance) Next() *RebalanceMove {
	if r == nil || r.StopReason != "" || r.MovesDone < 0 || r.MovesDone >= len(r.Moves) {
		return nil
	}
	return &r.Moves[r.MovesDone]
}

// Number returns N, or 0 if r is nil.
func (r *Rebalance) Number() int {
	if r == nil {
		return 0
	}
	return r.N
}

// Caused reports whether a migration belongs to this run. Both may be nil.
func (r *Rebalance) Caused(m *Migration) bool {
	return r != nil && m != nil && m.Request.Same(MigrationRequest{Cause: MoveRebalance, Since: r.At})
}

// BeginRebalance starts a run.
type BeginRebalance struct {
	N     int             `json:"n"`
	By    string          `json:"by,omitempty"`
	At    time.Time       `json:"at"`
	Moves []RebalanceMove `json:"moves"`
}

// ApproveRebalance lets the next move of a run begin.
type ApproveRebalance struct {
	N    int        `json:"n"`
	Move int        `json:"move"`
	Term haven.Term `json:"term"`
	At   time.Time  `json:"at"`
}

// StopRebalance ends a run early. The master then cancels its migration.
type StopRebalance struct {
	N   int       `json:"n"`
	Why string    `json:"why"`
	At  time.Time `json:"at"`
}

func (BeginRebalance) kind() string   { return "begin-rebalance" }
func (ApproveRebalance) kind() string { return "approve-rebalance" }
func (StopRebalance) kind() string    { return "stop-rebalance" }
func (BeginRebalance) since() int     { return rebalanceLevel }
func (ApproveRebalance) since() int   { return rebalanceLevel }
func (StopRebalance) since() int      { return rebalanceLevel }

func (c BeginRebalance) apply(s *State, _ Position) error {
	switch r := s.Rebalance; {
	case r != nil && r.N == c.N && r.At.Equal(c.At):
		return nil // It is in the log twice.
	case r.Next() != nil || c.N != r.Number()+1:
		return reject("another rebalance has been started")
	case len(c.Moves) == 0 || len(c.Moves) > maxRebalanceMoves:
		return reject("a rebalance has 1 to %d migrations, not %d", maxRebalanceMoves, len(c.Moves))
	}
	s.Rebalance = &Rebalance{N: c.N, By: c.By, At: c.At, Moves: slices.Clone(c.Moves)}
	return nil
}

func (c ApproveRebalance) apply(s *State, _ Position) error {
	r := s.Rebalance
	if r.Next() == nil || r.N != c.N || r.MovesDone != c.Move {
		return reject("migration %d of rebalance %d is not due", c.Move+1, c.N)
	}
	r.ApprovedIn, r.ApprovedAt = c.Term, c.At
	return nil
}

func (c StopRebalance) apply(s *State, _ Position) error {
	switch r := s.Rebalance; {
	case c.Why == "":
		return reject("no reason is given for stopping the rebalance")
	case r != nil && r.N == c.N && r.StopReason == c.Why:
		return nil // It is in the log twice.
	case r.Next() == nil || r.N != c.N:
		return reject("no rebalance is running")
	}
	s.stopRebalance(c.Why, c.At)
	return nil
}

func (c BeginRebalance) events(s *State) []Event {
	if s.Rebalance.Number() >= c.N {
		return nil
	}
	return singleEvent(Event{Kind: "rebalance-begun", At: c.At, Text: fmt.Sprintf("%s started a rebalance with %s", cmp.Or(c.By, "Haven"), plain.Count(len(c.Moves), "migration"))})
}

func (c StopRebalance) events(s *State) []Event {
	if s.Rebalance.Next() == nil {
		return nil
	}
	return singleEvent(Event{Kind: "rebalance-stopped", At: c.At, Text: "the rebalance stopped: " + c.Why})
}

// endRebalanceMove updates the run and the audit log if the VM's migration, which is ending with
// the VM on host, belongs to a rebalance.
func (s *State) endRebalanceMove(vm *VM, host haven.HostID, detail string, at time.Time) {
	r, m := s.Rebalance, vm.OpenMigration()
	if !r.Caused(m) {
		return
	}
	outcome := OutcomeFailed
	r.ApprovedIn, r.ApprovedAt = haven.Term{}, time.Time{}
	if host == m.To {
		outcome = OutcomeDone
		if r.MovesDone++; r.MovesDone == len(r.Moves) {
			r.EndedAt = at
		}
	}
	s.auditMigration(vm, audit.Rebalance, outcome, detail)
}

// cancelRebalanceOf stops the run if an operator cancels the migration that it is making.
func (s *State) cancelRebalanceOf(vm *VM, w MoveRequest) {
	if next := s.Rebalance.Next(); next != nil && next.VM == vm.ID {
		s.stopRebalance(w.By+" cancelled the migration of "+vm.Name, w.At)
	}
}

// stopRebalance ends the run early, if one is in progress.
func (s *State) stopRebalance(why string, at time.Time) {
	if r := s.Rebalance; r.Next() != nil {
		r.StopReason, r.EndedAt = why, at
	}
}
