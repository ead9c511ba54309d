//go:build kernels

package kernels

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// versions names the exports, their mount points and their stores.
func versions() []string { return []string{"v4", "v3"} }

// cluster is the NFS server and the hosts that all subtests share.
type cluster struct {
	// witness has only a name and a number, and may be nil. It is not emulated, so it answers questions cheaply.
	witness *machine
	etc     string // the configuration and the keys, seen from outside
	server  *machine
	hosts   []*machine
	mounts  []string // the directories in /mnt that get a VM
	stores  bool     // they are initialised
	// lockManager is true once libvirt locks disks through virtlockd.
	lockManager bool
	// token is a file in etc. If it is set, the operator logs in with it instead of a certificate.
	token string
}

// initStores follows what "haven store init" tells an operator on an export with root_squash.
func (c *cluster) initStores(t *testing.T) {
	if c.stores {
		return
	}
	for _, v := range versions() {
		init := "haven store init --timeout 2m " + v
		out, _, err := c.hosts[0].exec(t.Context(), init)
		advice := regexp.MustCompile(`install -d .*/srv/` + v + `/\.haven'?`).FindString(out)
		if err == nil || advice == "" || !strings.Contains(out, "root_squash") {
			t.Fatalf("%s: want a failure that names root_squash and a command, got %v: %s", init, err, out)
		}
		c.server.run(t, "%s", advice)
		t.Log(c.hosts[0].run(t, "%s", init))
	}
	c.stores = true
}

// prepare brings all hosts up with the given configuration, and waits until the cluster is healthy.
func (c *cluster) prepare(t *testing.T, config string) {
	t.Cleanup(func() { c.showLogs(t) })
	c.initStores(t)
	for _, h := range c.hosts {
		h.ensureOn(t)
	}
	c.configure(t, config)
	c.awaitHealthy(t)
}

// configure restarts the agents that are on and have another configuration file.
func (c *cluster) configure(t *testing.T, config string) {
	for _, h := range c.hosts {
		if h.isOn() && h.config != config {
			h.run(t, `install -m 600 /lab/etc/%s /etc/haven/haven.yaml
				systemctl -q enable --now haven-helper; systemctl -q enable havend; systemctl restart havend; sync`, config)
			h.config = config
		}
	}
}

func (c *cluster) awaitHealthy(t *testing.T) {
	t.Helper()
	await(t, c, "healthy hosts", func(hosts []client.Host) bool {
		return len(hosts) == len(c.hosts) && !slices.ContainsFunc(hosts, func(h client.Host) bool {
			return h.Verdict != haven.VerdictHealthy || !h.Connected || h.Power.State != "on" || h.Storage.State != "alive"
		})
	}, "hosts")
	await(t, c, "a vote for each host, and the store's vote for two hosts", func(r client.Raft) bool {
		voters := 0
		for _, s := range r.Servers {
			if s.Voter {
				voters++
			}
		}
		storeVotes := r.Store != nil && r.Store.Store != "" && r.Store.Error == ""
		return voters == len(c.hosts) && (voters != 2 || storeVotes)
	}, "raft", "peers")
	await(t, c, "no holds and no incidents", func(s client.Status) bool { return !s.Stale && len(s.Holds) == 0 && s.Incidents == 0 }, "status")
}

// roles returns the master and another host.
func (c *cluster) roles(t *testing.T) (master, other *machine) {
	t.Helper()
	status := await(t, c, "a master", func(s client.Status) bool { return !s.Stale && s.Master != "" }, "status")
	master = c.host(status.Master)
	return master, c.others(master)[0]
}

func (c *cluster) host(id haven.HostID) *machine {
	return c.hosts[slices.IndexFunc(c.hosts, func(h *machine) bool { return h.name == string(id) })]
}

func (c *cluster) others(than *machine) []*machine {
	return slices.DeleteFunc(slices.Clone(c.hosts), func(h *machine) bool { return h == than })
}

// ask runs the operator's tool against a host that is on, and decodes what it prints.
// The tool runs outside the machines, where it starts much faster.
func (c *cluster) ask(ctx context.Context, answer any, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	var errs []error
	for _, h := range c.whomToAsk() {
		cmd := exec.CommandContext(ctx, os.Getenv(programsVariable)+"/haven", append(args, "-o", "json")...)
		var stderr bytes.Buffer
		cmd.Dir, cmd.Stderr = c.etc, &stderr
		cmd.Env = []string{"HAVEN_CONFIG=haven.yaml", "HAVEN_CA=ca.pem", "HAVEN_CERT=tester.pem", "HAVEN_KEY=tester.key", "HAVEN_SERVER=" + h.name}
		if c.token != "" {
			cmd.Env = []string{"HAVEN_CONFIG=haven.yaml", "HAVEN_CA=ca.pem", "HAVEN_TOKEN=" + c.token, "HAVEN_SERVER=" + h.name + "@" + h.address()}
		}
		// The exit code is ignored if there is an answer: doctor fails when it has findings.
		out, runErr := cmd.Output()
		err := json.Unmarshal(out, answer)
		if err == nil {
			return nil
		}
		errs = append(errs, runErr, fmt.Errorf("%s: %w: %s", h.name, err, &stderr))
	}
	return errors.Join(errs...)
}

// whomToAsk puts the witness first, because each TLS handshake takes much of an emulated host's CPU.
func (c *cluster) whomToAsk() []*machine {
	on := slices.DeleteFunc(slices.Clone(c.hosts), func(h *machine) bool { return !h.isOn() })
	if c.witness == nil {
		return on
	}
	return slices.Insert(on, 0, c.witness)
}

// await repeats a command of the operator's tool until its answer is as wanted.
func await[T any](t *testing.T, c *cluster, what string, wanted func(T) bool, args ...string) T {
	t.Helper()
	var last T
	must.Retry(t, patience, retryEvery, what, func() error {
		var answer T
		if err := c.ask(t.Context(), &answer, args...); err != nil {
			return err
		}
		if last = answer; !wanted(answer) {
			return fmt.Errorf("last answer: %+v", answer)
		}
		return nil
	})
	return last
}

// provedIncident waits until one boot of a host is proved dead.
func (c *cluster) provedIncident(t *testing.T, h *machine, boot string) client.Incident {
	t.Helper()
	proved := func(in client.Incident) bool { return string(in.Boot) == boot && in.Proof != nil }
	all := await(t, c, "the proof that "+h.name+" is dead", func(all []client.Incident) bool { return slices.ContainsFunc(all, proved) }, "incidents")
	return all[slices.IndexFunc(all, proved)]
}

func (c *cluster) showLogs(t *testing.T) {
	for _, h := range c.hosts {
		if t.Failed() && h.isOn() {
			out, _, _ := h.exec(context.Background(), "journalctl -u havend -o cat -n 60")
			t.Logf("log of %s:\n%s", h.name, out)
		}
	}
}
