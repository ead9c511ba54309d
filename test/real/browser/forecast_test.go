package browser

import (
	"fmt"
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// forecast is what the page should say about one kind of failure.
type forecast struct {
	cause, title string
	// label is the outcome in a few words, and tone its class.
	label, tone string
	// condition names the failure, and result is a pattern for what follows it in a summary.
	condition, result string
}

const allRestart = `(all \d|both) (protected )?VMs would restart`

func restartsAfterPowerLoss(host haven.HostID) forecast {
	condition := fmt.Sprintf("If %s lost power now and its BMC still answered", host)
	return forecast{"power-lost", "Loses power; its BMC still answers", "All restart", "good", condition, allRestart}
}

func staysDownAfterHang(host haven.HostID) forecast {
	return forecast{"hung", "Hangs", "None restart", "bad", fmt.Sprintf("If %s hung now", host), `\d VMs would stay down`}
}

func (f forecast) sentence() string { return f.condition + ", " + f.result }

// expectOneAnswer reads the map's what-if, Capacity's what-if and a new drill, and keeps a picture of each.
func (p *tab) expectOneAnswer(picture string, host haven.HostID, want forecast) {
	p.t.Helper()
	picture += " " + want.cause
	p.view(fmt.Sprintf("#/?host=%s&case=%s", host, want.cause), "Overview")
	p.until("the map's what-if says "+want.result, matches("#what-if .verdict", want.result)+" && "+says(".cases [aria-current]", want.title+" "+want.label))
	p.picture(picture + " what-if")

	p.view("#/capacity", "Capacity")
	p.click(fmt.Sprintf(`.choices [data-key=%q] a`, host))
	p.click(fmt.Sprintf(`.causes [data-key=%q] a`, want.cause))
	p.until("so does Capacity", says(".causes [aria-current]", want.title)+" && "+matches(`[data-key="plan"] .lead .`+want.tone, want.sentence()))
	p.look(picture + " capacity")

	p.view("#/drills", "Drills")
	p.press(fmt.Sprintf(`[data-do="drill"][data-host=%q]`, host))
	p.until("and the drill", matches(fmt.Sprintf(`.incident.%s[data-key=%q] .lead`, want.tone, want.cause), want.sentence()))
	p.until("and its row", says(fmt.Sprintf(`tr[data-key=%q] [data-label="Result"]`, host), fmt.Sprintf("%s (%s)", want.label, want.title)))
	p.look(picture + " drill")
}

// followersWithVMs returns two hosts that run VMs and are not the master.
func (s *suite) followersWithVMs(t *testing.T) (first, second *minicluster.Host) {
	t.Helper()
	st, err := s.status(t)
	if err != nil {
		t.Fatal(err)
	}
	hosts := slices.DeleteFunc(slices.Clone(s.cluster.Hosts()[:3]), func(h *minicluster.Host) bool { return h.ID == st.Master })
	return hosts[0], hosts[1]
}

// failOver switches a host off, and waits until all VMs run on the others.
func (s *suite) failOver(t *testing.T, host *minicluster.Host) {
	t.Helper()
	host.PowerOff()
	s.until(t, "the VMs run on other hosts", func() (bool, string) {
		running := 0
		for _, h := range s.cluster.Hosts() {
			running += len(s.on(h.ID))
		}
		st, err := s.status(t)
		return running == vms && err == nil && st.VMsUp == vms && st.Incidents == 0, st.Sentence
	})
}

func TestForecastsWhileAHostIsOff(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	s.startHosts(t, 5)
	s.ready(t)
	off, other := s.followersWithVMs(t)
	s.failOver(t, off)
	p := s.open(t, s.site(t, "maria", pki.RoleAdmin).URL)
	p.until("the host is confirmed off", says(card(off.ID), "Confirmed off"))
	p.expectOneAnswer("one host off", other.ID, restartsAfterPowerLoss(other.ID))
	s.failOver(t, other)
}

func TestForecastsWhileAnUnstableHostHasNoAgent(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	s.startHosts(t, 5, "detection: {", "detection: {flap_count: 1, ")
	s.ready(t)
	unstable, other := s.followersWithVMs(t)
	p := s.open(t, s.site(t, "maria", pki.RoleAdmin).URL+"/#/?host="+string(other.ID))
	p.until("the VMs would restart", matches("#what-if .verdict", allRestart))
	unstable.KillAgent()
	p.until("the open what-if is no longer green", says(card(unstable.ID), "Agent down")+" && "+has(3, ".cases li")+" && "+has(0, ".cases .good"))
	p.expectOneAnswer("unstable host", other.ID, staysDownAfterHang(other.ID))
}

func TestForecastsWithoutFencing(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	s.startHosts(t, 3, "  action: off\n", "  action: none\n")
	s.until(t, "the VMs are protected", func() (bool, string) {
		st, err := s.status(t)
		return err == nil && st.VMsUp == vms, st.Sentence
	})
	host := s.slave(t)
	p := s.open(t, s.site(t, "maria", pki.RoleAdmin).URL)
	p.expectOneAnswer("action none", host.ID, restartsAfterPowerLoss(host.ID))
	p.expectOneAnswer("action none", host.ID, staysDownAfterHang(host.ID))
	s.failOver(t, host)
}

// uncertainForecast shows an unknown outcome neither as a restart nor as a VM that stays down.
func (s *suite) uncertainForecast(t *testing.T) {
	const why = "kvm-003 has just stopped reporting."
	m := healthyMap(1, 3, 1)
	vm := m.Hosts[1].VMs[0]
	want := forecast{"hung", "Hangs", "Not certain", "warn", "If kvm-002 hung now", "it is not certain that 1 VM would restart."}
	p, api := s.openMock(t, m)
	api.set("/v1/hosts", []client.Host{{Host: "kvm-002", Verdict: haven.VerdictHealthy, VMs: 1}})
	api.set("/v1/capacity", client.Capacity{Survives: haven.Yes, Sentence: "There is room."})
	api.set("/v1/capacity/memory", map[string]int{"total_mib": 8192, "used_mib": 1024, "free_mib": 4096})
	api.set("/v1/hosts/kvm-002/what-if", client.WhatIf{Cases: []client.WhatIfCase{{
		Cause: want.cause, Title: want.title, Outcome: client.OutcomeUnknown, Summary: want.sentence(),
		VMs: []client.WhatIfVM{{VM: vm.VM, Name: vm.Name, Uncertain: true, Why: why}},
	}}})
	api.set("/v1/plan", client.FailurePlan{
		Outcome: client.OutcomeUnknown, Summary: want.sentence(), VMs: []client.PlannedVM{{VM: vm.VM, Name: vm.Name, To: "kvm-001", HeldWhy: why}},
	})
	api.set("/v1/drill", client.Drill{Asked: []client.DrillProbe{}, Walks: []client.DrillWalk{{
		Cause: want.cause, Title: want.title, Outcome: client.OutcomeUnknown, Summary: want.sentence(),
		VMs: []client.DrillVM{{VM: vm.VM, Name: vm.Name, Uncertain: true, Text: why}},
	}}})
	p.expectOneAnswer("uncertain", "kvm-002", want)
	p.until("the drill names the cause", says(".incident tbody", "not certain "+why))
	p.view("#/capacity?fail=kvm-002", "Capacity")
	p.until("so does Capacity", says(`[data-key="plan"] tbody`, "not certain (kvm-001) "+why))
	p.view("#/?host=kvm-002", "Overview")
	p.until("and the map", says("#what-if", "1 VM may stay down vm-0002 "+why)+" && "+says(card("kvm-002")+" .vm.is-warn", "may stay down"))
	if eval[bool](p, says("#view", "would stay down")) {
		t.Errorf("the page is sure that the VM stays down:\n%s", p.text())
	}
}
