package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// protectedFilter tells protected VMs from the others in the list, on the map and on a host's page.
func (s *suite) protectedFilter(t *testing.T) {
	m := healthyMap(1, 2, 13)
	var all []client.VM
	for i, h := range m.Hosts {
		for j, vm := range h.VMs {
			h.VMs[j].Unprotected = i == 1 || j > 0
			all = append(all, client.VM{VM: vm.VM, Name: vm.Name, Protected: !h.VMs[j].Unprotected, Phase: "owned", State: haven.VMRunning, Owner: h.Host})
		}
	}
	p, api := s.openMock(t, m)
	api.set("/v1/vms", all)
	api.set("/v1/hosts", []client.Host{{Host: "kvm-001", Verdict: haven.VerdictHealthy}})
	for filter, want := range map[string]int{"protected": 1, "Prot": 1, "unprotected": 25, "not+protected": 25} {
		p.view("#/vms?q="+filter, "VMs")
		p.until(fmt.Sprintf("%q lists %d VMs", filter, want), has(want, "#view tbody tr"))
		p.view("#/?q="+filter, "Overview")
		p.until(fmt.Sprintf("%q finds %d VMs on the map", filter, want), has(want, "#map .vm.found"))
	}
	p.view("#/hosts/kvm-001", "kvm-001")
	p.write("[data-filter]", "protected")
	p.until("the host has one", has(1, `[aria-label="VMs on kvm-001"] tbody tr`))
}

// manyRules draws only a page of the rules of 1000 VMs, and a group of them all in one short row.
func (s *suite) manyRules(t *testing.T) {
	const manyVMs = 1000
	ledger := []haven.PolicySource{haven.PolicyLedger}
	rules := []client.Rule{{Field: "groups", Group: "all", Value: "keep-apart/preferred", Sources: ledger, State: client.RuleHolds}}
	var all []client.VM
	for i := range manyVMs {
		vm := client.VMName{VM: haven.VMID(fmt.Sprint(i)), Name: fmt.Sprintf("vm-%04d", i), Owner: "kvm-001"}
		all = append(all, client.VM{VM: vm.VM, Name: vm.Name, Protected: true, Phase: "owned", State: haven.VMRunning, Owner: vm.Owner})
		rules[0].VMs = append(rules[0].VMs, vm)
		for field, value := range map[string]string{"priority": "high", "preferred_hosts": "kvm-001"} {
			rules = append(rules, client.Rule{Field: field, VMs: []client.VMName{vm}, Value: value, Sources: ledger, State: client.RuleHolds})
		}
	}
	gone := client.VMName{VM: "gone", Name: hostile}
	rules = append(rules, client.Rule{Field: "priority", VMs: []client.VMName{gone}, Value: "low", Sources: ledger, State: client.RuleBroken, Why: "no host has this VM"})
	p, api := s.openMock(t, healthyMap(1, 3, 1))
	api.set(client.PathRules, client.Rules{Rules: rules})
	api.set("/v1/vms", all)
	for _, view := range [][2]string{{"#/vms", "VMs"}, {"#/rules", "Rules"}} {
		p.view(view[0], view[1])
		p.until("one page is drawn", has(100, "#view tbody tr"))
		before := p.cpuMillis()
		eval[chromedp.Void](p, `for (let i = 0; i < 10; i++) dispatchEvent(new Event("redraw"))`)
		t.Logf("%s: a redraw takes %.0f ms of CPU time", view[1], (p.cpuMillis()-before)/10)
	}
	p.until("the group is cut short", says("#view tbody tr", "vm-0011 and 988 more"))
	p.look("many rules")
	p.write("#filter", "vm-0999")
	p.until("a VM's rules include its group", has(3, "#view tbody tr"))
	p.view("#/rules?q=broken", "Rules")
	p.until("a VM that is gone is text, and no link", says("#view tbody", hostile)+" && "+has(0, "#view tbody a, img"))
}
