package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// TestRoutineWork does the routine tasks on the page, against real agents.
func TestRoutineWork(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	s.startCluster(t)
	s.admin, s.viewer = s.site(t, "maria", "admin"), s.site(t, "visitor", "viewer")
	s.whole(t)
	s.post(t, client.PathConfigAdopt, client.AdoptAct{}, &client.SettingsResult{})
	t.Run("login link", s.loginLink)
	t.Run("opened later", s.openedLater)
	t.Run("policy values", s.policyValues)
	t.Run("add a host", s.addHost)
	t.Run("rebalance", s.rebalance)
	t.Run("roll", s.roll)
}

// dialog presses an action's button and waits for its dialog.
func (p *tab) dialog(action string) {
	p.t.Helper()
	p.click(fmt.Sprintf(`#view [data-do=%q]`, action))
	p.until("the dialog of "+action+" is open", `document.querySelector("#ask").open`)
}

// enter replaces the text of a dialog's field, and submits the dialog.
func (p *tab) enter(field, text string) {
	p.t.Helper()
	eval[chromedp.Void](p, fmt.Sprintf(`document.querySelector("#ask-%s").value = ""`, field))
	p.write("#ask-"+field, text+kb.Enter)
}

// agree presses an action's button and confirms its dialog.
func (p *tab) agree(action string) {
	p.t.Helper()
	p.dialog(action)
	p.click("#ask button[type=submit]")
	p.until("the dialog of "+action+" closes", `!document.querySelector("#ask").open`)
}

func (s *suite) loginLink(t *testing.T) {
	host := s.slave(t).ID
	newLink := func() string {
		var link client.LoginLink
		if err := s.client.Post(t.Context(), host, client.PathLoginLink, client.LinkRequest{Role: "operator"}, &link); err != nil {
			t.Fatal(err)
		}
		return link.URL
	}
	const noCode = `!navigation.entries().some((entry) => entry.url.includes("login"))`
	link := newLink()
	p := s.open(t, link)
	p.allow(`status of 401`)
	p.until("it is logged in, and the code is out of the history", says("#who", ", operator")+" && "+noCode)
	p.click(`[data-do="logout"]`)
	p.until("the login form names the command", says("#login", "haven dashboard"))
	eval[chromedp.Void](p, fmt.Sprintf("location = %q", link))
	p.until("the link works only once", says("#login-error", "used already"))
	p.picture("used link")
	eval[chromedp.Void](p, fmt.Sprintf("location = %q", newLink()))
	p.until("a new link works in the open page", says("#view", "Hosts healthy")+" && "+noCode)
}

// openedLater: a new page shows what happened before, and its banner leads with the button.
func (s *suite) openedLater(t *testing.T) {
	s.post(t, "/v1/disarm", client.Act{Reason: "new switch"}, nil)
	defer s.post(t, "/v1/arm", client.Act{}, nil)
	p := s.open(t, s.admin.URL)
	p.until("past events are shown", says(".events", "disarmed"))
	p.until("the button comes before the command", `document.querySelector("#next :is(button, code)")?.dataset.do === "arm"`)
	p.picture("opened later")
	p.onPhone("opened later on a phone")
	p = s.open(t, s.viewer.URL)
	p.until("a viewer gets the command", says("#next", "run: haven arm")+" && "+has(0, "#next button"))
}

func (s *suite) policyValues(t *testing.T) {
	owner := s.cluster.World.RunsOn(vmID(0))[0]
	p := s.open(t, s.admin.URL)
	p.view("#/vms/"+string(vmID(0)), vmName(0))
	p.until("every policy has a value", says("#view", "from the network Keep running")+" && !"+says("#view", "As in Haven"))
	s.post(t, client.PathConfig, client.SettingsAct{Set: map[string]string{"hosts." + string(owner) + ".response.isolation": "shutdown"}}, nil)
	p.until("its host's setting counts", says("#view", "from the network Shut down from Haven's settings"))
	p.picture("policy values")
}

func (s *suite) addHost(t *testing.T) {
	p := s.open(t, s.admin.URL)
	p.allow(`status of 409`)
	p.view("#/hosts", "Hosts")
	p.dialog("add-host")
	p.accessible()
	p.enter("host", "kvm-01")
	p.until("it asks for the BMC", says("#ask-error", "Enter the BMC's address"))
	p.picture("add a host")
	eval[chromedp.Void](p, `document.querySelector("#ask-kind").value = "none"`)
	p.enter("host", "kvm-01")
	p.until("a member's name is refused", says("#ask-error", "already a host"))
	p.enter("host", "KVM-04")
	p.until("the join command is shown", says("#ask .command", "haven join "))
	p.picture("join command")
	p.onPhone("join command on a phone")
	p.click("#ask [data-close]")
	p.until("the host is listed, without its token", says(`[aria-label="Invited"]`, "kvm-04")+` && !document.body.textContent.includes("haven join")`)
	p.picture("invited")
	p.agree("uninvite")
	p.until("the invitation is gone", has(0, `[aria-label="Invited"]`))
}

// rebalance separates two VMs that share a host against their rule.
func (s *suite) rebalance(t *testing.T) {
	pair := s.on(s.slave(t).ID)[:2]
	for _, vm := range pair {
		apart := haven.Policy{Groups: []haven.Group{{Name: "web", Rule: haven.KeepApart, Strength: haven.GroupPreferred}}}
		s.post(t, client.PathVMPolicy(string(vm)), client.VMAct{Set: apart}, nil)
	}
	p := s.open(t, s.admin.URL)
	p.view("#/rebalance", "Rebalance")
	p.until("one migration is proposed", has(1, `[aria-label="Proposed migrations"] tbody tr`))
	p.accessible()
	p.picture("rebalance proposal")
	p.onPhone("rebalance on a phone")
	p.agree("rebalance")
	p.until("the run ends", says(`[aria-label="Latest run"]`, "1 of 1 migration done")+" && "+has(0, `[data-do="rebalance"]`))
	p.picture("rebalance done")
	if at := s.cluster.World.RunsOn(pair[0])[0]; at == s.cluster.World.RunsOn(pair[1])[0] {
		t.Errorf("both VMs still run on %s", at)
	}
}

// roll corrects a plan, and then reboots a host with a pause on the way.
func (s *suite) roll(t *testing.T) {
	s.whole(t)
	host := s.slave(t)
	had := fmt.Sprint(s.on(host.ID))
	p := s.open(t, s.admin.URL)
	p.allow(`status of (400|409|50\d)|net::ERR_`) // The page's own agent may reboot.
	p.view("#/roll", "Rolling update")
	p.dialog("roll-plan")
	p.accessible()
	p.click("#ask summary")
	p.write("#ask-hosts", string(host.ID))
	p.enter("run", `/usr/bin/upgrade 'two words`)
	p.until("the quote is named", says("#ask-error", "A quote is not closed"))
	p.picture("roll dialog")
	p.enter("run", `/usr/bin/upgrade "two words"`)
	p.until("a program that is not allowed blocks the start",
		says("#view", "allowed_programs")+" && "+says("#view", `/usr/bin/upgrade 'two words'`)+" && "+has(0, `[data-do="roll-start"]`))
	p.picture("roll blocked")
	p.dialog("roll-edit")
	p.enter("run", "")
	p.until("the plan has the migrations", says("#view", "Nothing has changed yet")+" && "+says("#view", "migrates to"))
	p.accessible()
	p.picture("roll plan")
	p.onPhone("roll plan on a phone")

	host.Machine.MoveTakes(10 * time.Second) // to leave time for the pause
	p.agree("roll-start")
	p.agree("roll-pause")
	p.view("#/", "Overview")
	p.click(`#planned a[href="#/roll"]`)
	p.until("it is paused", has(1, `[data-do="roll-resume"]`))
	p.picture("roll paused")
	p.agree("roll-resume")
	host.Machine.MoveTakes(time.Second)
	p.until("it runs again", has(1, `[data-do="roll-pause"]`))
	p.picture("roll running")
	p.until("the roll ends", says(`[aria-label="Progress of each host"]`, string(host.ID)+" done")+" && "+has(1, `[data-do="roll-plan"]`))
	if has := fmt.Sprint(s.on(host.ID)); has != had {
		t.Errorf("%s had %s, and now has %s", host.ID, had, has)
	}
}
