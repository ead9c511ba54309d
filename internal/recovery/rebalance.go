package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// A rebalance, also called a run, is a series of migrations that evens out the hosts' load. Planning it takes too
// long for a step of the Machine. A separate loop on the master therefore checks each move against the failover
// plan, and approves it in the ledger. The migrator then carries out the approved move.

const (
	// approvalLasts is how long after its check a move may begin.
	approvalLasts = 5 * time.Second
	// rebalancePatience is how long a run waits for its next move to begin.
	rebalancePatience = 5 * time.Minute
	// failbackLead delays automatic runs beyond FailbackDelay, so that a failback that is due begins first.
	failbackLead = time.Minute
	// stoppedPause is how long automatic runs are suspended after a run has failed or was cancelled.
	stoppedPause = time.Hour
)

// CheckRebalanceAllowed returns why the cluster is too unsettled for a rebalance.
func CheckRebalanceAllowed(s *ledger.State) error {
	switch {
	case s.Disarm != nil:
		return errors.New("recovery is disarmed")
	case s.HasPlannedWork():
		return errors.New("a roll or a cluster shutdown is in progress")
	case !noOpenIncident(s):
		return errors.New("an incident is open")
	}
	for _, vm := range s.VMs {
		starting := vm.Phase != ledger.PhaseOwned && vm.Desired == ledger.DesiredRunning && vm.Hold.Reason == ""
		if starting || vm.InAnyMigration() {
			return errors.New("a VM is starting or migrating")
		}
	}
	return movesAllowed(s)
}

// approved reports whether this master has just checked the next move of a run.
func approved(r *ledger.Rebalance, in Input) bool {
	return r.ApprovedIn == in.Term && in.Now.Sub(r.ApprovedAt).Abs() < approvalLasts
}

// rebalanceRequest returns the move of a rebalance that a VM is to make now, if any.
func (mg *migrator) rebalanceRequest(s *ledger.State, vm *ledger.VM) (moveRequest, bool) {
	r := s.Rebalance
	next := r.Next()
	isNext := next != nil && next.VM == vm.ID && next.From == vm.Owner
	if !isNext || !approved(r, mg.in) || CheckRebalanceAllowed(s) != nil {
		return moveRequest{}, false
	}
	forLoad := vmrestart.MoveGoal(next.Goal) == vmrestart.GoalLoad
	return moveRequest{Cause: ledger.MoveRebalance, Since: r.At, By: r.By, Reason: "rebalance: " + next.Why, ForLoad: forLoad, to: next.To}, true
}

// RebalanceClock holds the timers for rebalancing. Each new master starts with the zero value.
type RebalanceClock struct {
	stable     []haven.HostID
	quietSince time.Time

	waitsFor     [3]int // run, move and attempt
	waitingSince time.Time
}

// AutoDue reports whether an automatic run may begin. As for a failback, the hosts must have been
// stable for FailbackDelay. It must be called every few seconds.
func (c *RebalanceClock) AutoDue(s *ledger.State, in Input, cfg Config) bool {
	quiet := CheckRebalanceAllowed(s) == nil && s.Rebalance.Next() == nil
	var stable []haven.HostID
	for _, id := range s.HostIDs() {
		quiet = quiet && s.Hosts[id].Maintenance == nil
		if isStable(s, s.Hosts[id], in.Hosts[id]) {
			stable = append(stable, id)
		}
	}
	if !quiet || c.quietSince.IsZero() || !slices.Equal(stable, c.stable) {
		c.stable, c.quietSince = stable, in.Now
	}
	if r := s.Rebalance; r != nil && r.StopReason != "" && in.Now.Sub(r.EndedAt) < stoppedPause {
		return false
	}
	return in.Now.Sub(c.quietSince) >= cfg.FailbackDelay+failbackLead
}

// Step returns whether a run's next move needs a check now, or why the run must stop. obstacle is the result of
// the latest check. auto is set while automatic runs are enabled.
func (c *RebalanceClock) Step(s *ledger.State, in Input, auto bool, obstacle string) (check bool, stop string) {
	r := s.Rebalance
	next := r.Next()
	if next == nil {
		return false, ""
	}
	vm, last := s.VMs[next.VM], ledger.Migration{}
	if vm != nil && r.Caused(vm.Migration) {
		last = *vm.Migration
	}
	switch {
	case r.By == "" && !auto:
		return false, "migration.rebalance is no longer auto"
	case last.N > 0 && last.Result == "":
		return false, ""
	case s.HasPlannedWork():
		return false, "a roll or a cluster shutdown has begun"
	case vm == nil || vm.Owner != next.From || vm.Desired != ledger.DesiredRunning:
		return false, fmt.Sprintf("%s is no longer a protected VM that runs on %s", next.Name, next.From)
	case s.Hosts[next.To] == nil || s.Hosts[next.To].ConfirmedOff():
		return false, fmt.Sprintf("%s is off, or has left the cluster", next.To)
	case last.Tries >= moveTries:
		return false, fmt.Sprintf("%s could not migrate to %s in %d attempts: %s", next.Name, next.To, last.Tries, last.Detail)
	}
	if now := [3]int{r.N, r.MovesDone, last.Tries}; c.waitsFor != now {
		c.waitsFor, c.waitingSince = now, in.Now
	}
	if in.Now.Sub(c.waitingSince) >= rebalancePatience {
		return false, fmt.Sprintf("%s could not migrate: %s", next.Name, cmp.Or(obstacle, last.Detail, "the migration did not begin"))
	}
	return !approved(r, in), ""
}

// lacksHostSince reports whether some VM has begun to wait for a host since a migration began. The migration may
// be the cause, because it takes memory on both its source and its target. Older waits are ignored: they have
// another cause, and would otherwise cancel every attempt.
func lacksHostSince(s *ledger.State, begun time.Time) bool {
	for _, vm := range s.VMs {
		if h := vm.Hold; (h.Reason == haven.HoldCapacity || h.Reason == haven.HoldNoHost) && !h.Since.Before(begun) {
			return true
		}
	}
	return false
}
