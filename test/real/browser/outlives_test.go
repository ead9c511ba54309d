package browser

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// TestPageOutlivesItsHost talks to one agent, without a gateway that would turn to another.
func TestPageOutlivesItsHost(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	s.startCluster(t)
	s.whole(t)
	t.Run("capacity", s.capacityNumbers)
	t.Run("hang", s.hostHangs)
	t.Run("restart", s.agentRestarts)
	t.Run("no quorum", s.noQuorum)
}

func apiAddress(h *minicluster.Host) string {
	return netip.AddrPortFrom(h.Addr, minicluster.APIPort).String()
}

// openWithLink opens the page of a host at an address, with a link as "haven dashboard" prints it.
func (s *suite) openWithLink(t *testing.T, h *minicluster.Host, address string) *tab {
	t.Helper()
	var link client.LoginLink
	if err := s.client.Post(t.Context(), h.ID, client.PathLoginLink, client.LinkRequest{}, &link); err != nil {
		t.Fatal(err)
	}
	p := s.open(t, strings.Replace(link.URL, apiAddress(h), address, 1))
	p.allow(`ERR_|Failed to load resource`)
	p.until("the cluster is healthy", says("#sentence", "All 3 hosts are healthy")+" && "+has(3, "#map .host"))
	return p
}

// green lists what is drawn in green, whatever the style sheet calls it.
const green = `[...document.querySelectorAll("body *")].filter((e) => e.checkVisibility() && [null, "::before"].some((part) =>
	["color", "backgroundColor", "borderTopColor", "borderLeftColor"].some((name) => {
		const colour = getComputedStyle(e, part)[name];
		const [r, g, b] = colour.match(/[\d.]+/g).map((n) => n * (colour.startsWith("color(") ? 255 : 1));
		return g > r + 6 && g > b + 6;
	}))).map((e) => e.tagName + "." + e.className)`

func (p *tab) nothingIsGreen() {
	p.t.Helper()
	if all := eval[[]string](p, green); len(all) > 0 {
		p.t.Errorf("%s: still green: %q", eval[string](p, `location.hash`), all)
	}
}

func (s *suite) capacityNumbers(t *testing.T) {
	host := s.slave(t)
	p := s.openWithLink(t, host, apiAddress(host))
	p.view("#/capacity", "Capacity")
	// Each of three hosts has 16 GiB, keeps 256 MiB, and runs two VMs of 512 MiB that need 64 MiB more.
	for name, want := range map[string]string{
		"Memory in use": "3.0 GiB of 48 GiB", "Free for VMs": "44 GiB", "Reserve for a failure": "1.1 GiB Needed on the other hosts if kvm-01 failed", "Largest VM that still fits": "14 GiB",
	} {
		p.until(name+" is "+want, says(fmt.Sprintf(`.tile[data-key=%q]`, name), want))
	}
	p.look("capacity")
}

// cable passes connections on to an address. While it is locked, they stay open and carry nothing.
type cable struct{ sync.RWMutex }

type cableEnd struct {
	net.Conn
	cable *cable
}

func (e cableEnd) Write(data []byte) (int, error) {
	e.cable.RLock()
	defer e.cable.RUnlock()
	return e.Conn.Write(data)
}

func (c *cable) connect(t *testing.T, to string) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	pass := func(from, to net.Conn) {
		_, _ = io.Copy(cableEnd{to, c}, from) // It ends when either side closes.
		_ = to.Close()
	}
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			if far, err := net.Dial("tcp", to); err == nil {
				go pass(near, far)
				go pass(far, near)
			}
		}
	}()
	return l.Addr().String()
}

func (s *suite) hostHangs(t *testing.T) {
	host, line := s.slave(t), &cable{}
	p := s.openWithLink(t, host, line.connect(t, apiAddress(host)))
	if len(eval[[]string](p, green)) == 0 {
		t.Fatal("a healthy cluster has nothing green, so this test would find nothing")
	}
	line.Lock()
	resume := sync.OnceFunc(line.Unlock)
	defer resume()
	p.until("the page notices", `!`+says("#live", "Live"))
	if !eval[bool](p, says("#health.bad #sentence", string(host.ID)+" does not answer")+` && document.title.startsWith("!")`) {
		t.Errorf("the headline does not say it:\n%s", p.text())
	}
	p.nothingIsGreen()
	p.look("host hangs")
	p.view("#/readiness", "Readiness")
	p.nothingIsGreen()
	for _, other := range s.cluster.Hosts() {
		if linked := eval[bool](p, has(1, fmt.Sprintf(`#next a[href="https://%s/#/readiness"]`, apiAddress(other)))); linked != (other != host) {
			t.Errorf("a link to %s: %t", other.ID, linked)
		}
	}
	resume()
	p.until("the page goes on by itself", says("#health.good", "All 3 hosts are healthy")+" && "+has(0, "#lost *"))

	line.Lock()
	defer line.Unlock()
	p.click(`#next a[href^="https:"]`)
	p.until("the other host asks for a login", has(1, "#login"))
}

func (s *suite) agentRestarts(t *testing.T) {
	host := s.slave(t)
	restart := func(p *tab) {
		host.KillAgent()
		p.until("the page says that it is gone", says("#sentence", string(host.ID)+" does not answer"))
		if err := host.StartAgent(); err != nil {
			t.Fatal(err)
		}
		p.until("the login has survived", says("#health.good", "All 3 hosts are healthy")+" && "+has(1, `[data-do="logout"]`))
	}
	p := s.openWithLink(t, host, apiAddress(host))
	restart(p)
	p.click(`[data-do="logout"]`)
	p.until("it asks for a token", has(1, "#login"))

	var token client.NewToken
	if err := s.client.Post(t.Context(), host.ID, client.PathTokens, client.TokenAct{Name: "wall", Role: "viewer"}, &token); err != nil {
		t.Fatal(err)
	}
	p.write("#token", token.Secret+kb.Enter)
	p.until("it knows who looks", says("#who", "wall, viewer"))
	restart(p)
	p.do(chromedp.Reload())
	p.until("a reload needs no login either", says("#who", "wall, viewer"))
	if err := s.client.Post(t.Context(), host.ID, client.PathTokens+"/wall/revoke", client.Act{}, &struct{}{}); err != nil {
		t.Fatal(err)
	}
	p.until("the revocation ends the login", has(1, "#login"))
}

// noQuorum leaves one host alone, and then restarts its agent, which begins a grace period.
func (s *suite) noQuorum(t *testing.T) {
	s.whole(t)
	host := s.slave(t)
	p := s.openWithLink(t, host, apiAddress(host))
	for _, other := range s.cluster.Hosts() {
		if other != host {
			other.PowerOff()
		}
	}
	misleading := regexp.MustCompile(`recover-quorum|begins in|In \d+.s|\d.s left`)
	everyView := func(when string) {
		p.until("the quorum is lost", says("#sentence", "has no quorum")+" && "+says("#lost", "what "+string(host.ID)+" last knew"))
		p.until("the map has every VM where it was", has(vms, "#map .host .vm")+" && "+has(len(s.on(host.ID)), card(host.ID)+" .vm"))
		p.look(when)
		for _, view := range append(eval[[]string](p, `[...document.querySelectorAll("#views a")].map((a) => a.hash)`), "#/hosts/kvm-01", "#/hosts/kvm-02", "#/hosts/kvm-03") {
			eval[chromedp.Void](p, fmt.Sprintf(`new Promise((done) => { addEventListener("hashchange", done, {once: true}); location.hash = %q + "?seen"; }).then(() => {})`, view))
			p.until(view+" has loaded", `!/(Asking|Loading) …/.test(document.querySelector("#view").innerText)`)
			p.nothingIsGreen()
			p.picture(when + view)
			if text := eval[string](p, `document.body.textContent`); misleading.MatchString(text) || !strings.Contains(text, "last knew") {
				t.Errorf("%s, %s says:\n%s", when, view, p.text())
			}
		}
		for _, view := range []string{"Hosts", "Incidents", "VMs"} {
			p.view("#/"+strings.ToLower(view), view)
			p.until(view+" needs no master", "!"+says("#view", "Cannot load"))
		}
		p.view("#/", "Overview")
	}
	everyView("no quorum")

	host.KillAgent()
	p.until("the page says that it is gone", says("#sentence", "does not answer"))
	if err := host.StartAgent(); err != nil {
		t.Fatal(err)
	}
	s.until(t, "the status has the grace period", func() (bool, string) {
		var st client.Status
		err := s.client.Get(t.Context(), host.ID, "/v1/status", &st)
		text := fmt.Sprint(st.Holds, st.Held)
		if strings.Contains(text, "begins in") {
			t.Fatalf("the status counts down: %s", text)
		}
		return strings.Contains(text, "nothing is fenced without a master"), fmt.Sprint(text, err)
	})
	p.do(chromedp.Reload())
	everyView("no quorum after a restart")
}
