package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// pages looks at every view, on a phone, a desk and a wall, light and dark.
func (s *suite) pages(t *testing.T) {
	p := s.open(t, s.admin.URL)
	p.until("the page says how the cluster is", says("#sentence", "All 3 hosts are healthy and all 6 protected VMs run."))
	p.until("it knows who looks", says("#who", "maria, admin"))
	host, vm := string(s.cluster.Hosts()[0].ID), vmID(0)
	views := []struct {
		address, title, shows string
	}{
		{"#/", "Overview", "Protected VMs running"},
		{"#/hosts", "Hosts", "kvm-03"},
		{"#/hosts/" + host, host, "Store nfs1"},
		{"#/vms", "VMs", "web-6"},
		{fmt.Sprintf("#/vms/%s", vm), vmName(0), "Restart priority"},
		{"#/rules", "Rules", "No VM has a rule yet"},
		{"#/incidents", "Incidents", "No incidents so far."},
		{"#/downtime", "Downtime", "No VM outage is recorded."},
		{"#/readiness", "Readiness", "checks passed"},
		{"#/drills", "Drills", "Run a drill"},
		{"#/stores", "Storage", "Working on 3 of 3 hosts. A write typically takes"},
		{"#/capacity", "Capacity", "if any 1 host failed"},
		{"#/capacity?fail=" + host, "Capacity", "hung now, both protected VMs would restart"},
		{"#/fencing", "Fencing", "passed"},
		{"#/raft", "Internals", "leader"},
		{"#/roll", "Rolling update", "one host at a time"},
		{"#/rebalance", "Rebalance", "only on request"},
		{"#/audit", "Audit", "No operator has changed anything yet."},
	}
	for _, v := range views {
		p.view(v.address, v.title)
		p.until(v.address+" shows "+v.shows, says("#view", v.shows))
		p.accessible()
		if term := eval[string](p, `/\b(raft|term|epoch|leader)\b/i.exec(document.body.innerText)?.[0] ?? ""`); term != "" && v.address != "#/raft" {
			t.Errorf("%s shows the word %q", v.address, term)
		}
		for _, size := range []struct {
			name          string
			width, height int64
		}{{"phone", 390, 844}, {"desk", 1280, 800}, {"wall", 3840, 2160}} {
			p.size(size.width, size.height)
			p.fits()
			if size.name != "wall" || v.address == "#/" {
				p.picture(v.title + " " + size.name)
			}
		}
		p.dark(true)
		p.size(1280, 800)
		p.picture(v.title + " dark")
		p.dark(false)
	}
}

// keyboard puts a host into maintenance and ends that, without a mouse.
func (s *suite) keyboard(t *testing.T) {
	host := string(s.slave(t).ID)
	p := s.open(t, s.admin.URL)
	p.until("the page is there", says("#view", "Recovery"))
	press := func(keys string) { p.do(chromedp.KeyEvent(keys)) }
	// to goes on with Tab until something has the focus, as people do.
	to := func(selector string) {
		t.Helper()
		for range 80 {
			press(kb.Tab)
			if eval[bool](p, fmt.Sprintf(`document.activeElement.matches(%q)`, selector)) {
				return
			}
		}
		t.Fatalf("Tab does not lead to %s", selector)
	}
	to("#skip")
	press(kb.Enter)
	p.until("the first link leads to the content", `document.activeElement.id === "title"`)
	p.do(chromedp.Reload())
	p.until("the page is there again", says("#view", "Recovery"))
	to(`#views a[href="#/hosts"]`)
	press(kb.Enter)
	p.until("the view has the focus", `document.activeElement.id === "title" && document.activeElement.innerText === "Hosts"`)
	to(`a[href="#/hosts/` + host + `"]`)
	press(kb.Enter)
	p.until("the host is shown", fmt.Sprintf(`document.activeElement.innerText === %q`, host))
	to(`[data-do="maintenance"]`)
	press(kb.Enter)
	p.until("the dialog has the focus", `document.querySelector("#ask").open && document.activeElement.closest("#ask")`)
	press(kb.Escape)
	p.until("Escape closes it, and the button has the focus again", `!document.querySelector("#ask").open && document.activeElement.matches('[data-do="maintenance"]')`)
	press(kb.Enter)
	p.until("the dialog is open again", `document.activeElement.closest("#ask")`)
	p.accessible()
	p.picture("maintenance dialog")
	press("Leave") // chooses it by its first letters
	to("#ask-reason")
	press("new fans")
	press(kb.Enter)
	p.until("it is in maintenance", says("#view", "In maintenance since"))
	p.until("that is said", says("#told", host+" is in maintenance."))
	p.until("the button that ends it has the focus", `document.activeElement.matches('[data-do="maintenance-end"]')`)
	press(kb.Enter)
	p.until("the dialog is there", `document.activeElement.closest("#ask")`)
	press(kb.Enter)
	p.until("it is over", `document.querySelector('[data-do="maintenance"]')`)
	s.whole(t)
}
