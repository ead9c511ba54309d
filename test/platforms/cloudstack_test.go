package platforms

import (
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/cloudstack"
)

func newCloudStack(t *testing.T) (*fakeCloudStack, subject) {
	fake := newFakeCloudStack(t)
	w := &wire{manager: serve(t, fake)}
	// The cs client does not encode a tilde as Java does, so only this key has one.
	client, err := cloudstack.New(cloudstack.Config{URL: "http://127.0.0.1:8080/client/api", APIKey: csAPIKey + "~\n", SecretKey: csSecretKey + "\n", Dial: w.dial})
	ok(t, err)
	return fake, subject{fake, client, w, "command=startVirtualMachine"}
}

func TestFakeCloudStack(t *testing.T) {
	t.Parallel()
	_, s := newCloudStack(t)
	conform(t, s)
}

// An independent client shows that the fake's signature check is CloudStack's.
func TestFakeCloudStackAgreesWithCS(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("cloudstack")
	if err != nil {
		t.Skip("needs Debian's package cs")
	}
	server := httptest.NewServer(newFakeCloudStack(t))
	defer server.Close()
	for _, tt := range []struct{ method, secret, want string }{
		{"get", csSecretKey, `"name": "c2"`},
		{"post", csSecretKey, `"name": "c2"`},
		{"post", "wrong", "unable to verify"},
	} {
		cs := exec.CommandContext(t.Context(), program, "listHosts", "type=Routing")
		cs.Env = []string{
			"LANG=C.UTF-8", "CLOUDSTACK_ENDPOINT=" + server.URL + "/client/api", "CLOUDSTACK_METHOD=" + tt.method,
			"CLOUDSTACK_KEY=" + csAPIKey, "CLOUDSTACK_SECRET=" + tt.secret,
		}
		if out, err := cs.CombinedOutput(); !strings.Contains(string(out), tt.want) {
			t.Errorf("%+v: %v\n%s", tt, err, out)
		}
	}
}

func TestCloudStackRecoversEveryKind(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		prepare func(*fakeCloudStack, *csHost)
		marked  bool
		stops   int // that Haven sends
	}{
		"degraded":     {func(*fakeCloudStack, *csHost) {}, true, 0},
		"VM HA is off": {func(f *fakeCloudStack, _ *csHost) { f.haOff = true }, true, 6},
		"already down": {func(_ *fakeCloudStack, h *csHost) { h.state = "Down" }, false, 6},
		"disabled":     {func(_ *fakeCloudStack, h *csHost) { h.resourceState = "Disabled" }, false, 6},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			fake, s := newCloudStack(t)
			fake.maxPage = 500
			for _, v := range []csVM{
				{name: "plain"},
				{name: "ha", ha: true},
				{name: "stopping", state: "Stopping"},
				{name: "s-1-VM", kind: "SystemVm"},
				{name: "r-2-VM", kind: "Router", ha: true},
				{name: "r-3-VM", kind: "Router", project: true},
			} {
				fake.add(v, "c1")
			}
			fake.crash(fake.boot("stopped", "c1"))
			fake.locked(func() { tt.prepare(fake, fake.host("c1")) })
			const from = "192.0.2.1"
			guests, err := s.Guests(t.Context(), from)
			ok(t, err)
			var names []string
			for i, g := range guests {
				if names = append(names, g.Name); g.System != (i < 3) || (g.HA != nil) != (g.System || g.Name == "ha") || (g.Priority == "low") == g.System {
					t.Errorf("listed as %+v", g)
				}
			}
			if want := []string{"r-2-VM", "r-3-VM", "s-1-VM", "plain", "ha", "stopping"}; !slices.Equal(names, want) {
				t.Fatalf("got %q, want %q", names, want)
			}
			s.powerOff("c1")
			if p := s.progress(t, guests[0], from, ""); name != "already down" && p.Next != "" {
				t.Errorf("while the agent seems connected: %+v", p)
			}
			if h := s.host(t, from); h.Prepares != (h.DownStep == "reconnect") || h.RecoversAll {
				t.Errorf("before any call, the host is %+v", h)
			}
			s.markDown(t, from)
			for _, g := range guests {
				p := s.follow(t, g, from)
				if p.Phase != vmrestart.PhaseDone || p.Stopped != g.Stopped || (s.runsOn(g.ID) == "c2") == g.Stopped || s.recoveries(g.ID) > 1 {
					t.Errorf("%s is %+v", g.Name, p)
				}
			}
			if h, stops := s.host(t, from), s.wire.count("command=stop"); h.Marked != tt.marked || stops != tt.stops {
				t.Errorf("the host is %+v after %d stops", h, stops)
			}
		})
	}
}

func TestCloudStackFailedJob(t *testing.T) {
	t.Parallel()
	fake, s := newCloudStack(t)
	fake.boot("web", "c1")
	g := s.guests(t, "c1")["web"]
	fake.locked(func() { fake.full = true })
	s.powerOff("c1")
	s.markDown(t, "c1")
	failed := s.follow(t, g, "c1")
	if failed.Phase != vmrestart.PhaseFailed || failed.Next != "start" || !strings.Contains(failed.Detail, "Unable to create a deployment") {
		t.Fatalf("without room: %+v", failed)
	}
	fake.locked(func() { fake.full, fake.jobs = false, nil })
	if p := s.progress(t, g, "c1", failed.Attempt); p.Phase != vmrestart.PhaseStranded {
		t.Errorf("after the job has expired: %+v", p)
	}
	if p := s.follow(t, g, "c1"); p.Phase != vmrestart.PhaseDone {
		t.Errorf("with room: %+v", p)
	}
	if _, err := s.Send(t.Context(), vmrestart.Call{Step: "stop", Host: "c1", Guest: g}); !errors.Is(err, vmrestart.ErrRefused) {
		t.Errorf("a late forced stop: %v", err)
	}
}

func TestCloudStackListThatShifts(t *testing.T) {
	fake, s := newCloudStack(t)
	first := fake.boot("a", "c1")
	for _, name := range []string{"b", "c", "d"} {
		fake.boot(name, "c1")
	}
	s.wire.once("listVirtualMachines.*page=2", func(_ *http.Request, forward func() []byte) []byte {
		fake.remove(first)
		return forward()
	})
	_, err := s.Guests(t.Context(), "c1")
	wantError(t, err, "changed between two pages")
}

func TestCloudStackCheck(t *testing.T) {
	fake, s := newCloudStack(t)
	want := func(kind, text string) {
		t.Helper()
		problems, err := s.Check(t.Context(), []string{"c1", "c2"})
		if err != nil || len(problems) != 1 || problems[0].Kind != kind || !problems[0].Blocking || !strings.Contains(problems[0].Text, text) {
			t.Errorf("got %+v, %v; want %s", problems, err, text)
		}
	}
	fake.locked(func() { fake.host("c2").hostHA, fake.host("c3").hostHA = true, true })
	want("competing-ha", "Host HA is enabled for c2")
	fake.locked(func() { fake.denied = "declareHostAsDegraded" })
	want("role", "cannot use declareHostAsDegraded")

	s.wire.once("listHosts", reply(530, "", `{"errorresponse": {"errortext": "no `+csSecretKey+`"}}`))
	_, err := s.Host(t.Context(), "c1")
	wantError(t, err, "listHosts: HTTP 530: no [redacted]")
}

func TestCloudStackConfig(t *testing.T) {
	server := httptest.NewTLSServer(newFakeCloudStack(t))
	defer server.Close()
	for want, change := range map[string]func(*cloudstack.Config){
		"":                    func(*cloudstack.Config) {},
		"unknown authority":   func(c *cloudstack.Config) { c.CA = nil },
		"no PEM certificate":  func(c *cloudstack.Config) { c.CA = []byte("text") },
		"check the keys":      func(c *cloudstack.Config) { c.SecretKey = "wrong" },
		"and a secret key":    func(c *cloudstack.Config) { c.SecretKey = "\n" },
		"ends in /client/api": func(c *cloudstack.Config) { c.URL = server.URL + "/client" },
		"want an http":        func(c *cloudstack.Config) { c.URL = "cloud.example.org" },
	} {
		cfg := cloudstack.Config{
			URL: server.URL + "/client/api", APIKey: csAPIKey, SecretKey: csSecretKey, Dial: new(net.Dialer).DialContext,
			CA: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		}
		change(&cfg)
		client, err := cloudstack.New(cfg)
		if err == nil {
			_, err = client.Check(t.Context(), nil)
		}
		if want == "" {
			ok(t, err)
		} else {
			wantError(t, err, want)
		}
	}
}
