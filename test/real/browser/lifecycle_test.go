package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
)

// lifecycle shuts a VM down, moves it and starts it again.
func (s *suite) lifecycle(t *testing.T) {
	p, vm := s.open(t, s.admin.URL), vmID(0)
	from := s.cluster.World.RunsOn(vm)[0]
	submit := func(action string) {
		button := fmt.Sprintf(`[data-do=%q]`, action)
		p.until("the page offers "+action, fmt.Sprintf(`!document.querySelector("#ask").open && document.querySelector(%q)`, button))
		p.click(button)
		p.do(chromedp.Click(chromedp.CSS("#ask button[type=submit]")))
	}
	p.view("#/vms/"+string(vm), vmName(0))
	submit("shutdown")
	submit("move")
	p.until("the VM has moved", says("#told", "was moved"))
	if at := s.cluster.World.RunsOn(vm); len(at) > 0 {
		t.Errorf("the move started it on %v", at)
	}
	submit("start")
	s.until(t, "the VM runs on another host", func() (bool, string) {
		at := s.cluster.World.RunsOn(vm)
		return len(at) == 1 && at[0] != from, fmt.Sprint(at)
	})
	s.whole(t)
}

// cableCut checks that the overview has each event once, and one state for the VMs.
func (s *suite) cableCut(t *testing.T) {
	p, host := s.open(t, s.admin.URL), s.slave(t)
	host.CutNetwork(true)
	p.until("the VMs are left running", says("#view", "left running")+` && !document.querySelector("#view").innerText.includes("unknown state")`)
	p.until("the event is listed", says(".events", "now cut off from the network"))
	p.picture("cable cut")
	if eval[bool](p, `document.querySelector(".events").innerText.includes("is cut off from the network")`) {
		t.Error("the event is listed twice")
	}
	host.CutNetwork(false)
	s.whole(t)
}
