package platforms

import (
	"cmp"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
	fake "github.com/haven-ha/haven/test/real/fakecloudstack"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/cloudstack"
)

// An independent client shows that the fake's signature check is CloudStack's.
func TestFakeCloudStackAgreesWithCS(t *testing.T) {
	t.Parallel()
	program, err := exec.LookPath("cloudstack")
	if err != nil {
		t.Skip("needs Debian's package cs")
	}
	server := httptest.NewServer(fake.New(1, t.Errorf, "c1", "c2"))
	defer server.Close()
	for _, tt := range []struct{ method, secret, want string }{
		{"get", fake.SecretKey, `"name": "c2"`},
		{"post", fake.SecretKey, `"name": "c2"`},
		{"post", "wrong", "unable to verify"},
	} {
		cs := exec.CommandContext(t.Context(), program, "listHosts", "type=Routing")
		cs.Env = []string{
			"LANG=C.UTF-8", "CLOUDSTACK_ENDPOINT=" + server.URL + "/client/api", "CLOUDSTACK_METHOD=" + tt.method,
			"CLOUDSTACK_KEY=" + fake.APIKey, "CLOUDSTACK_SECRET=" + tt.secret,
		}
		if out, err := cs.CombinedOutput(); !strings.Contains(string(out), tt.want) {
			t.Errorf("%+v: %v\n%s", tt, err, out)
		}
	}
}

func TestCloudStackListsEveryKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site, s := newCloudStack(t, 1)
		site.deploy("c1", everyKind()...)
		stopped := site.boot("stopped", "c1")
		site.crash(stopped)
		unknown := haven.VMID(fakeID(999))
		guests, departed, err := s.Platform.(*cloudstack.Client).FindGuests(t.Context(), "192.0.2.1", []haven.VMID{haven.VMID(stopped), unknown})
		if err != nil || len(departed) != 1 || !departed[0].Stopped {
			t.Errorf("departed: %+v, %v", departed, err)
		}
		var names []string
		for i, g := range guests {
			if names = append(names, g.Name); g.System != (i < 3) || (g.HA == nil) != (g.Name == "plain") || (g.Priority == "low") != (g.Name == "plain") {
				t.Errorf("listed as %+v", g)
			}
		}
		if want := []string{"r-2-VM", "s-1-VM", "b-3-VM", "plain", "ha"}; !slices.Equal(names, want) {
			t.Fatalf("got %q, want %q", names, want)
		}
		if p := s.progress(t, guests[0], "192.0.2.1", ""); p.Next != "" || p.Host != "192.0.2.1" {
			t.Errorf("while the agent seems connected: %+v", p)
		}
		if h := s.host(t, "192.0.2.1"); !h.Prepares || h.RecoversAll {
			t.Errorf("before any call, the host is %+v", h)
		}
	})
}

func TestCloudStackFailedJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site, s := newCloudStack(t, 1)
		site.boot("db", "c1")
		g := s.guests(t, "c1")["db"]
		site.Settings[fake.CPUThreshold] = "0"
		s.powerOff("c1")
		s.markDown(t, "c1")
		failed := s.follow(t, g, "c1")
		if failed.Phase != vmrestart.PhaseFailed || failed.Next != "start" || !strings.Contains(failed.Detail, "Unable to create a deployment") {
			t.Fatalf("without room: %+v", failed)
		}
		time.Sleep(25 * time.Hour)
		if p := s.progress(t, g, "c1", failed.Job); p.Phase != vmrestart.PhaseStranded {
			t.Errorf("after the job has expired: %+v", p)
		}
		site.Settings["cluster.threshold.enabled"] = "false"
		if p := s.follow(t, g, "c1"); p.Phase != vmrestart.PhaseDone {
			t.Errorf("with room: %+v", p)
		}
		if _, err := s.Send(t.Context(), vmrestart.Call{Step: "stop", Host: "c1", Guest: g}); !errors.Is(err, vmrestart.ErrRefused) {
			t.Errorf("a late forced stop: %v", err)
		}
	})
}

func TestCloudStackListThatShifts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site, s := newCloudStack(t, 1)
		site.PageSize = fakePage
		site.deploy("c1", numbered(4, false)...)
		s.wire.once("listVirtualMachines.*page=2", func(_ *http.Request, forward func() []byte) []byte {
			site.remove("vm0")
			return forward()
		})
		_, err := s.Guests(t.Context(), "c1")
		wantError(t, err, "changed between two pages")
	})
}

func TestCloudStackCheck(t *testing.T) {
	tight := func(c *csSite) { c.Host("c2").Slots, c.Host("c3").Slots = 5, 5 }
	set := func(name, value string) func(*csSite) {
		return func(c *csSite) {
			tight(c)
			c.Settings[name] = value
		}
	}
	for name, tt := range map[string]struct {
		prepare    func(*csSite)
		kind, text string
		blocking   bool
	}{
		"defaults":       {prepare: func(*csSite) {}},
		"Host HA":        {func(c *csSite) { c.Host("c2").HostHA, c.Host("c3").HostHA = true, true }, "competing-ha", "Host HA is enabled for c2", true},
		"role":           {func(c *csSite) { c.Denied = []string{"declareHostAsDegraded"} }, "role", "cannot use declareHostAsDegraded", true},
		"narrow role":    {func(c *csSite) { c.Denied = []string{"listConfigurations", "listInternalLoadBalancerVMs"} }, "role", "listInternalLoadBalancerVMs", false},
		"threshold":      {tight, "capacity", "90% of its memory allocated, and refuses starts above 85%", true},
		"CPU threshold":  {set(fake.MemoryThreshold, "0.95"), "capacity", "90% of its CPU", true},
		"thresholds off": {prepare: set("cluster.threshold.enabled", "false")},
		"force.ha":       {prepare: set("force.ha", "true")},
		"ha.tag":         {func(c *csSite) { c.Host("c2").Slots, c.Host("c3").HATag = 8, true }, "capacity", "ha.tag reserves", true},
		"full":           {func(c *csSite) { c.Host("c2").Slots, c.Host("c3").ResourceState = 8, "Disabled" }, "capacity", "too little memory", true},
	} {
		virtual(t, name, func(t *testing.T) {
			site, s := newCloudStack(t, 1)
			site.deploy("c1", numbered(9, false)...)
			tt.prepare(site)
			problems, err := s.Check(t.Context(), []string{"c1", "c2"})
			must.NoError(t, err)
			if p := cmp.Or(problems...); len(problems) > 1 || p.Kind != tt.kind || p.Blocking != tt.blocking || !strings.Contains(p.Text, tt.text) {
				t.Errorf("got %+v", problems)
			}
			if n := len(s.guests(t, "c1")); n != 9 {
				t.Errorf("%d VMs are listed", n)
			}
		})
	}
}

func TestCloudStackHidesItsKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := newCloudStack(t, 1)
		s.wire.once("listHosts", reply(530, "", `{"errorresponse": {"errortext": "no `+fake.SecretKey+`"}}`))
		_, err := s.Host(t.Context(), "c1")
		wantError(t, err, "listHosts: HTTP 530: no [redacted]")
	})
}

func TestCloudStackConfig(t *testing.T) {
	server := httptest.NewTLSServer(fake.New(1, t.Errorf, "c1", "c2"))
	defer server.Close()
	for want, change := range map[string]func(*cloudstack.Config){
		"":                    func(*cloudstack.Config) {},
		"unknown authority":   func(c *cloudstack.Config) { c.CA = nil },
		"no certificate":      func(c *cloudstack.Config) { c.CA = []byte("text") },
		"check the keys":      func(c *cloudstack.Config) { c.SecretKey = "wrong" },
		"and a secret key":    func(c *cloudstack.Config) { c.SecretKey = "\n" },
		"ends in /client/api": func(c *cloudstack.Config) { c.URL = server.URL + "/client" },
		"want an http":        func(c *cloudstack.Config) { c.URL = "cloud.example.org" },
	} {
		cfg := cloudstack.Config{
			URL: server.URL + "/client/api", APIKey: fake.APIKey, SecretKey: fake.SecretKey, Dial: new(net.Dialer).DialContext,
			CA: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		}
		change(&cfg)
		client, err := cloudstack.New(cfg)
		if err == nil {
			_, err = client.Check(t.Context(), nil)
		}
		if want == "" {
			must.NoError(t, err)
		} else {
			wantError(t, err, want)
		}
	}
}
