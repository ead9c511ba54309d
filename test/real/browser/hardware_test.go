package browser

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// hardware shows a host that is fine, one that is degraded, one that is failing and one without sensors.
func (s *suite) hardware(t *testing.T) {
	const acknowledge = `[data-do="acknowledge"]`
	m := healthyMap(1, 4, 2)
	m.Hosts[1].Hardware, m.Hosts[2].Hardware = client.HardwareDegraded, client.HardwareFailing
	fan := client.Part{Source: "bmc", Kind: haven.PartFan, Name: hostile, State: haven.PartCritical, Detail: "0 RPM"}
	cpu := client.Part{Source: "bmc", Kind: haven.PartTemperature, Name: "CPU Temp", State: haven.PartCritical, Detail: "98 °C"}
	bond := client.Part{Source: "kernel", Kind: haven.PartBond, Name: "bond0", State: haven.PartOK}
	var hosts []client.Host
	for i, hardware := range []*client.Hardware{
		{State: client.HardwareOK},
		{State: client.HardwareDegraded, Faults: []client.PartFault{{Part: fan, Since: time.Now(), Text: "fan " + hostile + " has failed", Effect: "degraded"}}},
		{
			State: client.HardwareFailing, Response: "Haven is migrating its VMs to other hosts", Emptying: true,
			Faults:  []client.PartFault{{Part: cpu, Since: time.Now(), Text: `temperature "CPU Temp" is critical (98 °C)`, Effect: "failing"}},
			Staying: []client.StayingVM{{VM: m.Hosts[2].VMs[0].VM, Name: m.Hosts[2].VMs[0].Name, Why: "no host has room"}},
		},
		nil,
	} {
		hosts = append(hosts, client.Host{Host: m.Hosts[i].Host, Role: haven.RoleHypervisor, Registered: true, Verdict: haven.VerdictHealthy, Hardware: hardware})
	}
	p, api := s.openMock(t, m)
	api.set("/v1/hosts", hosts)
	failing := hosts[2]
	failing.Hardware = new(*failing.Hardware)
	failing.Hardware.Parts = []client.Part{bond, cpu}
	api.set("/v1/hosts/kvm-003", failing)

	p.view("#/?host=kvm-003", "Overview")
	p.until("the map has both degrees", says(card("kvm-002")+".is-warn", "Hardware degraded")+" && "+says(card("kvm-003")+".is-bad", "Hardware failing")+" && "+says(card("kvm-004"), "Healthy"))
	p.until("the panel names the part", says(".panel", `Temperature "CPU Temp" is critical`)+" && "+has(1, ".panel "+acknowledge))
	p.look("hardware on the map")

	p.view("#/hosts", "Hosts")
	p.firstRows("kvm-003", "kvm-002", "kvm-001 master")
	p.until("the list has the faults as text", says(`tr[data-key="kvm-002"]`, hostile)+" && "+has(0, "img")+" && "+says(`tr[data-key="kvm-004"] [data-label="Hardware"]`, "unknown"))
	p.look("hardware of all hosts")

	p.view("#/hosts/kvm-003", "kvm-003")
	p.until("the host has its parts, the worst first", says(`[aria-label="Parts of kvm-003"] tbody`, "CPU Temp Temperature critical 98 °C BMC bond0 Bond OK"))
	p.until("and the VM that stays", says(`[aria-label="Hardware"]`, "vm-0005 no host has room")+" && "+has(1, acknowledge))
	p.look("hardware of a host")
	hosts[2].Hardware.Faults[0].AcknowledgedBy = "ann"
	api.set("/v1/hosts", hosts)
	p.until("it is acknowledged only once", says("#view", "Acknowledged by ann")+" && "+has(0, acknowledge))

	p.view("#/hosts/kvm-004", "kvm-004")
	p.until("no sensors are no warning", has(0, `[aria-label="Hardware"], #view .note`))
}
