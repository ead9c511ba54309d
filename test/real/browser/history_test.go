package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// TestHistory reads past and presumed outages, and closed incidents. It has a cluster of its own, which begins without any.
func TestHistory(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	s.startCluster(t)
	s.admin = s.site(t, "maria", pki.RoleAdmin)
	t.Run("closed incident", s.closedIncidentKeepsItsCause)
	t.Run("lost quorum", s.outageWithoutQuorum)
	t.Run("presumed outage", s.presumedOutage)
}

// downtimeCell selects a cell in a VM's row of the downtime view.
func downtimeCell(vm haven.VMID, column string) string {
	return fmt.Sprintf(`tr[data-key=%q] [data-label=%q]`, vm, column)
}

func (s *suite) closedIncidentKeepsItsCause(t *testing.T) {
	s.calm(t)
	host := s.slave(t)
	host.CutNetwork(true)
	p := s.openIncident(t, host.ID, haven.VerdictIsolated)
	host.CutNetwork(false)
	s.calm(t)
	p.view("#/incidents", "Incidents")
	p.write("#filter", "network")
	p.until("the filter finds it by its cause", says("tbody tr", string(host.ID)+" is healthy again after a network failure"))
	p.look("closed incident with its cause")
	p.view("#/incidents?q=storage", "Incidents")
	p.until("another cause finds nothing", says("main", "Nothing matches the filter."))
}

func (s *suite) outageWithoutQuorum(t *testing.T) {
	const powerCut = 25 * time.Second // The length of the fault: longer than an election may take.
	s.calm(t)
	st, err := s.status(t)
	if err != nil {
		t.Fatal(err)
	}
	var lost []*minicluster.Host
	var down []haven.VMID
	for _, host := range s.cluster.Hosts() {
		if host.ID != st.Master {
			lost, down = append(lost, host), append(down, s.on(host.ID)...)
		}
	}
	for _, host := range lost {
		host.PowerOff()
	}
	time.Sleep(powerCut)
	for _, host := range lost {
		if err := host.PowerOn(); err != nil {
			t.Fatal(err)
		}
	}
	s.calm(t)
	p := s.open(t, s.admin.URL+"/#/downtime")
	for _, vm := range down {
		p.until("the outage says why it was long", says(downtimeCell(vm, "Cause"), "lost its quorum")+" && "+says(downtimeCell(vm, "Cause"), "restarted on"))
		p.until("it includes the time without a master",
			fmt.Sprintf(`/^(\d+\ss to )?(2[5-9]\ss|[3-5]\d\ss|\d+\smin.*)$/.test(document.querySelector(%q).textContent)`, downtimeCell(vm, "Total")))
	}
	p.look("downtime after a lost quorum")
}

func (s *suite) presumedOutage(t *testing.T) {
	s.calm(t)
	host := s.slave(t)
	its := s.on(host.ID)
	host.BMC.SetFaults(func(f *ipmitest.Faults) { f.Dead = true })
	host.PowerOff()
	p := s.open(t, s.admin.URL+"/#/downtime")
	p.until("the view counts the VMs", says(".lead .bad", fmt.Sprint(len(its)))+" && "+says(".lead .bad", "presumed down"))
	for _, vm := range its {
		p.until("the VM is presumed down", says(downtimeCell(vm, "Cause")+` a[href^="#/incidents/"]`, string(host.ID)+" does not respond; presumed down"))
	}
	p.look("downtime with presumed outages")
}
