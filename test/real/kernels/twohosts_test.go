//go:build kernels

package kernels

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
)

// TestTwoHosts kills the master of two hosts. The other is elected with the vote of a store on NFS 4.2,
// while the server still holds the dead host's open files. The hosts have AppArmor, whose helper
// cannot read the image on this export with root_squash.
func TestTwoHosts(t *testing.T) {
	c := newConfinedPair(t)
	c.mounts = []string{"v4"}
	c.prepare(t, withBuiltIn)
	master, _ := c.roles(t)
	t.Logf("the store votes, and %s is the master", master.name)
	f := c.failoverOf(t, master, c.startGuests(t, master, "pair"), "pair")
	f.awaitPlan(t, client.LockEndRelease)
	f.justBefore = func() {
		if now, _ := c.roles(t); now != master {
			t.Fatalf("the master changed to %s without a failure", now.name)
		}
	}
	f.powerOff(t)
	f.awaitLockEnd(t, "v4")
	f.awaitRestart(t, "v4")
	t.Logf("the VM ran again within %s", time.Since(f.off).Round(time.Second))
	f.checkSurvivors(t)
}
