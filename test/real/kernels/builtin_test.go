//go:build kernels

package kernels

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// TestBuiltIn runs failovers without a lock_release step. Each host mounts the export twice,
// with NFS 4.2 and 4.1, and so is two clients. HAVEN_LAB_RUNS repeats the timed failover.
func TestBuiltIn(t *testing.T) {
	runs, err := strconv.Atoi(cmp.Or(os.Getenv("HAVEN_LAB_RUNS"), "1"))
	must.NoError(t, err)
	c := newClusterOf(t, 3) // A host dies while the server is down, so the store cannot be the third vote.
	c.initStores(t)
	c.mounts = []string{"v4", "v41"}
	c.server.run(t, "ln -s v4 /srv/v41")
	for _, server := range nfsServers() {
		t.Run(server.name, func(t *testing.T) {
			c.moveAgentsTo(t, server)
			var times []time.Duration
			for range runs {
				t.Run("Failover", func(t *testing.T) { times = append(times, c.testBuiltInFailover(t).Round(10*time.Millisecond)) })
			}
			if slices.Sort(times); len(times) > 0 {
				t.Logf("from the proof to the end of the NFS 4.2 lock: median %s of %s", times[len(times)/2], times)
			}
			t.Run("ServerRestart", func(t *testing.T) { c.testRestartDuringFailover(t, server) })
		})
	}
}

// moveAgentsTo stops the agents, and mounts the export from another server.
func (c *cluster) moveAgentsTo(t *testing.T, server nfsServer) {
	for _, h := range c.hosts {
		h.ensureOn(t)
	}
	for _, h := range c.hosts {
		h.run(t, "systemctl stop havend haven-helper")
		h.config = ""
	}
	c.serveWith(t, server)
	for _, h := range c.hosts {
		h.run(t, `mkdir -p /mnt/v41; printf 'nfs:/srv/v4 /mnt/%%s nfs vers=%%s,retry=15 0 0\n' v4 4.2 v41 4.1 >/etc/fstab; mount -a; sync`)
	}
	c.hosts[0].run(t, asQEMU+"touch /mnt/v4/%s", server.name) // waits for the end of the grace period
}

// fileName returns a name that no other subtest has.
func fileName(t *testing.T) string { return strings.NewReplacer("/", "-", "#", "").Replace(t.Name()) }

const builtInStep = "lock release 10.79.0.5:2049 "

// The locks end right after the proof, and each VM starts at the first attempt.
func (c *cluster) testBuiltInFailover(t *testing.T) time.Duration {
	f := c.newFailover(t, withBuiltIn, fileName(t))
	f.awaitPlan(t, client.LockEndRelease)
	epoch := func(mount string) haven.Epoch {
		return f.guests[mount].await(t, "owned", func(vm client.VM) bool { return vm.Phase == "owned" }).Epoch
	}
	before := map[string]haven.Epoch{}
	for _, v := range c.mounts {
		before[v] = epoch(v)
	}
	f.pollEvery = 20 * time.Millisecond
	f.powerOff(t)
	took := f.awaitLockEnd(t, "v4")
	f.awaitLockEnd(t, "v41")
	for _, version := range []string{"4.2", "4.1"} {
		f.timeline(t, fmt.Sprintf(`dropped the locks of client "Linux NFSv%s %s"`, version, f.victim.name))
	}
	for _, v := range c.mounts {
		f.awaitRestart(t, v)
		if orders := epoch(v) - before[v]; orders != 1 { // One that finds the image locked is not in QEMU's log.
			t.Errorf("%s: want one order, got %d", v, orders)
		}
		var log strings.Builder
		for _, h := range c.others(f.victim) {
			log.WriteString(h.run(t, "grep -sE 'starting up|Failed' /var/log/libvirt/qemu/%s.log || true", f.guests[v].name))
		}
		if strings.Count(log.String(), "starting up") != 1 {
			t.Errorf("%s: want one start, got:\n%s", v, &log)
		}
	}
	f.checkSurvivors(t)
	return took
}

// The server is down when the host is proved dead, and comes back without the host's locks.
// The VMs start after its grace period, and the survivors reclaim theirs.
func (c *cluster) testRestartDuringFailover(t *testing.T, server nfsServer) {
	f := c.newFailover(t, withBuiltIn, fileName(t))
	f.awaitPlan(t, client.LockEndRelease)
	f.justBefore = func() { c.server.run(t, "%s", server.stop) }
	f.powerOff(t)
	f.timeline(t, builtInStep+"failed")
	c.startServer(t, server)
	for _, h := range c.others(f.victim) {
		h.run(t, "stat --file-system /mnt/v41 >/dev/null 2>&1 &") // An idle client would miss the short grace period.
	}
	for _, v := range c.mounts {
		f.awaitRestart(t, v)
	}
	f.checkSurvivors(t)
	for _, h := range c.others(f.victim) {
		if !h.isOn() {
			t.Errorf("%s was switched off", h.name)
		}
	}
}
