package sim_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// answers are one agent's documents at one moment, by path.
type answers struct {
	at   time.Time
	docs map[string]json.RawMessage
}

// capture reads from an agent what status and explain need.
func capture(c *sim.Cluster, at, about *sim.Host) answers {
	a := answers{docs: map[string]json.RawMessage{}}
	get := func(path string) {
		var doc json.RawMessage
		if err := c.Ask(at, path, &doc); err != nil {
			c.Broken("%s: %v", path, err)
		}
		a.docs[path] = doc
	}
	for _, path := range []string{"status", "hosts", "incidents", fmt.Sprintf("hosts/%s/decisions", about.ID), fmt.Sprint("vms/vm", about.N())} {
		get("/v1/" + path)
	}
	var all []client.Incident
	_ = json.Unmarshal(a.docs["/v1/incidents"], &all) // A failed request is reported above.
	for _, in := range all {
		if in.Summary.Next == "" || in.Chart != nil {
			c.Broken("the list has %+v", in)
		}
		if err := c.Ask(at, "/v1/incidents/"+string(in.ID), &in); err != nil || in.Chart == nil || len(in.Chart.Lanes) < 3+len(in.VMs) {
			c.Broken("incident %s has the chart %+v: %v", in.ID, in.Chart, err)
		}
	}
	a.at = time.Now()
	return a
}

// haven runs the real command against the captured documents.
func (a answers) haven(t *testing.T, args ...string) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "haven") // The test's own name is too long for a socket's path.
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	}()
	socket := filepath.Join(dir, "s")
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: l, Config: &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if doc, ok := a.docs[r.URL.Path]; ok {
			_, _ = w.Write(doc)
		} else {
			http.NotFound(w, r)
		}
	})}}
	server.Start()
	defer server.Close()
	var out bytes.Buffer
	if code := cli.Run(t.Context(), cli.Env{
		Args: append(args, "--socket", socket, "--config", filepath.Join(dir, "none")), Stdout: &out, Stderr: &out,
		Getenv: func(string) string { return "" }, Width: 80, Now: func() time.Time { return a.at },
	}); code != 0 {
		t.Errorf("haven %s exits with %d", args, code)
	}
	t.Logf("$ haven %s\n%s", strings.Join(args, " "), &out)
	return strings.Join(strings.Fields(out.String()), " ")
}

// TestStatusTellsWhatHappened: for each kind of incident, 'haven status' alone has the cause, the
// VMs and the next step, and suggests a confirmation only for a host that is silent.
func TestStatusTellsWhatHappened(t *testing.T) {
	for name, tt := range map[string]struct {
		config func(string) string
		fail   func(c *sim.Cluster, h *sim.Host)
		// want and vm are patterns for the status and for 'haven explain VM'.
		want, vm string
		confirm  bool
	}{
		"power cut": {
			fail: func(_ *sim.Cluster, h *sim.Host) { h.PowerOff(false) },
			want: `HOST lost power .* its BMC confirmed that it was off\. VMs 1 VM \(VM\) restarted on kvm-\d within \d+ s\. Next step .* haven fence on HOST `,
			vm:   `VM is running on kvm-\d Happened HOST lost power .* VM was restarted on kvm-\d after`,
		},
		"host is back": {
			fail: func(c *sim.Cluster, h *sim.Host) {
				h.PowerOff(false)
				c.After(10*time.Second, h.PowerOn)
			},
			want: `RESOLVED: HOST lost power .* 1 VM \(VM\) restarted on .* Nothing: HOST has rejoined`, vm: `Next step Nothing`,
		},
		"host is back, and its agent restarts": {
			fail: func(c *sim.Cluster, h *sim.Host) {
				h.PowerOff(false)
				c.Sleep(30 * time.Second)
				h.PowerOn()
				c.Sleep(30 * time.Second)
				h.KillAgent()
				c.Sleep(20 * time.Second)
				h.StartAgent()
			},
			want: `RESOLVED: HOST lost power .* 1 VM \(VM\) restarted on `, vm: `Next step Nothing`,
		},
		"agent, and much later the power": {
			fail: func(c *sim.Cluster, h *sim.Host) {
				h.KillAgent()
				c.Sleep(10 * time.Minute)
				h.PowerOff(false)
			},
			want: `HOST lost power or was switched off (\d+ s|1 min[^;]*) ago; .* restarted on kvm-\d within \d s\.`, vm: `VM was restarted on kvm-\d after \d s\.`,
		},
		"kernel hang": {
			fail: func(_ *sim.Cluster, h *sim.Host) { h.Freeze(true) },
			want: `HOST stopped responding .* Haven fenced it .* 1 VM \(VM\) restarted on kvm-\d`, vm: `VM was restarted`,
		},
		"host and BMC": {
			fail: func(_ *sim.Cluster, h *sim.Host) { h.PowerOff(true) }, confirm: true,
			want: `ACTION REQUIRED: HOST has failed .* its BMC does not answer either\. VMs 1 VM \(VM\) is presumed down.* Check that HOST is really off.* haven fence confirm HOST `,
			vm:   `VM is presumed down.* Check that HOST is really off`,
		},
		"isolation": {
			fail: func(c *sim.Cluster, h *sim.Host) { c.Isolate(h, true) },
			want: `HOST is cut off from the network .* still up .* 1 VM \(VM\) is left running there\. Next step Leave HOST on, and repair its management network`,
			vm:   `VM is left running there`,
		},
		"isolation with a response": {
			config: configured(powerOff),
			fail:   func(c *sim.Cluster, h *sim.Host) { c.Isolate(h, true) },
			want:   `HOST is cut off from the network .* VMs 1 VM \(VM\) restarted on kvm-`, vm: `VM was restarted on`,
		},
		"agent": {
			fail: func(_ *sim.Cluster, h *sim.Host) { h.KillAgent() },
			want: `The agent on HOST is down .* the host itself is up\. VMs 1 VM \(VM\) is left running there\. .* systemctl start havend`,
			vm:   `systemctl start havend`,
		},
		"storage outage": {
			fail: func(c *sim.Cluster, _ *sim.Host) { c.AllStores(sim.StoreHangs) },
			want: `^Failover is paused.* ACTION REQUIRED: Shared storage is down .* Leave the hosts on, and repair the storage .* haven doctor Cluster `,
			vm:   `repair the storage`,
		},
		"no capacity": {
			fail: func(c *sim.Cluster, h *sim.Host) {
				for _, o := range c.Hosts() {
					o.Machine.Memory(1024)
				}
				c.Sleep(10 * time.Second)
				h.PowerOff(false)
			},
			want: `ACTION REQUIRED: HOST lost power .* 1 VM \(VM\) is down: .* Make room on another host .* haven fence on HOST `,
			vm:   `VM is down .* Make room`,
		},
		"host that is cut off itself": {
			fail: func(c *sim.Cluster, _ *sim.Host) { c.Isolate(c.Master(), true) },
			want: `ACTION REQUIRED: kvm-\d is cut off from kvm-\d and kvm-\d .* heartbeats show .* repair the management network .* run 'haven status' on kvm-`,
			vm:   `without a master`,
		},
		"quorum": {
			fail: func(c *sim.Cluster, h *sim.Host) {
				m := c.Master()
				for _, o := range c.Hosts() {
					if o != m {
						o.PowerOff(false)
					}
				}
			},
			want: `^[^.]*no quorum.* ACTION REQUIRED: Quorum is lost Happened kvm-\d cannot reach kvm-\d and kvm-\d, .* 2 VMs \(vm\d and vm\d\) .* may be down\. Next step .* reports that it is off.* haven fence on kvm-\d`,
			vm:   `without a master`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var seen answers
			var host, vm string
			run(t, sim.Scenario{Seed: 1, VMs: 3, Config: tt.config, Unsettled: true, Script: func(c *sim.Cluster) {
				c.Sleep(2 * time.Minute)
				m, h := c.Master(), c.Follower()
				host, vm = string(h.ID), fmt.Sprint("vm", h.N())
				tt.fail(c, h)
				c.Sleep(time.Minute)
				seen = capture(c, m, h)
			}})
			named := strings.NewReplacer("HOST", host, "(VM", "("+vm, "VM is", vm+" is", "VM was", vm+" was")
			for _, ask := range []struct {
				args []string
				want string
			}{{[]string{"status"}, tt.want}, {[]string{"explain", vm}, tt.vm}, {[]string{"explain", host}, "Next step"}} {
				out := seen.haven(t, ask.args...)
				if want := named.Replace(ask.want); !regexp.MustCompile(want).MatchString(out) {
					t.Errorf("haven %s does not match %s", ask.args, want)
				}
				if strings.Contains(out, "fence confirm kvm-") != tt.confirm {
					t.Errorf("haven %s: suggests a confirmation: %t", ask.args, !tt.confirm)
				}
			}
		})
	}
}

// TestStatusOfALoneHost checks that one of two hosts says why it is not the master.
func TestStatusOfALoneHost(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		fail func(c *sim.Cluster, master, other *sim.Host)
		want string
	}{
		"cut cable": {
			func(c *sim.Cluster, master, other *sim.Host) {
				c.CutOneWay(master, other, true)
				c.CutOneWay(other, master, true)
			},
			`Happened kvm-\d is unreachable from here, but it is the master .* Next step Repair the network between the two hosts\. Do not recover`,
		},
		"store fails, and the master hangs": {
			func(c *sim.Cluster, master, _ *sim.Host) {
				c.AllStores(sim.StoreHangs)
				master.Freeze(true)
			},
			`Happened kvm-\d is unreachable, and store store1 cannot vote .* Next step Repair the store \('haven store check store1'`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var seen answers
			run(t, sim.Scenario{Seed: 1, Hosts: 2, VMs: 2, Unsettled: true, Script: func(c *sim.Cluster) {
				c.Sleep(2 * time.Minute)
				master, other := c.Master(), c.Follower()
				tt.fail(c, master, other)
				c.Sleep(time.Minute)
				seen = capture(c, other, master)
			}})
			if out := seen.haven(t, "status"); !regexp.MustCompile(tt.want).MatchString(out) {
				t.Errorf("haven status does not match %s:\n%s", tt.want, out)
			}
		})
	}
}
