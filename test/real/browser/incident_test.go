package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// sentence selects one of the three sentences of an incident.
func sentence(name string) string { return fmt.Sprintf(`.incident .sentences [data-key=%q] dd`, name) }

// lane selects the lane of a kind in the time line.
func lane(kind string) string { return fmt.Sprintf(`.timeline .lane[data-kind=%q]`, kind) }

// nameOf is the name of one of the suite's VMs.
func nameOf(vm haven.VMID) string { return vmName(int(vm[len(vm)-1] - '1')) }

// look checks a view at the size of a desk and a phone, and keeps pictures of it.
func (p *tab) look(picture string) {
	p.t.Helper()
	p.accessible()
	p.fits()
	p.picture(picture)
	p.onPhone(picture + " on a phone")
	p.dark(true)
	p.picture(picture + " dark")
	p.dark(false)
}

// openIncident waits for a host's open incident with the verdict, and opens its page.
func (s *suite) openIncident(t *testing.T, host haven.HostID, verdict haven.Verdict) *tab {
	t.Helper()
	var id haven.IncidentID
	s.until(t, "the incident is open", func() (bool, string) {
		var all []client.Incident
		st, err := s.status(t)
		if err == nil {
			err = s.client.Get(t.Context(), st.Master, "/v1/incidents", &all)
		}
		for _, in := range all {
			if in.Host == host && in.Verdict == verdict && in.ClosedAt.IsZero() {
				id = in.ID
			}
		}
		return id != "", fmt.Sprint(st.Sentence, err)
	})
	p := s.open(t, s.admin.URL+"/#/incidents/"+string(id))
	p.until("it says what happened to the host", says(sentence("What happened"), string(host)))
	return p
}

// TestIncidents reads the page of each kind of incident. It has a cluster of its own, because
// repeated faults leave a host marked as unstable.
func TestIncidents(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	s.startCluster(t)
	s.admin = s.site(t, "maria", pki.RoleAdmin)
	t.Run("power cut", s.powerCut)
	t.Run("mains lost", s.mainsLost)
	for _, test := range []struct {
		name    string
		verdict haven.Verdict
		fault   func(h *minicluster.Host, on bool) error
		lane    string // the path that is shown as down
		next    string
	}{
		{"network cut", haven.VerdictIsolated, func(h *minicluster.Host, on bool) error { h.CutNetwork(on); return nil }, "network", "network"},
		{"storage lost", haven.VerdictStorageLost, func(h *minicluster.Host, on bool) error { h.HangStore(on); return nil }, "store", "storage"},
		{"agent killed", haven.VerdictAgentDown, killAgent, "", "havend"},
	} {
		t.Run(test.name, func(t *testing.T) {
			s.calm(t)
			host := s.slave(t)
			if err := test.fault(host, true); err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := test.fault(host, false); err != nil {
					t.Error(err)
				}
			}()
			p := s.openIncident(t, host.ID, test.verdict)
			p.until("it says what to do", says(sentence("What to do"), test.next))
			if test.lane != "" {
				p.until("the path is shown as down", has(1, lane(test.lane)+" .lane-end .bad"))
			}
			p.look("incident " + test.name)
		})
	}
}

// calm waits until all hosts are healthy and all VMs run. A host may still count as unstable.
func (s *suite) calm(t *testing.T) {
	t.Helper()
	s.until(t, "the cluster is calm", func() (bool, string) {
		st, err := s.status(t)
		return err == nil && st.Healthy && st.VMs == vms && st.Incidents == 0, st.Sentence
	})
}

// powerCut needs no operator, until the host is to come back: that is the page's button.
func (s *suite) powerCut(t *testing.T) {
	s.calm(t)
	host := s.slave(t)
	its := s.on(host.ID)
	p := s.open(t, s.admin.URL+"/#/incidents")
	host.PowerOff()
	p.click(`tbody a[href^="#/incidents/"]`)
	p.until("the VMs have restarted", says(".incident.closed", "restarted")+" && "+has(len(its), lane("vm")+" .lane-end .good"))
	p.until("the power is shown as off", says(lane("power")+" .lane-end", "Off"))
	p.until("it says what to do", says(sentence("What to do"), "haven fence on "+string(host.ID)))
	p.look("incident power cut")
	p.press(sentence("What to do") + ` [data-do="power-on"]`)
	p.write("#ask-reason", "new power supply"+kb.Enter)
	p.until("nothing is left to do", says(".incident.good", "Resolved"))
}

func killAgent(h *minicluster.Host, kill bool) error {
	if !kill {
		return h.StartAgent()
	}
	h.KillAgent()
	return nil
}

// mainsLost follows an incident on its own page, from the wait for an operator to the downtime.
func (s *suite) mainsLost(t *testing.T) {
	s.calm(t)
	host := s.slave(t)
	name, its := string(host.ID), s.on(host.ID)
	host.BMC.SetFaults(func(f *ipmitest.Faults) { f.Dead = true })
	host.PowerOff()
	p := s.openIncident(t, host.ID, haven.VerdictFailed)
	p.until("it has the command", says(sentence("What to do")+" code", "haven fence confirm "+name))
	p.until("each VM has a lane, and none is shown as running", has(len(its), lane("vm"))+" && "+has(0, lane("vm")+" .lane-end .good"))
	for _, vm := range its {
		p.until("the VM is named", says(sentence("Affected VMs"), nameOf(vm)))
	}
	if text := p.text(); strings.Contains(text, "probe-agent") || strings.Contains(text, string(its[0])) {
		t.Errorf("raw evidence or a UUID is in sight:\n%s", text)
	}
	if !eval[bool](p, `document.querySelector(".timeline").getBoundingClientRect().top < innerHeight`) {
		t.Error("the time line is not on the first screen")
	}
	p.look("incident mains lost")

	p.press(sentence("What to do") + ` [data-do="confirm-dead"]`)
	p.until("the dialog counts the VMs", says("#ask", fmt.Sprintf("Haven starts its %d protected VM", len(its))))
	p.write("#ask-reason", "the rack has no power")
	p.write("#ask-typed", name+kb.Enter)
	p.until("it is over", `document.querySelector(".incident.closed")`)
	p.until("each lane ends with a running VM", has(len(its), lane("vm")+" .lane-end .good"))
	p.until("nothing is left to confirm", has(0, `[data-do="confirm-dead"]`))
	p.look("incident recovered")
	p.press("details.more > summary")
	p.until("the log has the operator's reason", says(`[aria-label="Log of this incident"]`, "the rack has no power"))
	p.press(`[aria-label="Log of this incident"] summary`)
	p.until("the evidence unfolds", says(`[aria-label="Log of this incident"]`, "probe-agent"))
	p.look("incident log")

	p.view("#/incidents", "Incidents")
	p.until("the list names the host", says("tbody tr", name))
	p.look("incident list")
	p.view("#/downtime", "Downtime")
	p.until("the VM's outage names the host", says(fmt.Sprintf(`tr[data-key=%q] [data-label="Cause"]`, its[0]), name))
	p.look("downtime")
	p.view("#/vms/"+string(its[0]), nameOf(its[0]))
	p.until("the VM's page has it too", says(`[aria-label="Downtime"] [data-label="Cause"] a[href^="#/incidents/"]`, name))
	p.look("downtime of a VM")
	p.view("#/audit", "Audit")
	p.until("the audit log has a sentence", says("tbody tr", "maria")+" && "+says("tbody tr", "confirmed that "+name+" is off"))
	p.look("audit sentences")

	host.BMC.SetFaults(func(f *ipmitest.Faults) { f.Dead = false })
	if err := host.PowerOn(); err != nil {
		t.Fatal(err)
	}
	s.calm(t)
}

// drill runs a drill of the master, which leaves its VMs where they are.
func (s *suite) drill(t *testing.T) {
	st, err := s.status(t)
	if err != nil {
		t.Fatal(err)
	}
	its := s.on(st.Master)
	p := s.open(t, s.admin.URL+"/#/drills")
	p.press(fmt.Sprintf(`[data-do="drill"][data-host=%q]`, st.Master))
	p.until("both failures would be recovered", has(2, ".side-by-side .incident.good"))
	p.until("each lists the VMs", has(2*len(its), ".side-by-side tbody tr"))
	p.until("the host's row has the result", says(fmt.Sprintf(`[aria-label="Hosts to drill"] tr[data-key=%q]`, st.Master), "All restart (Hangs)"))
	p.press(".side-by-side summary")
	p.look("drill")
	if now := s.on(st.Master); len(now) != len(its) {
		t.Errorf("%s runs %v after the drill, want %v", st.Master, now, its)
	}
}
