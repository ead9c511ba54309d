//go:build lab

package scenarios

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/test/lab"
)

// keepsOwner fails the test if a guest's image changes its owner, even for a moment.
func (s *site) keepsOwner(g *lab.Guest, during func()) {
	s.t.Helper()
	unchanged, err := g.WatchOwner()
	s.ok(err)
	during()
	s.ok(unchanged())
}

// TestRunningVMKeepsItsImage: libvirt does not give the image to root when the start guard tests
// itself or refuses a second copy, or when the VM migrates.
func TestRunningVMKeepsItsImage(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	home := s.slave()
	other := s.slavesBut(home)
	db := s.guests(home, "db")[0]
	s.keepsOwner(db, func() {
		s.installHooks()
		s.reloadHooks()
		s.virshWith(other, "define", db.XML)
		s.refused(other, "running or starting on "+home.Name, "create", "/run/vm.xml")
		s.havenOK(home, "vm", "migrate", "db", other.Name, "--wait")
		s.settled(time.Minute)
	})
	s.once(1, db)
}
