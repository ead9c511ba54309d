package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// failbackPlanner decides which VMs that a failure displaced are to migrate back now. The migrator
// places and moves them.
type failbackPlanner struct {
	*stepContext

	// stableSince is since when this master has seen a host healthy and accepting VMs. A new master
	// counts from its own start, because it cannot verify the time before.
	stableSince        map[haven.HostID]time.Time
	allIncidentsClosed bool // no incident is open
}

func newFailbackPlanner(sc *stepContext) *failbackPlanner {
	return &failbackPlanner{stepContext: sc, stableSince: map[haven.HostID]time.Time{}}
}

// failbackCooldown is the least time between two failbacks of a VM. A host that fails whenever it
// is under load would otherwise take the VM down again and again.
const failbackCooldown = 24 * time.Hour

// displacedByFailure reports whether a VM waits for a start because its host failed, and not because
// of planned work, an operator or a fault of its own.
func displacedByFailure(vm *ledger.VM) bool {
	by := []ledger.FreedBy{ledger.FreedByProof, ledger.FreedByReboot, ledger.FreedByHeartbeat, ledger.FreedByFence, ledger.FreedByHostShutdown}
	return vm.Incident != "" || (vm.Freed != nil && slices.Contains(by, vm.Freed.By))
}

// track notes which hosts are stable, once per step.
func (fp *failbackPlanner) track(s *ledger.State) {
	for id, h := range s.Hosts {
		trackSince(fp.stableSince, id, isStable(s, h, fp.in.Hosts[id]), fp.now)
	}
	fp.allIncidentsClosed = noOpenIncident(s)
}

func isStable(s *ledger.State, h *ledger.Host, view HostView) bool {
	return view.Verdict == haven.VerdictHealthy && whyRefusesVMs(s, h, view) == ""
}

func noOpenIncident(s *ledger.State) bool {
	for _, in := range s.Incidents {
		if in.Open() {
			return false
		}
	}
	return true
}

// failbackHosts returns the hosts to which a displaced VM is to return: its preferred hosts, or else
// the one that it ran on. There are none if it is to stay.
func failbackHosts(s *ledger.State, vm *ledger.VM, cfg Config) []haven.HostID {
	switch {
	case vm.DisplacedFrom == nil || !vm.Runs():
		return nil
	case vm.ReturnTo != nil: // Its return from planned work comes first.
		return nil
	case vm.Unprotected || s.OptedOut(vm.ID):
		return nil
	}
	policy := s.PolicyOfMove(vm)
	offByDefault := policy.Failback == "" && !cfg.FailbackAfterFailure
	if policy.Failback == haven.FailbackOff || offByDefault {
		return nil
	}
	hosts := policy.PreferredHosts
	if len(hosts) == 0 {
		hosts = []haven.HostID{vm.DisplacedFrom.Host}
	}
	if slices.Contains(hosts, vm.Owner) {
		return nil
	}
	return slices.DeleteFunc(hosts, func(id haven.HostID) bool {
		return s.Hosts[id] == nil || (len(policy.AllowedHosts) > 0 && !slices.Contains(policy.AllowedHosts, id))
	})
}

// failbackHistory checks a VM's last failback. givenUp is true if the current failback has used all its
// attempts. notBefore is the end of the cooldown after an earlier failback, or zero.
func failbackHistory(vm *ledger.VM) (givenUp bool, notBefore time.Time) {
	last := vm.Migration
	switch {
	case last == nil || last.Request.Cause != ledger.MoveFailback || last.Result == "":
	case last.Request.Since.Equal(vm.DisplacedFrom.At):
		return last.Tries >= moveTries, time.Time{} // Cancelled attempts count too, because each may have harmed the target.
	case last.Result == ledger.MoveDone || last.Result == ledger.MoveLost:
		return false, last.BegunAt.Add(failbackCooldown)
	}
	return false, time.Time{}
}

// request returns the failback that is due for a VM, if any.
func (fp *failbackPlanner) request(s *ledger.State, vm *ledger.VM) (moveRequest, bool) {
	if !fp.allIncidentsClosed {
		return moveRequest{}, false
	}
	due := fp.dueHosts(s, vm)
	hosts := fp.keepingGroups(s, vm, due)
	if len(hosts) == 0 {
		return moveRequest{}, false
	}
	reason := fmt.Sprintf("failback: a host failure displaced it from %s at %s UTC, and the target has been healthy for %s",
		vm.DisplacedFrom.Host, vm.DisplacedFrom.At.UTC().Format(time.DateTime), plain.Duration(fp.cfg.FailbackDelay))
	return moveRequest{Cause: ledger.MoveFailback, Since: vm.DisplacedFrom.At, Reason: reason, among: hosts}, true
}

// dueHosts returns the hosts to which a VM could fail back now, apart from placement.
func (fp *failbackPlanner) dueHosts(s *ledger.State, vm *ledger.VM) []haven.HostID {
	hosts := failbackHosts(s, vm, fp.cfg)
	if len(hosts) == 0 || vm.Hold.Reason != "" || fp.stableSince[vm.Owner].IsZero() {
		return nil
	}
	if givenUp, notBefore := failbackHistory(vm); givenUp || fp.now.Before(notBefore) {
		return nil
	}
	return slices.DeleteFunc(hosts, func(id haven.HostID) bool {
		since := fp.stableSince[id]
		return since.IsZero() || fp.now.Sub(since) < fp.cfg.FailbackDelay || degreeOf(s, id) > haven.DegreeNone
	})
}

// keepingGroups drops the hosts on which a VM would break a preferred group rule. A restart may
// break one, but a failback is not needed that badly. The planner enforces strict rules.
func (fp *failbackPlanner) keepingGroups(s *ledger.State, vm *ledger.VM, hosts []haven.HostID) []haven.HostID {
	if len(hosts) == 0 {
		return nil
	}
	for _, g := range groupsOf(s, vm) {
		if g.Strict {
			continue
		}
		for _, mate := range s.VMs {
			if mate == vm || !mate.RunsOrStarts() || !slices.Contains(groupsOf(s, mate), g) {
				continue
			}
			at := mate.Owner
			if mig := mate.OpenMigration(); mig != nil {
				at = mig.To
			}
			if g.Apart {
				hosts = slices.DeleteFunc(hosts, func(id haven.HostID) bool { return id == at })
			} else if at == vm.Owner {
				follows := fp.dueHosts(s, mate)
				hosts = slices.DeleteFunc(hosts, func(id haven.HostID) bool { return !slices.Contains(follows, id) })
			}
		}
	}
	return hosts
}

// FailbackStatus explains the failback that a VM waits for. It is empty if there is none.
func FailbackStatus(s *ledger.State, vm *ledger.VM, cfg Config, now time.Time) string {
	hosts := failbackHosts(s, vm, cfg)
	if len(hosts) == 0 || vm.OpenMigration() != nil {
		return ""
	}
	to := plain.Join(hosts)
	if len(hosts) > 1 {
		to = "one of " + to
	}
	givenUp, notBefore := failbackHistory(vm)
	last := vm.Migration
	isThisFailback := last != nil && last.Request.Cause == ledger.MoveFailback && last.Request.Since.Equal(vm.DisplacedFrom.At)
	switch {
	case givenUp:
		return fmt.Sprintf("gave up after %d attempts (%s); to try again, run 'haven vm migrate %s %s'", last.Tries, last.Detail, vmArgument(vm.Name), hosts[0])
	case now.Before(notBefore):
		return fmt.Sprintf("a failure displaced it again after its last failback, so it does not return to %s before %s UTC", to, notBefore.UTC().Format(time.DateTime))
	case !slices.ContainsFunc(hosts, func(id haven.HostID) bool { return degreeOf(s, id) == haven.DegreeNone }):
		return fmt.Sprintf("returns to %s once the faults of its hardware have ended or are acknowledged", to)
	case isThisFailback && last.Result == ledger.MoveWaits:
		return fmt.Sprintf("cannot return to %s yet: %s", to, last.Detail)
	}
	return fmt.Sprintf("returns to %s once that host has been healthy for %s, no incident is open and its group rules allow it", to, plain.Duration(cfg.FailbackDelay))
}
