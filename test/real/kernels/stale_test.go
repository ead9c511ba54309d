//go:build kernels

package kernels

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// exportAgain gives each export a new directory with the same files. Every file handle contains the inode
// of its export, so all of them become stale, as after a change of fsid. The old directories stay, because an
// export that reused the inode of one would answer for its handles.
const exportAgain = `systemctl stop nfs-server
	for v in v3 v4; do
		mv /srv/$v /srv/$v.old
		install -d -o libvirt-qemu -g libvirt-qemu /srv/$v
		find /srv/$v.old -mindepth 1 -maxdepth 1 -exec mv -t /srv/$v {} +
	done
	systemctl start nfs-server`

// After the server has exported its storage again, the status says to mount it again. Following it brings
// back the stores, the VMs and their failover. No host is fenced.
func (c *cluster) testStaleHandles(t *testing.T) {
	c.prepare(t, withoutRelease)
	_, owner := c.roles(t)
	guests := c.startGuests(t, owner, "stale")
	awaitFailover := func() {
		for _, g := range guests {
			g.await(t, "able to fail over", func(vm client.VM) bool { return vm.Failover == client.FailoverReady && vm.StorageProblem == "" })
		}
	}
	awaitFailover()
	commands := c.powerCommands()

	c.server.run(t, "%s", exportAgain)
	advice := map[string]string{}
	status := await(t, c, "the advice to mount both exports again on both hosts", func(st client.Status) bool {
		clear(advice)
		for _, s := range st.Summaries {
			if point, found := strings.CutSuffix(s.Title, " has stale file handles on h1 and h2"); found {
				advice[point] = s.Command
			}
		}
		return len(advice) == len(c.mounts)
	}, "status")
	t.Log(owner.run(t, "haven status --verbose || true"))
	report := await(t, c, "doctor's findings", func(doctor.Report) bool { return true }, "doctor", owner.name)
	checked := owner.run(t, "haven store check v4 2>&1 || true")
	said, err := json.Marshal([]any{status, report, checked})
	must.NoError(t, err)
	for _, wrong := range []string{"allowed_hosts=", "store init", "repair the storage server"} {
		if strings.Contains(string(said), wrong) {
			t.Errorf("%q misleads in %s", wrong, said)
		}
	}
	command := advice["/mnt/v4"]
	if !strings.Contains(checked, command) || !slices.ContainsFunc(report.Findings, func(f doctor.Finding) bool { return strings.Contains(f.Advice, command) }) {
		t.Errorf("want %q from store check and doctor, got %s and %+v", command, checked, report.Findings)
	}

	for _, h := range c.hosts {
		for _, command := range advice {
			h.run(t, "%s", command)
		}
	}
	c.awaitHealthy(t)
	t.Log(owner.run(t, "haven status --verbose || true"))
	for _, g := range guests {
		t.Log(owner.run(t, "haven vm shutdown %s --force --wait && haven vm start %[1]s", g.name))
		g.awaitWrite(t, 2)
	}
	awaitFailover()
	if n := c.powerCommands() - commands; n != 0 {
		t.Errorf("the BMCs received %d power commands", n)
	}
}
