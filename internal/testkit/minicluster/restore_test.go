package minicluster_test

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// runsOnce checks that a VM runs at one place, and never ran at two.
func runsOnce(t *testing.T, c *minicluster.Cluster, vms ...int) {
	t.Helper()
	for _, i := range vms {
		if at := c.World.RunsOn(vmID(i)); len(at) != 1 {
			t.Errorf("vm%d runs on %v", i, at)
		}
	}
	if v := c.World.Violations(); len(v) > 0 {
		t.Error(v)
	}
}

func vmNow(all []client.VM, i int) client.VM {
	at := slices.IndexFunc(all, func(v client.VM) bool { return v.VM == vmID(i) })
	if at < 0 {
		return client.VM{}
	}
	return all[at]
}

// TestRestoreAndRecover (P1): a backup is restored after a VM moved, and the VM is followed,
// not started again. Then its host dies, and it is started elsewhere once. Then most voters
// are lost for good, and the cluster goes on from the one that is left.
func TestRestoreAndRecover(t *testing.T) {
	c := start(t, 3)
	one, two, three := c.Hosts()[0], c.Hosts()[1], c.Hosts()[2]
	running(t, c, one, 2)
	api, err := c.Client()
	if err != nil {
		t.Fatal(err)
	}
	var saved client.Backup
	if err := api.Get(t.Context(), one.ID, client.PathBackup, &saved); err != nil {
		t.Fatal(err)
	}
	act(t, c, "/v1/vms/"+string(vmID(1))+"/migrate", client.Act{To: two.ID})
	at := func(host haven.HostID, vms ...int) func([]client.VM) bool {
		return func(all []client.VM) bool {
			return !slices.ContainsFunc(vms, func(i int) bool {
				v := vmNow(all, i)
				return v.Owner != host || v.State != haven.VMRunning || !v.Protected
			})
		}
	}
	until(t, c, "/v1/vms", "the VM on its new host", at(two.ID, 1))

	act(t, c, client.PathRestore, client.Act{File: saved.File, Reason: "a test", Force: true})
	until(t, c, client.PathRaft, "the next generation", func(r client.Raft) bool { return r.Generation == 2 })
	until(t, c, "/v1/vms", "the VM where it is", at(two.ID, 1))
	until(t, c, "/v1/status", "all hosts have spoken", func(s client.Status) bool {
		return !s.Stale && !slices.ContainsFunc(s.Held, func(h client.Held) bool { return h.Hold.Reason == haven.HoldGeneration })
	})
	onceEach(t, c, 2)
	recorded(t, c, client.PathRestore)

	two.PowerOff()
	until(t, c, "/v1/vms", "the VM of the dead host elsewhere", func(all []client.VM) bool {
		v := vmNow(all, 1)
		return v.Owner != two.ID && v.State == haven.VMRunning
	})
	runsOnce(t, c, 1, 2)

	three.PowerOff()
	var out strings.Builder
	if err := one.RecoverQuorum(t.Context(), "ann", strings.NewReader("demo\n"), &out); err == nil {
		t.Error("the log of an agent that runs was taken")
	}
	one.KillAgent()
	if err := one.RecoverQuorum(t.Context(), "ann", strings.NewReader("no\n"), &out); err == nil || !strings.Contains(err.Error(), "not confirmed") {
		t.Errorf("without the cluster's name: %v", err)
	}
	if err := one.RecoverQuorum(t.Context(), "ann", strings.NewReader("demo\n"), &out); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "as generation 3") {
		t.Error(out.String())
	}
	if err := one.StartAgent(); err != nil {
		t.Fatal(err)
	}
	until(t, c, "/v1/status", "a master that waits for the others", func(s client.Status) bool {
		return s.Master == one.ID && !s.Stale && slices.ContainsFunc(s.Held, func(h client.Held) bool { return h.Hold.Reason == haven.HoldGeneration })
	})
	for _, h := range []*minicluster.Host{two, three} {
		act(t, c, "/v1/hosts/"+string(h.ID)+"/confirm-dead", client.Act{Reason: "it burnt", Force: true})
	}
	until(t, c, "/v1/vms", "all VMs on the host that is left", at(one.ID, 1, 2))
	runsOnce(t, c, 1, 2)

	// One of the lost hosts is found after all. Its old log is removed, as the recovery says.
	if err := os.RemoveAll(filepath.Join(c.DataDir(two.ID), "raft")); err != nil {
		t.Fatal(err)
	}
	if err := two.PowerOn(); err != nil {
		t.Fatal(err)
	}
	until(t, c, "/v1/hosts", "the host that came back", func(all []client.Host) bool {
		return slices.ContainsFunc(all, func(h client.Host) bool { return h.Host == two.ID && h.Connected && h.Proof == nil })
	})
	runsOnce(t, c, 1, 2)
}

// recorded waits until the audit log says that an act was carried out.
func recorded(t *testing.T, c *minicluster.Cluster, path string) {
	t.Helper()
	until(t, c, client.PathAudit, "the record of "+path, func(all []client.Audit) bool {
		return slices.ContainsFunc(all, func(x client.Audit) bool { return x.What == "POST "+path && x.Outcome == "done" })
	})
}

// plugsIn is an operator who mends the network before he answers.
type plugsIn struct {
	*minicluster.Host
	io.Reader
}

func (p plugsIn) Read(b []byte) (int, error) {
	p.CutNetwork(false)
	return p.Reader.Read(b)
}

// TestGivenUpMajority (P1): an operator recovers one cut-off host though the others live on.
// Their master hears of it only from the heartbeats on the store, and stands still.
func TestGivenUpMajority(t *testing.T) {
	c := start(t, 3)
	api, err := c.Client()
	if err != nil {
		t.Fatal(err)
	}
	was := until(t, c, "/v1/status", "a master", func(s client.Status) bool { return s.Master != "" && !s.Stale })
	others := slices.DeleteFunc(slices.Clone(c.Hosts()), func(h *minicluster.Host) bool { return h.ID == was.Master })
	alone, left := others[0], []haven.HostID{was.Master, others[1].ID}
	act(t, c, client.PathTransfer, client.Act{To: left[1]}) // whose record outlives the lead
	recorded(t, c, client.PathTransfer)
	act(t, c, "/v1/disarm", client.Act{Reason: "the host that is cut off is to live"})
	alone.CutNetwork(true)
	alone.KillAgent()
	if err := alone.RecoverQuorum(t.Context(), "ann", plugsIn{alone, strings.NewReader("demo\n")}, new(strings.Builder)); err == nil || !strings.Contains(err.Error(), "has a quorum") {
		t.Errorf("the quorum came back while the operator read: %v", err)
	}
	alone.CutNetwork(true)
	if err := alone.RecoverQuorum(t.Context(), "ann", strings.NewReader("demo\n"), new(strings.Builder)); err != nil {
		t.Fatal(err)
	}
	if err := alone.StartAgent(); err != nil {
		t.Fatal(err)
	}
	until(t, c, "/v1/status", "nobody to lead the ledger that was given up", func(client.Status) bool {
		for _, id := range left {
			var s client.Status
			if err := api.Get(t.Context(), id, "/v1/status", &s); err != nil || !s.Stale {
				return false
			}
		}
		return true
	})
}
