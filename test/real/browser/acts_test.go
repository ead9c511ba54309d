package browser

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// acts does what operators do, and looks at what came of it.
func (s *suite) acts(t *testing.T) {
	p := s.open(t, s.admin.URL)
	p.click(`[data-do="disarm"]`)
	p.until("the consequences are named", says("#ask", "no host is fenced and no VM is started elsewhere"))
	p.picture("disarm dialog")
	p.do(chromedp.Click(chromedp.CSS("#ask button[type=submit]")))
	if st, err := s.status(t); err != nil || !st.Armed {
		t.Errorf("disarmed without a reason: %v, %v", st.Armed, err)
	}
	p.write("#ask-reason", "work on the switch"+kb.Enter)
	p.until("the page says it", says("#view", "work on the switch"))
	if st, err := s.status(t); err != nil || st.Armed || st.DisarmReason != "work on the switch" {
		t.Errorf("the API does not know it: %+v, %v", st, err)
	}
	p.until("the top of the page has the fix", says("#next", "haven arm"))
	p.picture("disarmed")
	p.view("#/readiness", "Readiness")
	p.until("readiness names the cause and the fix", says(`[aria-label="Failover readiness"]`, "haven arm"))
	p.picture("not ready")
	p.view("#/", "Overview")
	p.click(`[data-do="arm"]`)
	p.do(chromedp.Click(chromedp.CSS("#ask button[type=submit]")))
	p.until("it is armed again", `document.querySelector('[data-do="disarm"]')`)

	host := s.slave(t)
	p.view("#/hosts/"+string(host.ID), string(host.ID))
	p.click(`[data-do="fence-test"]`)
	p.do(chromedp.Click(chromedp.CSS("#ask button[type=submit]")))
	p.until("the test is told", says("#ask", "Haven can use it to confirm a power-off."))
	p.click("#ask [data-close]")
	p.click(`[data-do="blink"]`)
	p.do(chromedp.Click(chromedp.CSS("#ask button[type=submit]")))
	p.until("the light blinks", says("#told", "is blinking"))

	vm := s.on(host.ID)[0]
	p.view("#/vms/"+string(vm), vmName(slices.IndexFunc([]int{0, 1, 2, 3, 4, 5}, func(i int) bool { return vmID(i) == vm })))
	p.click(`[data-do="migrate"]`)
	p.do(chromedp.Click(chromedp.CSS("#ask button[type=submit]")))
	s.until(t, "the VM has moved", func() (bool, string) {
		at := s.cluster.World.RunsOn(vm)
		return len(at) == 1 && at[0] != host.ID, fmt.Sprint(at)
	})
	p.until("the page tells of it", says("#view", "Latest migration"))
	p.until("and how it ended", says(`[aria-label="Latest migration"]`, "migrated"))

	p.view("#/audit", "Audit")
	p.until("the log has it with its reason", `[...document.querySelectorAll("tbody tr")].some((row) => ["maria", "admin", "disarmed recovery", "done", "work on the switch"].every((words) => row.innerText.includes(words)))`)
	p.accessible()
	p.picture("audit of acts")
	s.whole(t)
}

// policy changes how a VM is treated, and takes that back.
func (s *suite) policy(t *testing.T) {
	p := s.open(t, s.admin.URL)
	p.allow(`status of 400`)
	p.view("#/vms/"+string(vmID(1)), vmName(1))
	said := func() (d client.VMDetail) {
		st, err := s.status(t)
		if err == nil {
			err = s.client.Get(t.Context(), st.Master, client.PathVM(string(vmID(1))), &d)
		}
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	p.until("the defaults are plain", says("#view", "Allowed hosts Any host")+" && "+says("#view", "If the guest hangs Not monitored"))
	p.click(`[data-do="policy"]`)
	p.until("the dialog is there", `document.querySelector("#ask-groups")`)
	p.accessible()
	p.picture("policy dialog")
	eval[chromedp.Void](p, `document.querySelector("#ask-priority").value = "high"`)
	p.write("#ask-groups", "web/keep-sideways"+kb.Enter)
	p.until("what is wrong is told", says("#ask-error", "keep-sideways"))
	eval[chromedp.Void](p, `document.querySelector("#ask-groups").value = ""`)
	p.write("#ask-groups", "web/keep-apart/preferred"+kb.Enter)
	p.until("the policy is shown", says("#view", "web/keep-apart/preferred"))
	p.until("with a warning", says("#ask", "the group web has one member"))
	p.do(chromedp.KeyEvent(kb.Escape))
	p.until("the warning is closed", `!document.querySelector("#ask").open`)
	want := haven.Group{Name: "web", Rule: haven.KeepApart, Strength: haven.GroupPreferred}
	if got := said().Policy; got.Priority != haven.PriorityHigh || !slices.Equal(got.Groups, []haven.Group{want}) || got.From["priority"] != haven.PolicyLedger {
		t.Errorf("the API has %+v", got)
	}
	p.click(`[data-do="policy"]`)
	p.until("it has what was said", `document.querySelector("#ask-groups")?.value === "web/keep-apart/preferred"`)
	eval[chromedp.Void](p, `document.querySelector("#ask-groups").value = ""; document.querySelector("#ask-priority").value = ""`)
	p.do(chromedp.Click(chromedp.CSS("#ask button[type=submit]")))
	p.until("the default counts again", `!document.querySelector("#ask").open && !document.querySelector("#view").innerText.includes("keep-apart")`)
	if got := said().Policy; got.From["priority"] != haven.PolicyDefault || len(got.Groups) > 0 {
		t.Errorf("the API has %+v", got)
	}
}

// forbidden: a viewer is offered nothing, and could do nothing if he were.
func (s *suite) forbidden(t *testing.T) {
	p := s.open(t, s.viewer.URL)
	p.allow(`status of 403`)
	host := string(s.slave(t).ID)
	for _, v := range [][2]string{{"#/", "Overview"}, {"#/hosts/" + host, host}, {"#/vms/" + string(vmID(0)), vmName(0)}, {"#/fencing", "Fencing"}, {"#/drills", "Drills"}} {
		p.view(v[0], v[1])
		if n := eval[int](p, `document.querySelectorAll("[data-do]").length`); n > 0 {
			t.Errorf("%s offers %d acts to a viewer", v[0], n)
		}
	}
	for _, path := range []string{"disarm", "hosts/" + host + "/maintenance", "hosts/" + host + "/fence/blink", "hosts/" + host + "/confirm-dead", "vms/" + string(vmID(0)) + "/migrate"} {
		status := eval[int](p, fmt.Sprintf(`fetch("/v1/%s", { method: "POST", headers: { "Content-Type": "application/json" }, body: '{"reason":"why not"}' }).then((r) => r.status)`, path))
		if status != 403 {
			t.Errorf("%s by a viewer is answered %d, want 403", path, status)
		}
	}
	s.whole(t)
}
