package browser

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// TestPageShowsThePresent checks that what was true a while ago is not shown as if it still were.
func TestPageShowsThePresent(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	s.startCluster(t)
	s.admin = s.site(t, "maria", pki.RoleAdmin)
	s.whole(t)
	t.Run("age of results", s.ageOfResults)
	t.Run("interrupted roll", s.interruptedRoll)
	t.Run("storage lost after a failover", s.storageLostAfterFailover)
	t.Run("withdrawn actions", s.withdrawnActions)
}

// matches is an expression: a part of the page matches a regular expression.
func matches(selector, pattern string) string {
	return fmt.Sprintf(`new RegExp(%q, "i").test((document.querySelector(%q)?.innerText ?? "").replace(/\s+/g, " "))`, pattern, selector)
}

// isGrey is an expression: a word with a tone is there, and is drawn in neither green, amber nor red.
func isGrey(selector string) string {
	return fmt.Sprintf(`((e) => e && getComputedStyle(e, "::before").color === getComputedStyle(document.querySelector("#who")).color)(document.querySelector(%q))`, selector)
}

// ageOfResults runs the checks and a drill, and then changes the facts that both rest on.
func (s *suite) ageOfResults(t *testing.T) {
	const checks, changed = `[aria-label="Setup checks"]`, "The cluster has changed since."
	host := s.slave(t).ID
	row := fmt.Sprintf(`[aria-label="Hosts to drill"] tr[data-key=%q] [data-label="Result"]`, host)
	s.ready(t)
	p := s.open(t, s.admin.URL+"/#/readiness")
	p.until("the checks have an age", matches(checks, `Run \d+ s ago`))
	p.view("#/drills", "Drills")
	p.press(fmt.Sprintf(`[data-do="drill"][data-host=%q]`, host))
	p.until("the drill has a colour and an age", matches(row, `All restart .* \d+ s ago`)+" && !"+isGrey(row+" .good"))
	p.picture("drill just run")

	s.post(t, "/v1/disarm", client.Act{Reason: "a test"}, nil)
	p.until("the drill is grey, and says why", says(row, changed)+" && "+says("#drill", changed)+" && "+isGrey(row+" .good")+" && "+isGrey(".incident .good"))
	p.look("drill after a change")
	p.view("#/readiness", "Readiness")
	p.until("so are the checks", says(checks, changed)+" && "+has(1, checks+" .past .verdict"))
	p.press("#doctor-run")
	p.until("a new run is current", says(checks, "disarmed")+" && "+has(0, ".past"))
	s.post(t, "/v1/arm", client.Act{}, nil)
	p.until("it is grey once its finding is repaired", says(checks, changed)+" && "+isGrey(checks+" tbody .word"))
	eval[chromedp.Void](p, fmt.Sprintf(`document.querySelector(%q).scrollIntoView()`, checks))
	p.look("checks after a change")

	p.view("#/audit", "Audit")
	p.until("the audit log has the drill and its result", matches("#view tbody", fmt.Sprintf(`maria.* ran a drill of %s .*would restart`, host)))
	p.picture("audit of a drill")
}

// ready waits until a failover would work.
func (s *suite) ready(t *testing.T) {
	t.Helper()
	s.calm(t)
	s.until(t, "failover is ready", func() (bool, string) {
		st, err := s.status(t)
		return err == nil && st.Readiness.State == client.ReadinessReady, st.Sentence
	})
}

// interruptedRoll pauses a roll while its host's VMs leave, and then cancels it.
func (s *suite) interruptedRoll(t *testing.T) {
	s.ready(t)
	p := s.open(t, s.admin.URL+"/#/roll")
	p.agree("roll-plan")
	p.until("the plan counts the migrations back", says("#view", "12 migrations: 6 away and 6 back"))
	p.until("and promises no target", says("#view", "web-1 migrates to another host and back")+" && !"+says("#view", "migrates to kvm"))
	p.look("roll plan of all hosts")
	for _, h := range s.cluster.Hosts() {
		h.Machine.MoveTakes(8 * time.Second) // to leave time for the pause
	}
	p.agree("roll-start")
	const first = `[aria-label="Progress of each host"] tbody tr`
	p.until("the first host is being drained", says(first, "moving its VMs away"))
	p.agree("roll-pause")
	p.until("the row says that its VMs have left", says(first, "paused during its drain; 2 VMs not back yet"))
	p.look("roll paused after the drain")
	for _, h := range s.cluster.Hosts() {
		h.Machine.MoveTakes(time.Second)
	}
	p.agree("roll-cancel")
	p.until("and then that they are back", says(first, "cancelled during its drain")+" && !"+says(first, "not back yet"))
	p.until("no host waits for a cancelled roll", says(first+":last-child", "not started")+" && !"+matches("#view tbody", "waiting|moving"))
	p.look("roll cancelled")
}

// storageLostAfterFailover does not blame the VMs that left in a host's earlier failure on its present problem.
func (s *suite) storageLostAfterFailover(t *testing.T) {
	s.ready(t)
	host := s.slave(t)
	its := len(s.on(host.ID))
	p := s.open(t, s.admin.URL)
	host.PowerOff()
	p.until("the failover is counted", says(card(host.ID), fmt.Sprintf("%d VMs moved to other hosts", its)))
	if err := host.PowerOn(); err != nil {
		t.Fatal(err)
	}
	s.calm(t)
	host.HangStore(true)
	defer host.HangStore(false)
	p.until("the host has lost its storage", says(card(host.ID), "Storage lost")+" && "+has(its, "#map .vm.moved"))
	if eval[bool](p, says(card(host.ID), "moved")) {
		t.Errorf("the card counts the earlier failover:\n%s", p.text())
	}
	p.picture("storage lost after a failover")
}

// withdrawnActions waits for a confirmation on a page that then loses its agent, and later its master.
func (s *suite) withdrawnActions(t *testing.T) {
	s.ready(t)
	failed, line := s.slave(t), &cable{}
	left := slices.DeleteFunc(slices.Clone(s.cluster.Hosts()), func(h *minicluster.Host) bool { return h == failed })
	p := s.openWithLink(t, left[0], line.connect(t, apiAddress(left[0])))
	failed.BMC.SetFaults(func(f *ipmitest.Faults) { f.Dead = true })
	failed.PowerOff()
	offered := has(1, `#next [data-do="confirm-dead"]`) + " && " + has(1, `[data-do="disarm"]`)
	p.until("the page offers the confirmation", offered)
	incident := eval[string](p, `document.querySelector('.summary a[href^="#/incidents/"]').hash`)
	views := []string{incident, "#/hosts/" + string(failed.ID), "#/vms/" + string(vmID(0)), "#/?host=" + string(failed.ID), "#/readiness", "#/fencing", "#/roll", "#/"}
	p.visit(views, func() {}) // A silent agent can only be shown from what was read before.

	line.Lock()
	resume := sync.OnceFunc(line.Unlock)
	defer resume()
	p.until("the page notices", says("#sentence", string(left[0].ID)+" does not answer"))
	p.visit(views, func() { p.offersOnly("logout") })
	p.look("silent while a confirmation is due")
	p.visit(views[:1], func() { p.picture("incident while silent") })
	resume()
	p.view("#/", "Overview")
	p.until("with contact it offers them again", offered)

	left[1].PowerOff()
	p.until("the quorum is lost", says("#sentence", "has no quorum"))
	p.until("a host can still be powered on", has(1, `#next [data-do="power-on"]`))
	p.visit(views, func() { p.offersOnly("logout", "power-on", "fence-test") })
	p.look("no quorum while a confirmation is due")
}

// visit opens each address, and calls check when the view has its content.
func (p *tab) visit(addresses []string, check func()) {
	p.t.Helper()
	for _, address := range addresses {
		eval[chromedp.Void](p, fmt.Sprintf(`new Promise((done) => { addEventListener("hashchange", () => done(), {once: true}); location.hash = %q; })`, address))
		p.until(address+" has loaded", `!/Loading …/.test(document.querySelector("#view").innerText)`)
		check()
	}
}

// offersOnly checks that the page has no other buttons than these, and no command to confirm a host off.
func (p *tab) offersOnly(actions ...string) {
	p.t.Helper()
	here := eval[string](p, `location.hash`)
	for _, action := range eval[[]string](p, `[...document.querySelectorAll("[data-do]")].map((e) => e.dataset.do)`) {
		if !slices.Contains(actions, action) {
			p.t.Errorf("%s still offers %s", here, action)
		}
	}
	if text := p.text(); strings.Contains(text, "fence confirm kvm") {
		p.t.Errorf("%s still has the command:\n%s", here, text)
	}
}

// ageOfState dates the state that is shown, which need not be the verdict.
func (s *suite) ageOfState(t *testing.T) {
	m := healthyMap(1, 4, 1)
	m.Hosts[1].Maintenance = true
	m.Hosts[2].Paths[3].State, m.Hosts[2].Paths[3].Text = client.PathDown, "Unreachable"
	m.Hosts[3].State, m.Hosts[3].Verdict = client.HostOff, haven.VerdictDead
	p, api := s.openMock(t, m)
	var hosts []client.Host
	for _, h := range m.Hosts {
		hosts = append(hosts, client.Host{
			Host: h.Host, Registered: true, Verdict: h.Verdict, VerdictAge: client.MillisOf(11 * time.Minute), Summary: client.Summary{Happened: "Something happened."},
		})
	}
	hosts[1].Maintenance = &client.Maintenance{By: "maria", At: time.Now().Add(-2 * time.Second)}
	hosts[3].Proof = &haven.Proof{At: time.Now().Add(-3 * time.Hour)} // The verdict's age counts from the present master's start.
	api.set("/v1/hosts", hosts)
	for i, want := range []string{`^Healthy for 11 min$`, `^Maintenance for \d+ s$`, `^Warning$`, `^Confirmed off for 3 h$`} {
		name := string(hosts[i].Host)
		p.view("#/hosts/"+name, name)
		p.until(name+" matches "+want, matches("#view .lead", want))
		p.picture("age of the state of " + name)
	}
	p.view("#/hosts", "Hosts")
	p.until("the list agrees", matches(`tr[data-key="kvm-002"] [data-label="State"]`, `^Maintenance for \d+ s$`))
	p.picture("age of states")
}

// oldDrill takes the colour from a result after five minutes, although the status has not changed.
func (s *suite) oldDrill(t *testing.T) {
	const result = `[data-label="Result"]:has(a)`
	p, api := s.openMock(t, healthyMap(1, 3, 1))
	api.set("/v1/hosts", []client.Host{{Host: "kvm-001", Verdict: haven.VerdictHealthy}})
	api.set("/v1/drill", client.Drill{Host: "kvm-001", Asked: []client.DrillProbe{}, Walks: []client.DrillWalk{{Cause: "hung", Outcome: client.OutcomeBlocked}}})
	p.view("#/drills", "Drills")
	p.press(`[data-do="drill"]`)
	p.until("it is red", says(result, "s ago")+" && "+has(1, result+" .bad")+" && !"+isGrey(result+" .bad"))
	eval[chromedp.Void](p, `import("/web/drill-jobs.js").then(({ jobs }) => { jobs.get("kvm-001").at -= 6 * 60000; })`)
	p.until("it is grey", matches(result, `6 min \d+ s ago It may be out of date.`)+" && "+isGrey(result+" .bad"))
}
