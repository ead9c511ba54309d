package sim_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// migrateAndUnplugSource migrates the VM by hand. Its source then loses its plug before libvirt has finished there,
// so nothing confirms that it lacks the VM, and the target does not become the owner.
func (s diskSite) migrateAndUnplugSource(to *sim.Host) {
	s.After(4*time.Second, func() { s.home.PowerOff(true) })
	_ = s.World.Migrate(s.vm, s.home.Machine, to.Machine, 3900*time.Millisecond, time.Second) // The source fails at its end.
	if at := s.World.RunsOn(s.vm); len(at) != 1 || at[0] != to.ID {
		s.Broken("the VM runs on %v, want %s", at, to.ID)
	}
}

func (s diskSite) thirdHost() *sim.Host {
	for _, h := range s.Hosts() {
		if h != s.home && h != s.Master() {
			return h
		}
	}
	return nil
}

// retryAfterHold expects a hold, and plays the operator who knows that the VM does not run outside the cluster.
func (s diskSite) retryAfterHold(want string) {
	s.expect(want)
	if err := s.retry(client.Act{}); err != nil {
		s.Broken("retry: %v", err)
	}
}

// TestDisksChangeOnTargetOfMigration guards P10. A VM switches images and ends on the target of a migration, before
// that host could become its owner. It restarts from the new image, also under a master that saw none of this.
func TestDisksChangeOnTargetOfMigration(t *testing.T) {
	for _, change := range []world.DiskChange{world.Snapshot, world.CommitAndKeep, world.Copy} {
		for _, newMaster := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, new master %t", change, newMaster), func(t *testing.T) {
				transcript := runOnOverlay(t, sim.Scenario{}, func(s diskSite) {
					master, target := s.Master(), s.thirdHost()
					s.migrateAndUnplugSource(target)
					s.Sleep(20 * time.Second)
					s.change(change)
					s.Sleep(5 * time.Second)
					target.Machine.UserSave(s.vm)
					s.Sleep(5 * time.Second)
					if newMaster {
						master.KillAgent()
						s.Sleep(5 * time.Second)
						master.StartAgent()
					}
					s.home.PowerOn()
					if newMaster {
						s.retryAfterHold(fmt.Sprintf("it was migrated from %s to %s", s.home.ID, target.ID))
					}
					s.expect("")
				})
				if strings.Contains(transcript, outdatedStart) {
					t.Errorf("the VM started from an old image:\n%s", transcript)
				}
			})
		}
	}
}

// No master ever sees the VM on its target. The source's definition then does not rule out a block commit.
func TestUnseenBlockCommitOnTargetOfMigration(t *testing.T) {
	runOnOverlay(t, sim.Scenario{}, func(s diskSite) {
		target := s.thirdHost()
		target.KillAgent()
		target.KillHelper()
		s.migrateAndUnplugSource(target)
		s.Sleep(5 * time.Second)
		s.change(world.CommitAndKeep)
		target.Machine.UserSave(s.vm)
		s.HealAll()
		s.retryAfterHold("was seen on no other host")
		s.expect("as by a block commit")
		s.wantStart(s.StartDefined(s.home, s.home.N()), "may be outdated")
	})
}
