package recovery

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// cutOffNoReturn is how long a VM avoids a host on which it was cut off, even if that network works there for other
// guests. A failback or a rebalance, which nobody needs, never sends it back.
const cutOffNoReturn = 24 * time.Hour

// CutOffHost is a host that is avoided for a network, because of what happened to a guest there.
type CutOffHost struct {
	Host    haven.HostID
	Network haven.GuestNetwork
	// Problem is a clause that does not name the host.
	Problem string
	// Test is the command that moves a guest there, whose traffic then ends the mark. It is empty if there is no such
	// guest, and if Present is set.
	Test string
	// Present is set if the guest is still there. Otherwise the host has a mark.
	Present bool
}

// reason says why no VM migrates there, and what ends that.
func (c CutOffHost) reason() string {
	if c.Test == "" {
		return c.Problem + " there"
	}
	return fmt.Sprintf("%s there (once that is fixed, run '%s')", c.Problem, c.Test)
}

// cutOffHosts has each host and network at most once, sorted by host.
type cutOffHosts []CutOffHost

// findCutOffHosts returns the hosts on which a guest is cut off now, and those that have a mark.
func findCutOffHosts(s *ledger.State, in *Input) cutOffHosts {
	var all cutOffHosts
	for _, vm := range s.VMs {
		if cut := vm.CurrentCutOff(); cut != nil {
			problem := vm.Name + " is cut off from " + pathText(cut.Path)
			all = append(all, CutOffHost{Host: vm.Owner, Network: cut.Path.Network, Problem: problem, Present: true})
		}
	}
	slices.SortFunc(all, func(a, b CutOffHost) int { return cmp.Compare(a.Problem, b.Problem) })
	all = append(MarkedHosts(s, in), all...)
	slices.SortStableFunc(all, func(a, b CutOffHost) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Network.String(), b.Network.String()))
	})
	return slices.CompactFunc(all, func(a, b CutOffHost) bool { return a.Host == b.Host && a.Network == b.Network })
}

// MarkedHosts returns the marks of all hosts, sorted by host.
func MarkedHosts(s *ledger.State, in *Input) (all []CutOffHost) {
	for _, id := range s.HostIDs() {
		all = append(all, MarksOf(s, in, s.Hosts[id])...)
	}
	return all
}

// MarksOf describes each path from which a host has cut off a guest that has left it since.
func MarksOf(s *ledger.State, in *Input, h *ledger.Host) (all []CutOffHost) {
	for _, mark := range markedPaths(h) {
		c := CutOffHost{Host: h.ID, Network: mark.Path.Network, Problem: mark.VMName + " was cut off from " + pathText(mark.Path)}
		if vm := guestToTestWith(s, in, h.ID, mark); vm != nil {
			c.Test = migrateCommand(vm, h.ID)
		}
		all = append(all, c)
	}
	return all
}

func migrateCommand(vm *ledger.VM, to haven.HostID) string {
	return fmt.Sprintf("haven vm migrate %s %s", vmArgument(vm.Name), to)
}

// markedPaths returns a host's first mark about each path.
func markedPaths(h *ledger.Host) (first []ledger.CutOffMark) {
	for _, mark := range h.CutOffMarks {
		if !slices.ContainsFunc(first, func(m ledger.CutOffMark) bool { return m.Path == mark.Path }) {
			first = append(first, mark)
		}
	}
	return first
}

// lastMarkedAt returns when a host last cut a guest off from a path, according to its marks.
func lastMarkedAt(h *ledger.Host, path gueststatus.Path) (at time.Time) {
	for _, mark := range h.CutOffMarks {
		if mark.Path == path {
			at = later(at, mark.Since)
		}
	}
	return at
}

// guestToTestWith returns a VM on another host that has traffic on the path of a mark, and whose needs the marked host
// meets, or nil. Both hosts must respond. It prefers the VM that left the mark.
func guestToTestWith(s *ledger.State, in *Input, host haven.HostID, mark ledger.CutOffMark) (found *ledger.VM) {
	if !in.Hosts[host].Connected {
		return nil
	}
	isOnPath := func(f gueststatus.Flow) bool { return includes(mark.Path, f.Path) }
	suits := func(vm *ledger.VM) bool {
		if vm == nil || !vm.Runs() || vm.Owner == host || !in.Hosts[vm.Owner].Connected {
			return false
		}
		return slices.ContainsFunc(vm.Baseline.Flows, isOnPath) && len(unmetBy(vm, []haven.HostID{host}, *in)) == 0
	}
	if suits(s.VMs[mark.VM]) {
		return s.VMs[mark.VM]
	}
	for _, vm := range s.VMs {
		if suits(vm) && (found == nil || vm.ID < found.ID) {
			found = vm
		}
	}
	return found
}

// usesNetwork reports whether a VM is connected to a network. Its traffic also shows an interface that was plugged
// into the running VM only.
func usesNetwork(vm *ledger.VM, network haven.GuestNetwork) bool {
	isOnNetwork := func(f gueststatus.Flow) bool { return f.Path.Network == network }
	return slices.Contains(vm.Facts.Needs.GuestNetworks(), network) || slices.ContainsFunc(vm.Baseline.Flows, isOnNetwork)
}

// concerning returns the entries about a VM's networks, unless its policy ignores them.
func (all cutOffHosts) concerning(s *ledger.State, vm *ledger.VM, cfg *Config) (some cutOffHosts) {
	for _, c := range all {
		if usesNetwork(vm, c.Network) && networkPolicy(s, vm, cfg) != haven.NetworkLostIgnore {
			some = append(some, c)
		}
	}
	return some
}

// lastChoicesFor returns the hosts that a VM gets only if no other will do, sorted.
func (all cutOffHosts) lastChoicesFor(s *ledger.State, vm *ledger.VM, now time.Time, cfg *Config) (hosts []haven.HostID) {
	for _, c := range all.concerning(s, vm, cfg) {
		hosts = append(hosts, c.Host)
	}
	for _, left := range cutOffOn(s, vm, cfg) {
		if now.Sub(left.At) < cutOffNoReturn {
			hosts = append(hosts, left.Host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// cutOffOn returns the hosts on which a VM was cut off, unless its policy ignores its networks.
func cutOffOn(s *ledger.State, vm *ledger.VM, cfg *Config) []ledger.Departure {
	if len(vm.CutOffOn) == 0 || networkPolicy(s, vm, cfg) == haven.NetworkLostIgnore {
		return nil
	}
	return vm.CutOffOn
}

// unfitFor returns the hosts that a request may not use because guests were cut off there, each with the reason.
func (all cutOffHosts) unfitFor(s *ledger.State, l pendingMove, now time.Time, cfg *Config) map[haven.HostID]string {
	unfit := map[haven.HostID]string{}
	if l.want.namesTarget() || l.want.Cause == ledger.MoveShutdown {
		return unfit
	}
	departures := cutOffOn(s, l.vm, cfg)
	if v := l.vm.CurrentVerification(); l.want.Cause == ledger.MoveMaintenance && isCutOffAgain(v) {
		// The other host is no longer blamed, but the maintenance must not send the guest to and fro.
		departures = append(slices.Clone(departures), ledger.Departure{Host: v.Earlier.Host, At: v.BegunAt})
	}
	for _, left := range departures {
		if l.want.avoids(left, now) {
			unfit[left.Host] = fmt.Sprintf("the VM was cut off there (to try again, run '%s')", migrateCommand(l.vm, left.Host))
		}
	}
	for _, c := range all.concerning(s, l.vm, cfg) {
		unfit[c.Host] = c.reason()
	}
	return unfit
}

// isCutOffAgain reports whether a guest is just as cut off as before its latest move. v may be nil.
func isCutOffAgain(v *ledger.Verification) bool {
	return v != nil && v.Earlier != nil && v.Result == gueststatus.ResultCutOff
}

// namesTarget reports whether an operator has chosen the host. That is how a repair is tested.
func (r moveRequest) namesTarget() bool { return r.asked() && r.to != "" }

// asked reports whether an operator has asked for a migration. A plan for a drain or a return has no cause.
func (r moveRequest) asked() bool {
	return r.Cause == "" || r.Cause == ledger.MoveOperator || r.Cause == ledger.MoveMaintenance
}

// avoids reports whether a request keeps a VM off a host that it has left while it was cut off.
func (r moveRequest) avoids(left ledger.Departure, now time.Time) bool {
	switch {
	case r.Cause == ledger.MoveMaintenance:
		return !left.At.Before(r.Since)
	case r.asked():
		return false
	case r.optional():
		return true
	}
	return now.Sub(left.At) < cutOffNoReturn
}

// markedProblems describes the marks that concern a VM, by host.
func (all cutOffHosts) markedProblems(s *ledger.State, vm *ledger.VM, cfg *Config) map[haven.HostID]string {
	clauses := map[haven.HostID][]string{}
	for _, c := range all.concerning(s, vm, cfg) {
		if !c.Present {
			clauses[c.Host] = append(clauses[c.Host], c.Problem)
		}
	}
	problems := map[haven.HostID]string{}
	for host, some := range clauses {
		problems[host] = plain.JoinAtMost(some, 3)
	}
	return problems
}

// cutOffHosts returns the result of findCutOffHosts, which is computed at most once in each step.
func (sc *stepContext) cutOffHosts(s *ledger.State) cutOffHosts {
	if sc.foundCutOffHosts == nil {
		sc.foundCutOffHosts = new(findCutOffHosts(s, &sc.in))
	}
	return *sc.foundCutOffHosts
}
