package browser

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/haven-ha/haven"
)

// demoProgram is the first argument with which this test binary is the program haven-demo.
const demoProgram = "demo"

// openDemo starts the demo as its own process, and opens the address that it prints.
func (s *suite) openDemo(t *testing.T) *tab {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", demoProgram, "--hosts", "3", "--vms", "6", "--listen", "127.0.0.1:0", "--dir", t.TempDir())
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.Stderr, cmd.WaitDelay = os.Stderr, patience
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // It reports the interrupt.
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if url := regexp.MustCompile(`http://\S+`).FindString(lines.Text()); url != "" {
			p := s.open(t, url)
			p.allow(`status of (403|50\d)|status of 409.*what-if|net::ERR_`) // The selected host may have just failed.
			p.until("failover is ready", says("#sentence", "All 3 hosts are healthy and all 6 protected VMs run")+" && "+has(3, `#map [data-path="lease"][data-state="ok"]`))
			return p
		}
	}
	t.Fatal("the demo printed no address")
	return nil
}

// flip selects a host on the map, and presses one of its switches in the machine room.
func (p *tab) flip(host haven.HostID, label string) {
	p.t.Helper()
	p.view("#/?host="+string(host), "Overview")
	p.press(fmt.Sprintf(`.room [aria-label="%s: %s"]`, label, host))
}

// TestDemo uses the demo as a visitor does.
func TestDemo(t *testing.T) {
	p := (&suite{browser: startBrowser(t)}).openDemo(t)
	for _, view := range eval[[][2]string](p, `[...document.querySelectorAll("#views a")].map((a) => [a.hash, a.innerText])`) {
		p.view(view[0], view[1])
		if eval[bool](p, matches("#view", "Cannot load|cannot be read|needs? the admin role")) {
			t.Errorf("%s does not work:\n%s", view[1], p.text())
		}
	}
	p.demoFollowsTheMap()
	p.demoAddsARecipient()
	p.demoPlansARoll()
	p.demoAddsAHost()

	p.flip("kvm-02", "Cut mains (BMC too)")
	p.until("the hint names the lease", says(".room", "once its storage lease has run out"))
	p.picture("demo without mains")
	p.until("the VMs restart without an operator", says(card("kvm-02"), "moved to other hosts")+" && "+says(".room", "All 6 VMs are running"))

	for _, host := range []haven.HostID{"kvm-01", "kvm-03", "kvm-04"} {
		p.flip(host, "Cut mains (BMC too)")
		p.until(string(host)+" is off", has(1, fmt.Sprintf(`[aria-label="Restore mains: %s"]`, host)))
	}
	p.do(chromedp.Reload())
	p.until("the machine room outlasts a reload", says(".room", "6 VMs are down")+" && "+says("#sentence", "The demo"))
	p.picture("demo with all hosts off")
	p.press(`[aria-label="Restore mains: kvm-04"]`)
	p.until("the page returns with a host", says("#who", "demo, admin"))
}

func (p *tab) demoFollowsTheMap() {
	const shows = `document.querySelector("#machine").value === %q && document.querySelector('[aria-label="Cut power: %[1]s"]')`
	p.view("#/", "Overview")
	p.write("#machine", "kvm-03")
	p.click(card("kvm-02") + " .host-name")
	p.until("the switches follow the map", fmt.Sprintf(shows, "kvm-02"))
	p.picture("demo")
	eval[chromedp.Void](p, `((e) => { e.value = "kvm-01"; e.dispatchEvent(new Event("change", {bubbles: true})); })(document.querySelector("#machine"))`)
	p.until("and the map follows them", fmt.Sprintf(shows, "kvm-01")+" && "+has(1, card("kvm-01")+".selected"))
}

func (p *tab) demoAddsARecipient() {
	p.view("#/", "Overview")
	p.click(`[data-key="notify"] a`)
	p.fill("fencing.devices.bmc.username", "root")
	p.review()
	p.until("a fence device is refused", says("#settings-error", "the demo does not change")+" && !"+says("#settings-error", "token"))
	p.press(`[data-draft="discard"]`)
	p.press(`[data-add-recipient="notify.email"]`)
	for _, pair := range [][2]string{{"name", "ops"}, {"to", "ops@example.com"}, {"from", "haven@example.com"}, {"server", "mail.invalid"}} {
		p.fill("notify.email.1000."+pair[0], pair[1])
	}
	p.review("notify.email.0.name")
	p.confirm()
	p.press(`[data-test-recipient="ops"]`)
	p.submit()
	p.until("the test is sent", says("#ask", "sent the test to ops"))
	p.press("#ask [data-close]")
	p.view("#/", "Overview")
	p.click(`[data-key="happened"] summary`)
	p.until("it arrives in the log of the simulation", says(`[data-key="happened"]`, "ops receives from kvm-"))
}

func (p *tab) demoPlansARoll() {
	p.view("#/roll", "Rolling update")
	p.dialog("roll-plan")
	p.enter("run", "/usr/bin/true")
	p.until("a program is refused", says("#ask-error", "run no programs"))
	p.enter("run", "")
	p.until("the roll could start", says("#view", "migrates to another host")+" && "+has(1, `[data-do="roll-start"]`))
	p.click(`[data-do="roll-discard"]`)
}

func (p *tab) demoAddsAHost() {
	p.view("#/hosts", "Hosts")
	p.dialog("add-host")
	p.picture("demo adds a host")
	p.submit()
	p.until("its BMC is tested", says("#ask", "passed its test"))
	p.picture("demo with a join command")
	p.click("#ask .toolbar button:nth-of-type(2)")
	p.until("it joins", says("#told", "kvm-04 has joined"))
	p.view("#/", "Overview")
	p.until("four hosts are healthy", says("#sentence", "All 4 hosts are healthy")+" && "+has(4, `#map [data-path="lease"][data-state="ok"]`))
}

// TestDemoFan watches the VMs leave a host whose fan has stopped.
func TestDemoFan(t *testing.T) {
	p := (&suite{browser: startBrowser(t)}).openDemo(t)
	p.view("#/hosts/kvm-02", "kvm-02")
	p.until("its parts have been read", says(`[aria-label="Hardware"]`, "OK"))
	p.flip("kvm-02", "Break fan")
	p.until("the hint says what comes", says(".room", "overheats"))
	p.until("the host is failing", says(card("kvm-02"), "Hardware failing"))
	p.until("its VMs have left", says(card("kvm-02"), "No VMs")+" && "+has(6, "#map .vm.is-good"))
	p.picture("demo with a broken fan")
	if starts := eval[[]int](p, `fetch("/demo/hosts").then((r) => r.json()).then((truth) => [...new Set(truth.vms.map((vm) => vm.starts))])`); len(starts) != 1 || starts[0] != 1 {
		t.Errorf("VMs were started %v times, want once", starts)
	}
	p.view("#/hosts/kvm-02", "kvm-02")
	p.until("the fan is named", says(`[aria-label="Parts of kvm-02"]`, "Fan critical 0 RPM"))
	p.picture("host with a broken fan")
	p.flip("kvm-02", "Repair fan")
	p.agree("acknowledge")
	p.until("the faults no longer count", says(card("kvm-02"), "Healthy"))
}
