package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
)

// contactLost: a page that hears nothing says so, and how old it is; it goes on by itself.
func (s *suite) contactLost(t *testing.T) {
	p := s.open(t, s.admin.URL)
	p.allow(`ERR_|Failed to load resource`)
	p.until("the page is there", says("#view", "Recovery"))
	if text := eval[string](p, `document.querySelector("#lost").innerText`); text != "" {
		t.Errorf("with contact it says %q", text)
	}
	s.admin.lose(true)
	defer s.admin.lose(false)
	p.until("the page says that it is old", says("#lost", "What you see is"))
	p.until("its head says it", says("#live", "Not live"))
	if n := eval[int](p, `document.querySelectorAll("#lost [role=alert]").length`); n != 1 {
		t.Errorf("it is read aloud %d times, want once", n)
	}
	p.picture("contact lost")
	s.admin.lose(false)
	p.until("it is live again", `document.querySelector("#lost").innerText === "" && !document.querySelector("#live").innerText.includes("Not")`)
}

// recovery follows the loss of a host on the page, which is not loaded again meanwhile.
// Its BMC is silent, too: so there is time to see each phase, and an operator has to say
// that it is off.
func (s *suite) recovery(t *testing.T) {
	host := s.slave(t)
	name, its := string(host.ID), s.on(host.ID)
	p := s.open(t, s.admin.URL)
	p.until("the page is there", says("#view", "Recovery"))
	eval[chromedp.Void](p, `window.same = true`)

	host.BMC.SetFaults(func(f *ipmitest.Faults) { f.Dead = true })
	host.PowerOff()
	p.until("the top of the page has the command", says("#next code", "haven fence confirm "+name))
	p.until("the host is dark", says(card(host.ID)+".dark", "Failed"))
	p.until("its VMs are presumed down on it", has(len(its), card(host.ID)+" .vm.is-bad")+" && "+says(card(host.ID), "presumed down"))
	p.until("the dead BMC is not shown as on", says(card(host.ID)+` [data-path="bmc"].broken`, "reachable"))
	p.until("the panel names the VMs", says(".summary", vmName(int(its[0][len(its[0])-1]-'1'))))
	for _, wrong := range []string{"was sent", "it had no protected VM", "nothing had to start"} {
		if eval[bool](p, says("#view", wrong)) {
			t.Errorf("the page says %q:\n%s", wrong, p.text())
		}
	}
	p.accessible()
	p.until("the sentence tells of the VMs", says("#sentence", fmt.Sprintf("; %d VM", len(its))))
	p.picture("recovery held")
	p.size(390, 844)
	p.fits()
	p.size(1280, 800)

	p.view("#/hosts/"+name, name)
	p.until("its VMs are listed as down", fmt.Sprintf(`[...document.querySelectorAll('[aria-label="VMs on %s"] [data-label="State"]')].filter((c) => c.innerText.includes("down")).length === %d`, name, len(its)))
	p.click(`[data-key="raw"] > summary`)
	p.until("the evidence is shown", says("#view", "probe-agent: no"))
	p.picture("host failed")
	p.until("the host has the button", `document.querySelector('[data-do="confirm-dead"]')`)
	p.view("#/hosts", "Hosts")
	p.until("the dead BMC is not shown as on", says(fmt.Sprintf(`tr[data-key=%q] [data-label="BMC"] .word:not(.good)`, name), "reachable"))
	p.until("nor the host as empty", says(fmt.Sprintf(`tr[data-key=%q] [data-label="VMs"]`, name), "down"))
	p.view("#/", "Overview")
	p.click(`.summary a[href^="#/incidents/"]`)
	p.until("the incident lists its VMs", fmt.Sprintf(`document.querySelectorAll('[aria-label="VMs of this incident"] tbody tr').length === %d`, len(its)))
	p.click(`#next [data-do="confirm-dead"]`)
	p.until("the consequences are named", says("#ask", fmt.Sprintf("Haven starts its %d protected VM", len(its))))
	p.write("#ask-reason", "I pulled both plugs")
	p.write("#ask-typed", "kvm-99"+kb.Enter)
	p.until("another name does nothing", says("#ask-error", "That is not "+name+". Nothing was done."))
	p.picture("confirm dialog")
	eval[chromedp.Void](p, `document.querySelector("#ask-typed").value = ""`)
	p.write("#ask-typed", name+kb.Enter)
	p.until("it is proved", says("#told", "You confirmed that "+name+" is off."))

	p.view("#/", "Overview")
	p.until("its VMs run elsewhere", has(len(its), `#map .vm.moved[data-state="running"]`))
	p.until("the incident is closed", says(".tiles", "Open incidents 0")+" && "+says(".summary", "restarted"))
	p.picture("recovery over")
	for _, vm := range its {
		if at := s.cluster.World.RunsOn(vm); len(at) != 1 || at[0] == host.ID {
			t.Errorf("%s runs on %v", vm, at)
		}
	}
	p.click(`.summary a[href^="#/incidents/"]`)
	p.click("details.more > summary")
	p.until("the whole time line is there", says("#view", "I pulled both plugs"))
	p.accessible()
	p.picture("incident")
	if !eval[bool](p, `window.same === true`) {
		t.Error("the page was loaded again")
	}
	p = s.open(t, s.admin.URL)
	p.until("a page that is opened now shows the failure's events", says(".events", name))

	host.BMC.SetFaults(func(f *ipmitest.Faults) { f.Dead = false })
	if err := host.PowerOn(); err != nil {
		t.Fatal(err)
	}
	p.until("the page says that all is well", says("#sentence", "All 3 hosts are healthy and all 6 protected VMs run."))
}
