package rollout

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery"
)

// Order sorts the hosts of a roll: the one with the least VM memory first, and the master last. If hosts is empty,
// it returns all hosts of the cluster.
func Order(s *ledger.State, f *Facts, hosts []haven.HostID) ([]haven.HostID, error) {
	if len(hosts) == 0 {
		hosts = s.HostIDs()
	}
	load := map[haven.HostID]uint64{}
	for _, id := range hosts {
		if s.Hosts[id] == nil {
			return nil, fmt.Errorf("there is no host %q; see 'haven hosts'", id)
		}
		load[id] = 0
		for _, info := range f.Hosts[id].LastInventory().VMs {
			if info.State.Present() {
				load[id] += info.MemoryMiB
			}
		}
		if id == f.Self {
			load[id] = ^uint64(0)
		}
	}
	return slices.SortedFunc(maps.Keys(load), func(a, b haven.HostID) int {
		return cmp.Or(cmp.Compare(load[a], load[b]), natural.Compare(string(a), string(b)))
	}), nil
}

// FindVMs returns the VMs with these names or UUIDs, protected or not.
func FindVMs(f *Facts, names []string) (ids []haven.VMID, err error) {
	for _, name := range names {
		found := map[haven.VMID]bool{}
		for _, v := range f.Hosts {
			for _, info := range v.LastInventory().VMs {
				if info.Name == name || strings.EqualFold(string(info.ID), name) {
					found[info.ID] = true
				}
			}
		}
		switch len(found) {
		case 0:
			return nil, fmt.Errorf("there is no VM %q; see 'haven vms'", name)
		case 1:
			ids = slices.AppendSeq(ids, maps.Keys(found))
		default:
			return nil, fmt.Errorf("%d VMs are named %q; give the UUID instead", len(found), name)
		}
	}
	return ids, nil
}

// Problems returns what keeps a roll from starting, apart from its VMs.
func Problems(s *ledger.State, f *Facts, spec ledger.RollSpec) (all []error) {
	if why := (roll{Rollout: &ledger.Rollout{}, s: s, f: f}).interruption(f.Now); why != "" {
		all = append(all, errors.New(why))
	}
	for _, id := range spec.Hosts {
		if why := cmp.Or(f.unavailable(s.Hosts[id]), f.lastingCephObstacle(id)); why != "" {
			all = append(all, fmt.Errorf("%s: %s", id, why))
		}
	}
	if why := f.notReady(spec.Accepted); why != "" && len(all) == 0 {
		all = append(all, client.Forceable(why, "").Err("; to roll anyway, add --force"))
	}
	return all
}

// PlanHost says what a roll would do with one host's VMs. Each host can be planned independently, because a roll
// returns a host's VMs before it drains the next host.
func PlanHost(s *ledger.State, f *Facts, host haven.HostID, stop []haven.VMID) (plan client.RollHost, problems []error) {
	moves := recovery.PlanDrain(s, f.Input, f.Config, host, stop)
	slices.SortFunc(moves, func(a, b recovery.DrainMove) int { return natural.Compare(a.VM.Name, b.VM.Name) })
	for _, m := range moves {
		v := client.RollMove{VM: m.VM.ID, Name: m.VM.Name, To: m.To}
		switch why := obstacle(m); {
		case why != "":
			v.Note = "cannot migrate"
			problem := errors.New(why)
			if m.Stoppable {
				cause := client.ErrorCause{Text: why, Fields: []string{"stop"}, Value: m.VM.Name}
				problem = cause.Err("; to shut it down instead, add --stop " + plain.ShellQuote(m.VM.Name))
			}
			problems = append(problems, problem)
		case m.To != "":
		case s.PolicyOf(m.VM).Priority == haven.PriorityOff:
			v.Note = "is shut down and stays off, because it is not protected or its priority is off"
		default:
			v.Note = "is shut down, and started again afterwards"
		}
		plan.Moves = append(plan.Moves, v)
	}
	plan.Risks = append(migrationRisks(f, host, moves), f.toleratedRisks(host)...)
	if a := f.Ceph[host]; a.State == cephhost.Recovering {
		plan.Risks = append(plan.Risks, "the roll waits, because "+a.Why)
	}
	needed := slices.DeleteFunc(slices.Clone(f.Quorum.Voters), func(id haven.HostID) bool { return id == host || f.Quorum.NoQuorum(f.Self, host, id) == "" })
	if len(needed) > 0 {
		plan.Risks = append(plan.Risks, fmt.Sprintf("while it is down, the quorum needs %s", someNames(needed)))
	}
	var stranded []string
	unplaced := recovery.NewPlanningInput(s, f.Input, f.Config).Drained(host, moves, f.Config.OverheadMiB).Unplaced()
	for _, vms := range unplaced {
		for _, p := range vms {
			stranded = append(stranded, s.VMName(p.VM))
		}
	}
	if len(stranded) > 0 {
		plan.Risks = append(plan.Risks, fmt.Sprintf("while it is drained, no host could take over %s", someNames(stranded)))
	}
	return plan, problems
}

// DescribeMigrations counts the migrations of a plan, or returns "" if it has none. Some hosts may be unplanned.
func DescribeMigrations(hosts []client.RollHost, allPlanned bool) string {
	vms := 0
	for _, h := range hosts {
		for _, m := range h.Moves {
			if m.To != "" {
				vms++
			}
		}
	}
	if vms == 0 {
		return ""
	}
	count := plain.Count(2*vms, "migration")
	if !allPlanned {
		count = "at least " + count
	}
	return fmt.Sprintf("The plan has %s: %d away and %[2]d back. Haven chooses each target when that migration begins.", count, vms)
}

// migrationRisks names the VMs whose migration was not checked, and those that could not return.
func migrationRisks(f *Facts, host haven.HostID, moves []recovery.DrainMove) (risks []string) {
	var unchecked, oneWay []string
	for _, m := range moves {
		check := f.MigrationCheckOf(m.VM.ID, host)
		switch _, doubted := check.Targets[m.To]; {
		case m.To == "":
		case doubted || check.CanLeave.Met != haven.Yes:
			unchecked = append(unchecked, m.VM.Name)
		case check.OneWay[m.To].Met == haven.No:
			oneWay = append(oneWay, m.VM.Name)
		}
	}
	if len(unchecked) > 0 {
		risks = append(risks, fmt.Sprintf("the migration of %s could not be checked yet", someNames(unchecked)))
	}
	if len(oneWay) > 0 {
		risks = append(risks, fmt.Sprintf("%s would gain CPU features and could not migrate back, which pauses the roll, unless you list it among the VMs to stop", someNames(oneWay)))
	}
	return risks
}

// PlanShutdown says what a cluster shutdown would do.
func PlanShutdown(s *ledger.State, f *Facts) client.Shutdown {
	v := client.Shutdown{State: client.StatePlanned, Summary: "This is a dry run. Nothing was changed.", Hosts: s.HostsThatMayHaveVMs()}
	var stayOff, others []string
	for _, group := range recovery.StopOrder(s, f.Now) {
		var names []string
		for _, vm := range group {
			names = append(names, vm.Name)
			if s.PolicyOf(vm).Priority == haven.PriorityOff {
				stayOff = append(stayOff, vm.Name)
			}
		}
		slices.SortFunc(names, natural.Compare)
		v.Order = append(v.Order, names)
	}
	for _, id := range v.Hosts {
		for _, info := range f.Hosts[id].LastInventory().VMs {
			if vm := s.VMs[info.ID]; info.State.Present() && (vm == nil || vm.Unprotected) {
				others = append(others, info.Name)
			}
		}
	}
	if len(stayOff) > 0 {
		v.Warnings = append(v.Warnings, "VMs with the priority off do not start again: "+someNames(stayOff))
	}
	if len(others) > 0 {
		v.Warnings = append(v.Warnings, "unprotected VMs are left to libvirt-guests and their own autostart: "+someNames(others))
	}
	if s.Disarm != nil {
		v.Warnings = append(v.Warnings, "recovery is disarmed, so no VM starts before 'haven arm'")
	}
	return v
}
