package demo

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// vmSpec is the name and size of a VM.
type vmSpec struct {
	name       string
	gib, vcpus int
}

// siteVMs returns n VMs such as a small company runs.
func siteVMs(n int) []vmSpec {
	kinds := []vmSpec{
		{"db", 16, 8},
		{"web", 4, 2},
		{"mail", 8, 4},
		{"erp", 12, 4},
		{"dns", 1, 1},
		{"web", 4, 2},
		{"ldap", 2, 2},
		{"git", 8, 4},
		{"dns", 1, 1},
		{"db", 16, 8},
		{"vpn", 1, 1},
		{"ci", 12, 6},
		{"web", 4, 2},
		{"wiki", 2, 1},
		{"files", 6, 2},
		{"metrics", 8, 4},
	}
	all, count := make([]vmSpec, n), map[string]int{}
	for i := range all {
		vm := kinds[i%len(kinds)]
		count[vm.name]++
		vm.name = fmt.Sprintf("%s-%02d", vm.name, count[vm.name])
		all[i] = vm
	}
	return all
}

// xml returns the VM's definition.
func (s vmSpec) xml(id haven.VMID) []byte {
	xml := world.WithInterface(world.XML(id, s.name, uint64(s.gib)<<10), id, "br0", "")
	return bytes.Replace(xml, []byte("<vcpu>1<"), fmt.Appendf(nil, "<vcpu>%d<", s.vcpus), 1)
}

// busyGuest boots in a few seconds, and has a client that talks to it all the time.
func busyGuest() world.Guest {
	return world.Guest{Firmware: time.Second, Services: 2 * time.Second, Clients: []world.Client{{}}}
}

// hostMemoryMiB returns a size at which all VMs fit on two hosts, so that most hosts may fail.
func hostMemoryMiB(vms []vmSpec) uint64 {
	const stepGiB = 16
	total, largest := 0, 0
	for _, vm := range vms {
		total, largest = total+vm.gib, max(largest, vm.gib)
	}
	return uint64((total+largest)/2/stepGiB+1) * stepGiB << 10
}

// asAfterInit has Haven power a fenced host on again, and fence one that hangs while it shuts down, as in a cluster
// that "haven init" has set up.
func asAfterInit(yaml string) string {
	yaml = strings.Replace(yaml, "  action: off\n", "  action: "+string(haven.ActionReboot)+"\n", 1)
	return yaml + "response: {shutdown: {fence: true}}\n"
}

// withZones puts the first half of the hosts in a configuration into one rack, and the rest
// into another.
func withZones(yaml string, hosts int) string {
	for i := range hosts {
		entry, zone := fmt.Sprintf("  kvm-%02d: {", i+1), "rack-a"
		if i >= (hosts+1)/2 {
			zone = "rack-b"
		}
		yaml = strings.Replace(yaml, entry, entry+"zone: "+zone+", ", 1)
	}
	return yaml
}
