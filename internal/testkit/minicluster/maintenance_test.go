package minicluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// running starts VMs on a machine and waits until they are protected.
func running(t *testing.T, c *minicluster.Cluster, on *minicluster.Host, n int) {
	t.Helper()
	until(t, c, "/v1/status", "a master", func(s client.Status) bool { return s.Master != "" && !s.Stale && s.HostsUp == len(c.Hosts()) })
	until(t, c, "/v1/hosts", "all hosts to take part, and boards that were read", func(all []client.Host) bool {
		return len(all) == len(c.Hosts()) && !slices.ContainsFunc(all, func(h client.Host) bool { return !h.Connected || h.Power.State != "on" || h.PowerGUID == "" })
	})
	for i := 1; i <= n; i++ {
		if _, err := on.Machine.UserStart(world.XML(vmID(i), fmt.Sprintf("vm%d", i), 512)); err != nil {
			t.Fatal(err)
		}
	}
	until(t, c, "/v1/vms", "protected VMs", func(vms []client.VM) bool {
		return len(vms) == n && !slices.ContainsFunc(vms, func(v client.VM) bool { return !v.Protected })
	})
}

// act is an operator who asks any host.
func act(t *testing.T, c *minicluster.Cluster, path string, q client.Act) {
	t.Helper()
	api, err := c.Client()
	if err != nil {
		t.Fatal(err)
	}
	q.By = "op"
	if err := api.Post(t.Context(), c.Hosts()[0].ID, path, q, nil); err != nil {
		t.Fatal(err)
	}
}

// onceEach checks that every VM runs at one place, and was never started again.
func onceEach(t *testing.T, c *minicluster.Cluster, n int) {
	t.Helper()
	for i := 1; i <= n; i++ {
		if at := c.World.RunsOn(vmID(i)); len(at) != 1 || c.World.Starts(vmID(i)) != 1 {
			t.Errorf("vm%d runs on %v, and was started %d times", i, at, c.World.Starts(vmID(i)))
		}
	}
	if v := c.World.Violations(); len(v) > 0 {
		t.Error(v)
	}
}

func maintained(hosts []client.Host, id haven.HostID) *client.Maintenance {
	for _, h := range hosts {
		if h.Host == id {
			return h.Maintenance
		}
	}
	return nil
}

// TestMaintenance: a host is emptied by live migration through the agents' own port,
// shut down and booted. No VM ends, nothing is an incident, and they all come back.
func TestMaintenance(t *testing.T) {
	const vms = 5
	c := startWith(t, 3, func(o *minicluster.Options) {
		o.Config = func(yaml string) string {
			return strings.Replace(yaml, "\nhosts:", "\nmigration: {failback: true}\nhosts:", 1)
		}
	})
	host := c.Hosts()[2]
	running(t, c, host, vms)
	act(t, c, "/v1/hosts/"+string(host.ID)+"/maintenance", client.Act{VMs: "migrate", Reason: "new fans"})
	until(t, c, "/v1/hosts", "an empty host", func(hosts []client.Host) bool {
		m := maintained(hosts, host.ID)
		return m != nil && m.Empty
	})
	onceEach(t, c, vms)
	if err := host.ShutDown(t.Context()); err != nil {
		t.Error(err)
	}
	if err := host.PowerOn(); err != nil {
		t.Fatal(err)
	}
	until(t, c, "/v1/hosts", "the host again", func(hosts []client.Host) bool {
		return !slices.ContainsFunc(hosts, func(h client.Host) bool { return !h.Connected || h.Verdict != haven.VerdictHealthy })
	})
	act(t, c, "/v1/hosts/"+string(host.ID)+"/maintenance/end", client.Act{})
	until(t, c, "/v1/vms", "all VMs back", func(all []client.VM) bool {
		return !slices.ContainsFunc(all, func(v client.VM) bool { return v.Owner != host.ID })
	})
	onceEach(t, c, vms)
	// That something answers too late on a busy machine is true, and another matter.
	until(t, c, "/v1/incidents", "no incident in which anything was done", func(all []client.Incident) bool {
		return !slices.ContainsFunc(all, func(in client.Incident) bool { return in.Proof != nil || len(in.Attempts)+len(in.VMs) > 0 })
	})
}

// TestShutdownPolicy: a host that shuts down waits until its VMs are elsewhere.
func TestShutdownPolicy(t *testing.T) {
	c := startWith(t, 3, func(o *minicluster.Options) {
		o.Config = func(yaml string) string {
			return strings.Replace(yaml, "\nhosts:", "\nresponse: {shutdown: {action: migrate}}\nhosts:", 1)
		}
	})
	host := c.Hosts()[2]
	running(t, c, host, 3)
	if err := host.ShutDown(t.Context()); err != nil {
		t.Error(err)
	}
	onceEach(t, c, 3)
	until(t, c, "/v1/vms", "all VMs elsewhere", func(all []client.VM) bool {
		return !slices.ContainsFunc(all, func(v client.VM) bool { return v.Owner == host.ID || v.State != haven.VMRunning })
	})
}
