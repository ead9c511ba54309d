package recovery

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	// MigrationCheckLasts is how long a MigrationCheck stays valid.
	MigrationCheckLasts = 5 * time.Minute
	// WaitsForFix is the value of ledger.Migration.WaitReason if an obstacle rules out every target of the VM.
	WaitsForFix = "obstacle"
)

// MigrationCheck holds the hosts' answers on whether one VM can migrate live. It is never modified. An unknown
// result does not rule a host out.
type MigrationCheck struct {
	At            time.Time
	From          haven.HostID
	DefinitionSHA string
	// CanLeave is No if the VM can migrate to no host, and Unknown if its own host could not tell.
	CanLeave haven.NeedCheck
	// Targets has the hosts that lack something, or could not tell.
	Targets map[haven.HostID]haven.NeedCheck
	// OneWay has the hosts from which the VM could not migrate back.
	OneWay map[haven.HostID]haven.NeedCheck
	// Failures has the latest failed migration to each host, oldest first.
	Failures []MigrationFailure
}

// MigrationFailure is an earlier attempt to migrate a VM from its present host.
type MigrationFailure struct {
	To     haven.HostID
	Epoch  haven.Epoch
	At     time.Time
	Detail string
	// Repeats is set if another attempt would fail too, and AnyTarget if it would with any host.
	Repeats, AnyTarget bool
}

// CheckMigration asks the hosts for a new MigrationCheck. The result arrives in Input.MigrationChecks.
type CheckMigration struct{ VM haven.VMID }

// Key allows one check per VM at a time.
func (a CheckMigration) Key() string { return "check-migration/" + string(a.VM) }

// MigrationCheckOf returns the valid check of a VM on a host, or the zero value.
func (in Input) MigrationCheckOf(vm haven.VMID, host haven.HostID) MigrationCheck {
	c, found := in.MigrationChecks[vm]
	if !found || c.From != host || in.Now.Sub(c.At) >= MigrationCheckLasts {
		return MigrationCheck{}
	}
	if info, _ := in.Hosts[host].LastInventory().Find(vm); info.DefinitionSHA != c.DefinitionSHA {
		return MigrationCheck{}
	}
	return c
}

// migrationObstacles maps each host to which a running VM cannot migrate to the reason and its remedy.
// It is the one rule for every kind of migration; policy and capacity are left to the planner.
// lacking is the result of hostsLacking.
func migrationObstacles(s *ledger.State, in Input, lacking []haven.HostID, l pendingMove) map[haven.HostID]string {
	obstacles := checkedObstacles(s, in, l)
	maps.Copy(obstacles, failingTargets(s, l))
	maps.Copy(obstacles, withStorage(nil, l.vm, lacking, in))
	for host, why := range unmetBy(l.vm, lacking, in) {
		if obstacles[host] == "" {
			obstacles[host] = why
		}
	}
	delete(obstacles, l.vm.Owner)
	return obstacles
}

// sameHostUUID is why libvirt refuses every migration between two hosts that were cloned, or whose firmware has no
// UUID of its own.
const sameHostUUID = "libvirt takes it for the VM's own host, because both have the same UUID " +
	"(fix: set host_uuid there to the output of 'uuidgen', in libvirtd.conf or virtqemud.conf, and restart that daemon)"

// checkedObstacles is the part of migrationObstacles that comes from the VM's MigrationCheck, and from the hosts' UUIDs.
func checkedObstacles(s *ledger.State, in Input, l pendingMove) map[haven.HostID]string {
	check, obstacles := in.MigrationCheckOf(l.vm.ID, l.vm.Owner), map[haven.HostID]string{}
	everywhere := func(why string) {
		for id, h := range s.Hosts {
			if id != l.vm.Owner && h.Role != haven.RoleWitness {
				obstacles[id] = why
			}
		}
	}
	for _, f := range check.Failures {
		otherEpoch := !l.vm.Unprotected && f.Epoch != l.vm.Epoch
		if !f.Repeats || l.want.ignoresPastFailures() || otherEpoch {
			continue
		}
		why := fmt.Sprintf("its last migration failed: %s (once that is fixed, run 'haven vm migrate %s %s')", f.Detail, vmArgument(l.vm.Name), f.To)
		if f.AnyTarget {
			everywhere(why)
		} else if h := s.Hosts[f.To]; h != nil && !h.RegisteredAt.After(f.At) {
			obstacles[f.To] = why
		}
	}
	for host, result := range check.Targets {
		if result.Met == haven.No {
			obstacles[host] = result.String()
		}
	}
	uuid := in.Hosts[l.vm.Owner].Capabilities.HostUUIDSHA
	for host := range s.Hosts {
		if uuid != "" && host != l.vm.Owner && in.Hosts[host].Capabilities.HostUUIDSHA == uuid {
			obstacles[host] = sameHostUUID
		}
	}
	if check.CanLeave.Met == haven.No {
		everywhere(check.CanLeave.String())
	}
	return obstacles
}

// ignoresPastFailures reports whether a request is tried despite earlier refusals: an operator has named the
// target, or the VM would otherwise go down with its host.
func (r moveRequest) ignoresPastFailures() bool {
	return (r.Cause == ledger.MoveOperator && r.to != "") || r.Cause == ledger.MoveShutdown
}

// MigrationObstacles maps each host to which a running VM cannot migrate, whatever its policy and the
// host's load, to the reason. The VM need not be in the ledger.
func MigrationObstacles(s *ledger.State, in Input, info haven.VMInfo, host haven.HostID) map[haven.HostID]string {
	vm := s.VMs[info.ID]
	if vm == nil {
		vm = unlistedVM(info, host)
	}
	return migrationObstacles(s, in, hostsLacking(in), pendingMove{vm: vm})
}

// The ranks that lastChoices gives to hosts, for vmrestart.PlanVM.Failed. A higher rank is a worse choice. Hosts
// to which a migration has failed get rankTried or more, and the most recent failure gets the highest rank.
const (
	rankOneWay = iota + 1
	rankUnchecked
	rankSuspect
	rankTried
)

// lastChoices ranks the hosts that a migration uses only if no other will do.
func (mg *migrator) lastChoices(s *ledger.State, l pendingMove) map[haven.HostID]int {
	check, ranks := mg.in.MigrationCheckOf(l.vm.ID, l.vm.Owner), map[haven.HostID]int{}
	for host := range check.OneWay {
		ranks[host] = rankOneWay
	}
	for host, result := range check.Targets {
		if result.Met == haven.Unknown {
			ranks[host] = rankUnchecked
		}
	}
	if l.want.Cause == ledger.MoveHardware { // Hosts that fail together are not found to do so at the same moment.
		for _, host := range mg.suspectHosts {
			ranks[host] = rankSuspect
		}
	}
	for i, f := range check.Failures {
		sinceRequest := l.want.Cause != "" && !f.At.Before(l.want.Since)
		if sinceRequest || mg.now.Sub(f.At) < MigrationCheckLasts {
			ranks[f.To] = rankTried + i
		}
	}
	// check.Failures may lack the ledger's last failure if the source has restarted.
	if last := l.vm.Migration; last != nil && last.Result == ledger.MoveFailed && last.Request.Same(l.want.MigrationRequest) {
		ranks[last.To] = rankTried + len(check.Failures)
	}
	if l.want.CutOff {
		mg.rankForCutOff(s, l.vm, ranks)
	}
	return ranks
}

// awaitsBetterHost reports whether a host may have been chosen only because one with a better rank
// has no free migration slot.
func (mg *migrator) awaitsBetterHost(s *ledger.State, l pendingMove, chosen haven.HostID, inFlight map[haven.HostID]int) bool {
	ranks := mg.lastChoices(s, l)
	for host, n := range inFlight {
		better := host != l.vm.Owner && l.want.accepts(host) && ranks[host] < ranks[chosen]
		if better && n >= mg.cfg.MovesPerHost {
			return true
		}
	}
	return false
}

// refuseAll reports whether a VM's MigrationCheck, and the guests that were cut off, rule out all its targets. If so,
// it also returns a placement that has no host and gives the reasons.
func (mg *migrator) refuseAll(s *ledger.State, l pendingMove, targets []haven.HostID) (vmrestart.Placement, bool) {
	const named = 3
	obstacles := mg.cutOffHosts(s).unfitFor(s, l, mg.now, &mg.cfg)
	maps.Copy(obstacles, checkedObstacles(s, mg.in, l))
	if slices.ContainsFunc(targets, func(id haven.HostID) bool { return obstacles[id] == "" }) {
		return vmrestart.Placement{}, false
	}
	maps.DeleteFunc(obstacles, func(id haven.HostID, _ string) bool { return !slices.Contains(targets, id) })
	var reasons []string
	for _, hosts := range byReason(obstacles) {
		reasons = append(reasons, fmt.Sprintf("to %s: %s", plain.JoinAtMost(hosts, named), obstacles[hosts[0]]))
	}
	return vmrestart.Placement{VM: l.vm.ID, Hold: WaitsForFix, Why: strings.Join(reasons[:min(len(reasons), named)], "; ")}, true
}

// byReason groups the hosts that have the same reason, in the order of their names.
func byReason(reasons map[haven.HostID]string) (groups [][]haven.HostID) {
	for _, host := range slices.Sorted(maps.Keys(reasons)) {
		i := slices.IndexFunc(groups, func(g []haven.HostID) bool { return reasons[g[0]] == reasons[host] })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], host)
	}
	return groups
}
