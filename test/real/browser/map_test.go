package browser

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/performance"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// TestMap looks at the map of made-up clusters.
func TestMap(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	for _, test := range []struct {
		name string
		run  func(*suite, *testing.T)
	}{
		{"large", (*suite).largeMap},
		{"what if", (*suite).mapWhatIf},
		{"keyboard", (*suite).mapKeyboard},
		{"motion", (*suite).mapMotion},
		{"states", (*suite).mapStates},
		{"hostile names", (*suite).mapNames},
		{"no master", (*suite).mapWithoutMaster},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(s, t) })
	}
}

// largeMap: among 200 hosts and 4000 VMs, the failed host comes first, and the filter finds one VM.
func (s *suite) largeMap(t *testing.T) {
	m := healthyMap(4, 200, 20)
	loseMains(&m.Hosts[170])
	m.Hosts[60].Paths[2].State, m.Hosts[60].Paths[2].Text = client.PathDown, "No heartbeat"
	p, _ := s.openMock(t, m)
	p.until("every host and VM is drawn", has(200, "#map .host")+" && "+has(4000, "#map .host .vm"))
	if got := eval[string](p, `[...document.querySelectorAll(".zone.urgent .host-name")].map((a) => a.textContent).join()`); got != "kvm-171,kvm-061" {
		t.Errorf("the hosts that need attention are %s, want kvm-171, then kvm-061", got)
	}
	p.until("they come first", `document.querySelector("#map .host").dataset.key === "kvm-171"`)
	p.until("the VMs that are down are named", says(card("kvm-171"), "20 VMs presumed down")+" && "+says(card("kvm-171"), "vm-3420 presumed down"))
	p.until("the map is one tab stop", has(1, `#map a:not([tabindex="-1"])`))
	p.picture("large map")
	p.size(390, 844)
	p.fits()
	p.size(1280, 800)

	p.write("#filter", "vm-2345")
	p.until("one host is left, with the VM marked", has(1, "#map .host")+" && "+says(card("kvm-118")+" .found", "vm-2345"))
	p.until("the filter keeps the focus, and is in the address", `document.activeElement.id === "filter" && location.hash === "#/?q=vm-2345"`)
	p.view("#/?q=rack-b", "Overview")
	p.until("a zone is found", has(50, "#map .host"))
	p.view("#/?q=down", "Overview")
	p.until("a state is found", has(1, "#map .host")+" && "+has(20, "#map .found"))
	p.view("#/?q=nothing", "Overview")
	p.until("an empty result is explained", says("#map", `No host or VM matches "nothing"`))
}

// mapWhatIf: the panel and the map show where VMs would go, and which would not.
func (s *suite) mapWhatIf(t *testing.T) {
	m := healthyMap(2, 4, 3)
	its := m.Hosts[1].VMs
	vm := func(i int, to haven.HostID, why string) client.WhatIfVM {
		return client.WhatIfVM{VM: its[i].VM, Name: its[i].Name, MemoryMiB: its[i].MemoryMiB, To: to, Why: why, Runs: 9000}
	}
	const path, waits = "/v1/hosts/kvm-002/what-if", "Waits for a proof."
	p, api := s.openMock(t, m)
	api.set(path, client.WhatIf{Host: "kvm-002", Cases: []client.WhatIfCase{
		{
			Cause: "hung", Title: "Hangs", Outcome: client.OutcomePartial, Summary: "2 of 3 VMs restart.", ProofText: "Its BMC powers it off.", Proved: 4000, Total: 12000,
			VMs: []client.WhatIfVM{vm(0, "kvm-003", ""), vm(1, "kvm-004", ""), vm(2, "", "No host has enough free memory.")},
		},
		{
			Cause: "mains-lost", Title: "Loses mains power", Outcome: client.OutcomeBlocked, Summary: "No VM restarts.", Fix: "Run: haven fence confirm kvm-002",
			VMs: []client.WhatIfVM{vm(0, "", waits), vm(1, "", waits), vm(2, "", waits)},
		},
	}})
	p.click(card("kvm-002") + " .host-name")
	for _, want := range []string{"2 of 3 VMs restart.", "Its BMC powers it off.", "about 12 s", "vm-0004 on kvm-003 after 9 s", "vm-0006 No host has enough free memory."} {
		p.until("the panel says "+want, says("#what-if", want))
	}
	p.until("the targets are marked", says(card("kvm-003")+" .planned", "vm-0004")+" && "+says(card("kvm-004")+" .planned", "vm-0005")+" && "+has(2, ".host.target"))
	p.until("so is the VM without one", says(card("kvm-002"), "vm-0006 would stay down"))
	p.accessible()
	p.picture("what if partial")

	polls := api.count(client.PathMap)
	p.click(`.cases [data-key="mains-lost"] a`)
	p.until("the other case has no targets", says("#what-if", "haven fence confirm kvm-002")+" && "+has(0, ".planned")+" && "+has(3, "#map .host .vm.is-bad"))
	s.until(t, "the map was read again", func() (bool, string) { return api.count(client.PathMap) > polls, "" })
	if n := api.count(path); n > 2 { // It is read again after 30 s, which a busy machine may take.
		t.Errorf("the what-if was requested %d times", n)
	}
	p.size(390, 844)
	p.fits()
	p.picture("what if phone")
	p.size(1280, 800)

	p.click(card("kvm-003") + " .host-name")
	p.until("an error is shown, and no other host's plan", says("#what-if", "Haven cannot tell")+" && "+has(0, "#map .host .vm.is-bad"))
	p.view("#/?host=kvm-999", "Overview")
	p.until("a wrong name is explained", says("#view", `There is no host named "kvm-999"`))
}

func (s *suite) mapKeyboard(t *testing.T) {
	p, _ := s.openMock(t, healthyMap(2, 4, 3))
	eval[chromedp.Void](p, `document.querySelector("#filter").focus()`)
	for _, step := range [][2]string{
		{kb.Tab, "kvm-001"},
		{kb.ArrowRight, "kvm-002"},
		{kb.ArrowDown, "kvm-004"},
		{kb.ArrowLeft, "kvm-003"},
		{kb.ArrowUp, "kvm-001"},
		{kb.End, "kvm-004"},
		{kb.ArrowRight, "kvm-004"},
		{kb.Home, "kvm-001"},
		{kb.ArrowRight, "kvm-002"},
		{kb.Enter, "kvm-002"},
	} {
		p.do(chromedp.KeyEvent(step[0]))
		p.until(step[1]+" has the focus", fmt.Sprintf(`document.activeElement.matches(".host-name") && document.activeElement.textContent === %q`, step[1]))
	}
	p.until("Enter selects it", says(".panel h3", "kvm-002"))
	p.do(chromedp.KeyEvent(kb.Tab))
	p.until("Tab leaves the map for the panel", `document.activeElement.closest(".panel")`)
	p.do(chromedp.KeyEvent(kb.Escape))
	p.until("Escape closes it and returns to the host", `!document.querySelector(".panel") && document.activeElement.textContent === "kvm-002"`)
}

// recordFlights notes in window.flown the name of each tile that is animated.
const recordFlights = `{
	const animate = Element.prototype.animate;
	window.flown = [];
	Element.prototype.animate = function (frames, options) {
		if (frames[0].transform !== "translate(0px, 0px)") window.flown.push(this.querySelector(".vm-name").textContent);
		return animate.call(this, frames, options);
	};
}`

// mapMotion: a VM flies to its new host, unless the user wants no motion. Its tile says where it came from either way.
func (s *suite) mapMotion(t *testing.T) {
	m := healthyMap(1, 3, 2)
	loseMains(&m.Hosts[0])
	p, api := s.openMock(t, m)
	eval[chromedp.Void](p, recordFlights)
	for i, motion := range []string{"no-preference", "reduce"} {
		p.prefer("prefers-reduced-motion", motion)
		vm, to := m.Hosts[0].VMs[0], &m.Hosts[i+1]
		vm.State, vm.From = client.RunRunning, "kvm-001"
		m.Hosts[0].Moved++
		m.Hosts[0].VMs, to.VMs = m.Hosts[0].VMs[1:], append(to.VMs, vm)
		api.set(client.PathMap, m)
		p.until(vm.Name+" has moved", says(card(to.Host), vm.Name+" from kvm-001"))
	}
	if got := eval[string](p, `window.flown.join()`); got != "vm-0001" {
		t.Errorf("%q flew, want vm-0001 only", got)
	}
	p.until("the failed host says where its VMs are", says(card("kvm-001"), "2 VMs moved to other hosts"))
}

// mapStates: every state is written out, on a desk and a phone, light and dark.
func (s *suite) mapStates(t *testing.T) {
	m := healthyMap(2, 6, 4)
	loseMains(&m.Hosts[1])
	m.Hosts[2].Maintenance = true
	m.Hosts[2].VMs[0].State, m.Hosts[2].VMs[0].To = client.RunMigrating, "kvm-001"
	m.Hosts[3].VMs[0].Manager, m.Hosts[3].VMs[1].Unprotected = "nova", true
	m.Hosts[3].VMs[2].State, m.Hosts[3].VMs[3].State = client.RunStopped, client.RunPaused
	m.Hosts[5].Role, m.Hosts[5].VMs, m.Hosts[5].Paths = haven.RoleWitness, nil, m.Hosts[5].Paths[:3]
	p, _ := s.openMock(t, m)
	for host, words := range map[haven.HostID][]string{
		"kvm-001": {"master", "Healthy", "236 of 256 GiB", "10 %", "4 VMs running", "Network", "nfs1", "ceph", "BMC", "No watchdog"},
		"kvm-002": {"Failed", "Memory no data", "4 VMs presumed down", "ceph No heartbeat", "BMC Unreachable"},
		"kvm-003": {"Maintenance", "vm-0009 migrating to kvm-001"},
		"kvm-004": {"vm-0013 nova", "vm-0014 unprotected", "vm-0015 stopped", "vm-0016 paused"},
		"kvm-006": {"witness"},
	} {
		for _, want := range words {
			p.until(string(host)+" says "+want, says(card(host), want))
		}
	}
	p.until("nothing of the failed host is green", has(0, card("kvm-002")+" :is(.good, .is-good)"))
	p.until("the top of the page names the problem", says("#sentence b", "kvm-002 failed."))
	p.until("it has the next step", says("#next", "Check that it is off, then choose: Confirm that it is off … or run haven fence confirm kvm-002"))
	p.until("and its button", has(1, `#next [data-do="confirm-dead"][data-host="kvm-002"]`))
	p.accessible()
	for _, dark := range []bool{false, true} {
		p.dark(dark)
		p.size(390, 1400)
		p.fits()
		p.picture(fmt.Sprint("states phone dark ", dark))
		p.size(1280, 800)
		p.fits()
		p.picture(fmt.Sprint("states dark ", dark))
		if low := eval[[]string](p, lowContrast); len(low) > 0 {
			t.Errorf("dark %v: too little contrast: %q", dark, low)
		}
	}
}

// lowContrast lists the texts whose contrast with their background is under WCAG's 4.5.
const lowContrast = `(() => {
	document.getAnimations().forEach((a) => a.finish());
	const luminance = (colour) => colour.match(/[\d.]+/g).slice(0, 3).map((c) => c / 255)
		.map((c) => (c <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4)).reduce((sum, c, i) => sum + c * [0.2126, 0.7152, 0.0722][i], 0.05);
	const behind = (e) => (getComputedStyle(e).backgroundColor === "rgba(0, 0, 0, 0)" ? behind(e.parentElement) : getComputedStyle(e).backgroundColor);
	return [...document.querySelectorAll("#health *, main *")].filter((e) => [...e.childNodes].some((n) => n.data?.trim())).filter((e) => {
		const ratio = luminance(getComputedStyle(e).color) / luminance(behind(e));
		return Math.max(ratio, 1 / ratio) < 4.5;
	}).map((e) => e.textContent).slice(0, 5);
})()`

// mapNames: names are chosen by users. They stay text, and do not break the layout.
func (s *suite) mapNames(t *testing.T) {
	const markup = `<img src=x onerror="window.hit=1">'"]&amp;`
	m := healthyMap(1, 2, 2)
	m.Hosts[0].Zone, m.Hosts[0].Paths[1].Name = markup, markup
	m.Hosts[0].VMs[0].Name, m.Hosts[0].VMs[1].Name = markup, strings.Repeat("W", 250)
	p, api := s.openMock(t, m)
	plan := client.WhatIfCase{Cause: "hung", Title: "Hangs", Outcome: client.OutcomeRecovers, Summary: markup}
	for _, vm := range m.Hosts[0].VMs {
		plan.VMs = append(plan.VMs, client.WhatIfVM{VM: vm.VM, Name: vm.Name, To: "kvm-002"})
	}
	api.set("/v1/hosts/kvm-001/what-if", client.WhatIf{Cases: []client.WhatIfCase{plan}})
	p.click(card("kvm-001") + " .host-name")
	for _, place := range []string{".zone h3", ".vm", ".paths", ".planned", ".vm-list"} {
		p.until(place+" shows the name as text", says(place, markup))
	}
	p.write("#filter", `"]<img`)
	p.until("so does the filter", says("#map", `matches ""]<img"`))
	p.view("#/?host=kvm-001", "Overview")
	p.until("no element was made of a name", has(0, "img")+" && !window.hit && "+has(2, ".planned"))
	p.fits()
	p.size(390, 844)
	p.fits()
}

// mapWithoutMaster: the page states nothing that it does not know, and outlives a mistyped address.
func (s *suite) mapWithoutMaster(t *testing.T) {
	p, api := s.openMock(t, healthyMap(1, 2, 1))
	api.set("/v1/hosts", nil)
	eval[chromedp.Void](p, `location.hash = "#/vms/50%"`)
	p.until("the VM is not found", says("#view", "404"))
	p.view("#/", "Overview")
	disarmed := client.Status{Hosts: 2, VMs: 2, DisarmedBy: "maria", DisarmedAt: time.Now()}
	api.set("/v1/status", disarmed)
	p.click(`.tiles [data-do="arm"]`)
	p.until("no dialog claims that all hosts are up", says("body", "Not done: 404")+" && "+has(0, "dialog[open]"))
	disarmed.Stale = true
	api.set("/v1/status", disarmed)
	p.until("nothing is counted", says(`[data-key="Protected VMs running"]`, "not known")+" && "+says(`[data-key="Hosts healthy"]`, "not known"))
	p.until("or offered", has(0, "[data-do]"))
}

// BenchmarkLargeMap measures, for 200 hosts and 4000 VMs, the time from the start of a page load
// to the first frame with the map, and the time of one redraw. The CPU time of the page's main
// thread depends less on what else the machine does.
func BenchmarkLargeMap(b *testing.B) {
	s := &suite{browser: startBrowser(b)}
	p, _ := s.openMock(b, healthyMap(4, 200, 20))
	p.onLoad(`new MutationObserver((_, observer) => {
		if (!document.querySelector("#map .host")) return;
		observer.disconnect();
		requestAnimationFrame(() => setTimeout(() => { window.painted = performance.now(); }));
	}).observe(document, { childList: true, subtree: true })`)
	var paint, paintCPU, redraw, redrawCPU float64
	p.cpuMillis() // starts the count
	for b.Loop() {
		p.do(chromedp.Reload())
		p.until("the map is painted", `window.painted`)
		painted := p.cpuMillis()
		paint, paintCPU = paint+eval[float64](p, `window.painted`), paintCPU+painted
		redraw += eval[float64](p, `(() => { const t = performance.now(); dispatchEvent(new Event("redraw")); document.body.offsetHeight; return performance.now() - t; })()`)
		redrawCPU += p.cpuMillis() - painted
	}
	b.ReportMetric(paint/float64(b.N), "ms/first-paint")
	b.ReportMetric(redraw/float64(b.N), "ms/redraw")
	b.ReportMetric(paintCPU/float64(b.N), "cpu-ms/first-paint")
	b.ReportMetric(redrawCPU/float64(b.N), "cpu-ms/redraw")
}

// cpuMillis is the CPU time that the page's main thread has used since the page was loaded.
func (p *tab) cpuMillis() (ms float64) {
	p.t.Helper()
	p.do(chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		if _, err := cdp.Call(ctx, t, performance.Enable, performance.EnableParams{}); err != nil {
			return err
		}
		all, err := cdp.Call(ctx, t, performance.GetMetrics, cdp.Empty{})
		for _, m := range all.Metrics {
			if m.Name == "ThreadTime" {
				ms = m.Value * 1000
			}
		}
		return err
	}))
	return ms
}
