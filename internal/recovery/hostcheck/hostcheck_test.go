package hostcheck

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart"
)

// cluster has the given hosts, of which the first runs the VM "1".
func cluster(needs haven.VMNeeds, hosts ...haven.HostID) (*ledger.State, *ledger.VM) {
	s := ledger.New("c")
	s.Level = ledger.MinLevel
	for _, id := range hosts {
		s.Hosts[id] = &ledger.Host{ID: id, Boot: "boot", Role: haven.RoleHypervisor}
	}
	vm := &ledger.VM{ID: "1", Name: "web", Owner: hosts[0], LastHost: hosts[0], Epoch: 1, RequirementsEpoch: 1, Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning}
	vm.Facts.Needs = needs
	s.VMs[vm.ID] = vm
	return s, vm
}

func allHosts(haven.HostID) bool { return true }

// answer has each host give one result for all that is due, and returns who was asked.
func answer(sv *Survey, now time.Time, s *ledger.State, results map[haven.HostID]haven.Tri, urgent ...haven.HostID) (asked []haven.HostID) {
	for _, q := range sv.Due(now, s, position(s), allHosts, urgent) {
		check := haven.NeedCheck{Met: results[q.Host]}
		if check.Met == haven.No {
			check.Problem, check.Fix = "it is missing", "add it"
		}
		sv.Record(now, q, slices.Repeat([]haven.NeedCheck{check}, len(q.Needs)))
		asked = append(asked, q.Host)
	}
	return asked
}

// plan returns the VM's placement in "haven plan --fail a". The planner prefers b to c.
func plan(sv *Survey, s *ledger.State, views map[haven.HostID]recovery.HostView) (vmrestart.Placement, vmrestart.PlanVM) {
	o := recovery.NewPlanningInput(s, recovery.Input{Hosts: views}, recovery.Config{})
	o.Hosts = []vmrestart.PlanHost{{ID: "a"}, {ID: "b", FreeMiB: 2}, {ID: "c", FreeMiB: 1}}
	Restrict(&o, s, sv.Assess(s, position(s), views))
	return vmrestart.PlanFailure(o.Hosts, o.VMs, o.Limits, []haven.HostID{"a"})[0], o.VMs[0]
}

func TestPlanNamesOnlyHostsThatMeetTheNeeds(t *testing.T) {
	const yes, no, unknown = haven.Yes, haven.No, haven.Unknown
	listed := func(kind haven.NeedKind) haven.VMNeeds {
		return haven.VMNeeds{Host: []haven.Need{{Kind: kind, Name: "/images/a"}}}
	}
	unlisted := haven.VMNeeds{Disks: []string{"/images/a"}}
	tests := []struct {
		name         string
		needs        haven.VMNeeds
		b, c         haven.Tri
		state        client.FailoverState
		to           haven.HostID
		where        string
		local, noted bool
	}{
		{"shared", listed(haven.NeedDisk), yes, yes, client.FailoverReady, "b", "", false, false},
		{"one host lacks it", listed("secret"), no, yes, client.FailoverReady, "c", "b", false, false},
		{"one host cannot tell", listed("secret"), unknown, yes, client.FailoverReady, "c", "", false, false},
		{"the other one cannot tell", listed("secret"), no, unknown, client.FailoverUnchecked, "", "b", false, false},
		{"local disk", listed(haven.NeedDisk), no, no, client.FailoverBlocked, "", "b, c", true, false},
		{"local ISO", listed(haven.NeedMedium), no, no, client.FailoverReady, "b", "b, c", false, true},
		{"older agents: shared", unlisted, yes, yes, client.FailoverReady, "b", "", false, false},
		{"older agents: local", unlisted, no, no, client.FailoverBlocked, "", "b, c", true, false},
		{"older agents: one cannot tell", unlisted, no, unknown, client.FailoverReady, "c", "b", false, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s, _ := cluster(tt.needs, "a", "b", "c")
			var sv Survey
			answer(&sv, time.Unix(1, 0), s, map[haven.HostID]haven.Tri{"b": tt.b, "c": tt.c})
			a, where := sv.Assess(s, position(s), nil)["1"], ""
			for _, p := range a.Problems {
				if where = plain.Join(p.Hosts); p.Stuck != (tt.state == client.FailoverBlocked) || p.Fix != "add it" {
					t.Errorf("problem %+v", p)
				}
			}
			if a.State != tt.state || where != tt.where || (a.LocalDisk != "") != tt.local {
				t.Errorf("assessed as %+v", a)
			}
			if p, vm := plan(&sv, s, nil); p.Host != tt.to || (len(vm.Notes) > 0) != tt.noted {
				t.Errorf("planned %+v with notes %q", p, vm.Notes)
			}
		})
	}
}

func TestPlanMayReturnAnOrderedVMToItsLastHost(t *testing.T) {
	s, vm := cluster(haven.VMNeeds{Host: []haven.Need{{Kind: haven.NeedDisk, Name: "/images/a"}}}, "a", "b")
	vm.Phase, vm.Order, vm.LastHost = ledger.PhaseOrdered, &ledger.OrderRecord{}, "b"
	var sv Survey
	answer(&sv, time.Unix(1, 0), s, map[haven.HostID]haven.Tri{"a": haven.Yes})
	if p, _ := plan(&sv, s, nil); p.Host != "b" {
		t.Errorf("planned %+v, want the host that ran it last", p)
	}
	vm.Attempts = []ledger.Attempt{{Host: "b", Status: haven.OrderFailed}}
	answer(&sv, time.Unix(2, 0), s, map[haven.HostID]haven.Tri{"a": haven.Yes, "b": haven.No})
	if p, _ := plan(&sv, s, nil); p.Host != "" {
		t.Errorf("planned %+v, although the start has failed there and the disk is missing", p)
	}
}

func TestSomeProblemsAreFoundWithoutAskingHosts(t *testing.T) {
	noBridge := map[haven.HostID]recovery.HostView{"b": {Capabilities: haven.HostCapabilities{Networks: []string{}}}, "c": {Capabilities: haven.HostCapabilities{Networks: []string{}}}}
	tests := []struct {
		name   string
		change func(*ledger.VM)
		state  client.FailoverState
		fix    string
	}{
		{"bridge", func(vm *ledger.VM) { vm.Facts.Needs.Networks = []string{"bridge:br7"} }, client.FailoverBlocked, "create the bridge br7"},
		{"host device", func(vm *ledger.VM) { vm.Facts.Obstacles = []haven.Obstacle{{Why: "a GPU"}} }, client.FailoverBlocked, "haven vm set web allowed_hosts="},
		{"no copy of its TPM", func(vm *ledger.VM) { vm.Facts.Needs.FirmwareState = true }, client.FailoverBlocked, "log of havend on a"},
		{"outdated definition", func(vm *ledger.VM) { vm.Hold.Reason = haven.HoldOutdated }, client.FailoverBlocked, "newer disks"},
		{"needs not listed", func(vm *ledger.VM) { vm.RequirementsEpoch = 0 }, client.FailoverUnchecked, ""},
		{"priority off", func(vm *ledger.VM) { vm.Facts.Policy.Priority = haven.PriorityOff }, client.FailoverOff, ""},
		{"pinned", func(vm *ledger.VM) { vm.Facts.Policy.AllowedHosts = []haven.HostID{"a"} }, client.FailoverOff, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s, vm := cluster(haven.VMNeeds{}, "a", "b", "c")
			tt.change(vm)
			var sv Survey
			if a := sv.Assess(s, position(s), noBridge)["1"]; a.State != tt.state || !strings.Contains(fmt.Sprint(a.Problems), tt.fix) {
				t.Errorf("assessed as %+v", a)
			}
			if p, _ := plan(&sv, s, noBridge); p.Host != "" {
				t.Errorf("planned for %s", p.Host)
			}
		})
	}
}

func TestHostsAreAskedAgainWhenAnswersExpire(t *testing.T) {
	need := haven.Need{Kind: "secret", Name: "x"}
	s, vm := cluster(haven.VMNeeds{Host: []haven.Need{need}}, "a", "b", "c")
	var sv Survey
	now, results := time.Unix(1, 0), map[haven.HostID]haven.Tri{"b": haven.Yes, "c": haven.No}
	expect := func(what string, after time.Duration, want string, urgent ...haven.HostID) {
		t.Helper()
		now = now.Add(after)
		if got := plain.Join(answer(&sv, now, s, results, urgent...)); got != want {
			t.Errorf("%s: asked %q, want %q", what, got, want)
		}
	}
	expect("at first", 0, "b, c")
	expect("soon after", 2*time.Second, "")
	if _, unmet := sv.Unmet("c")[need]; !unmet || len(sv.Unmet("b")) > 0 {
		t.Errorf("unmet: %v and %v", sv.Unmet("b"), sv.Unmet("c"))
	}
	expect("what was missing", unmetFor, "c")
	expect("for a plan", urgentFor, "b, c", "a")
	s.Hosts["b"].Boot = "next"
	if a := sv.Assess(s, position(s), nil)["1"]; a.State != client.FailoverUnchecked {
		t.Errorf("after a reboot of the only good host: %+v", a)
	}
	expect("after a reboot", 0, "b")
	vm.Phase = ledger.PhaseFreed
	expect("while the VM is down", urgentFor, "c")
	expect("everything, in time", metFor, "b, c")
	delete(s.VMs, vm.ID)
	if expect("without the VM", metFor, ""); len(sv.Unmet("c")) > 0 {
		t.Errorf("still unmet: %v", sv.Unmet("c"))
	}
}

func TestLargeClustersAreSampled(t *testing.T) {
	var hosts []haven.HostID
	for i := range 200 {
		hosts = append(hosts, haven.HostID(fmt.Sprintf("h%03d", i)))
	}
	s, first := cluster(haven.VMNeeds{}, hosts...)
	for i := range 4000 {
		vm := *first
		vm.ID, vm.Owner, vm.LastHost = haven.VMID(fmt.Sprint(i)), hosts[i%200], hosts[i%200]
		vm.Facts.Needs.Host = []haven.Need{{Kind: haven.NeedDisk, Name: fmt.Sprint("/srv/", i)}}
		s.VMs[vm.ID] = &vm
	}
	total := 0
	for _, q := range new(Survey).Due(time.Unix(1, 0), s, position(s), allHosts, nil) {
		total += len(q.Needs)
	}
	if total > maxResults || total < minHosts*len(s.VMs) {
		t.Errorf("%d needs are due", total)
	}
}

func TestChangedPolicyAsksOnlyAboutItsVM(t *testing.T) {
	s, vm := cluster(haven.VMNeeds{Host: []haven.Need{{Kind: haven.NeedDisk, Name: "/web.img"}}}, "a", "b", "c")
	s.Overrides = map[haven.VMID]*ledger.Override{vm.ID: {Policy: haven.Policy{AllowedHosts: []haven.HostID{"a", "b"}}}}
	var sv Survey
	now := time.Unix(1000, 0)
	answer(&sv, now, s, map[haven.HostID]haven.Tri{"b": haven.Yes})

	other := *vm
	other.ID, other.Facts.Needs.Host = "2", []haven.Need{{Kind: haven.NeedDisk, Name: "/other.img"}}
	s.VMs[other.ID] = &other
	s.Overrides[vm.ID] = &ledger.Override{Policy: haven.Policy{AllowedHosts: []haven.HostID{"a", "c"}}}
	due := sv.DueFor(now, s, vm.ID, allHosts)
	if len(due) != 1 || due[0].Host != "c" || !slices.Equal(due[0].Needs, vm.Facts.Needs.Host) {
		t.Fatalf("asked %+v, want only the new host about the VM's disk", due)
	}
	sv.Record(now, due[0], []haven.NeedCheck{{Met: haven.No, Problem: "it is missing"}})
	got, _ := sv.AssessOne(s, vm.ID, nil)
	if want := sv.Assess(s, position(s), nil)[vm.ID]; got.State != client.FailoverBlocked || !reflect.DeepEqual(got, want) {
		t.Errorf("assessed as %+v, want it blocked, as in %+v", got, want)
	}
}
