//go:build lab

package scenarios

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/test/lab"
)

// followRefusal runs the command that a refusal advises.
func (s *site) followRefusal(h *lab.Host, refusal string) {
	s.t.Helper()
	command := regexp.MustCompile(`run: (virsh .*)`).FindStringSubmatch(refusal)
	if command == nil {
		s.t.Fatalf("no command in %q", refusal)
	}
	s.shellOn(h, command[1])
}

// TestNoStartByHandFromOldState guards P10 without image locks, and follows the advice as printed.
func TestNoStartByHandFromOldState(t *testing.T) {
	t.Parallel()
	s, ctx := newGuardedSite(t, enforced), t.Context()
	other, home := s.master(), s.slave()
	g := s.guests(home, "db", "migrated", "saved", "failed", "template")
	db, migrated, saved, failed, template := g[0], g[1], g[2], g[3], g[4]
	stopped := func(vm *ledger.VM) bool { return vm.Desired == ledger.DesiredStopped }

	t.Log("a definition from before a snapshot")
	s.ok(db.Define(ctx, other))
	s.snapshotDisk(home, db)
	s.stopByHand(db, home)
	refusal := s.refused(other, "/srv/db.x", "start", "db")
	s.virsh(home, "dominfo", "db")
	s.followRefusal(other, refusal)
	s.runsFrom(db, 2, "/srv/db.x")

	t.Log("a snapshot revert, and an edit on its last host")
	s.virsh(other, "snapshot-create-as", "db", "internal")
	s.stopByHand(db, other)
	s.virsh(other, "snapshot-revert", "db", "internal")
	s.runsFrom(db, 3, "/srv/db.x")
	s.stopByHand(db, other)
	s.ok(db.Define(ctx, other))
	s.virsh(other, "start", "db")
	s.runsFrom(db, 4, db.DiskPath())
	s.stopByHand(db, other)

	t.Log("a migration to a host that keeps its older definition")
	s.ok(migrated.Define(ctx, other))
	s.snapshotDisk(home, migrated)
	const uri = "qemu+unix:///system?socket="
	migrate := exec.CommandContext(ctx, "virsh", "-c", uri+home.LibvirtSocket(), "migrate", "--live", "--unsafe", "migrated", uri+other.LibvirtSocket(), "tcp://"+other.Address)
	if out, err := migrate.CombinedOutput(); err != nil {
		t.Fatalf("virsh migrate: %v\n%s", err, out)
	}
	s.recorded(other, migrated, "the abandoned disks", func(vm *ledger.VM) bool { return vm.Facts.Source.AbandonedSum != 0 })
	s.stopByHand(migrated, other)
	s.followRefusal(other, s.refused(other, "/srv/migrated.x", "start", "migrated"))
	s.runsFrom(migrated, 3, "/srv/migrated.x")
	s.stopByHand(migrated, other)

	t.Log("the template of an unprotected clone, whose definition does not name it")
	s.stopByHand(template, home)
	s.shellOn(other, "qemu-img create -f qcow2 -F raw -b "+template.DiskPath()+" /srv/clone.qcow2")
	s.virshWith(other, "create", strings.NewReplacer(template.UUID, "00000000-0000-4000-8000-000000000001",
		"<name>template", "<name>clone", "'raw'", "'qcow2'", template.DiskPath(), "/srv/clone.qcow2").Replace(template.XML))

	t.Log("saved memory and a definition on a host that dies")
	s.virsh(home, "managedsave", "saved")
	s.recorded(other, saved, "the save", stopped)
	s.virsh(home, "start", "saved")
	s.runsAt(saved, home)
	s.once(1, saved)
	s.virsh(home, "managedsave", "saved")
	s.recorded(other, saved, "the save", stopped)
	s.ok(home.CutPower(ctx))
	at := s.runsFrom(failed, 2, failed.DiskPath(), home)
	s.snapshotDisk(at, failed)
	s.virsh(at, "destroy", "failed")
	s.recorded(other, failed, "the stop", stopped)
	s.havenOK(other, "vm", "start", "saved")
	at = s.runsFrom(saved, 3, saved.DiskPath(), home)
	s.once(2, saved)
	s.virsh(at, "destroy", "saved")
	s.recorded(other, saved, "the stop", stopped)
	s.ok(home.PowerOn(ctx))
	s.ok(home.WaitReady(ctx))
	s.whole()
	s.followRefusal(home, s.refused(home, "--force-boot", "start", "saved"))
	s.once(3, saved)
	s.followRefusal(home, s.refused(home, "/srv/failed.x", "start", "failed"))
	s.runsFrom(failed, 3, "/srv/failed.x")

	t.Log("the template starts only when its clone is independent")
	s.refused(home, "is a backing file of clone on "+other.Name, "start", "template")
	s.virsh(other, "blockpull", "clone", "vda", "--wait")
	s.eventually(30*time.Second, "the start of the template", func() bool {
		_, err := home.Virsh(ctx, "start", "template")
		return err == nil
	})

	t.Log("other disks on purpose")
	s.defineAgain(failed, other)
	s.stopByHand(failed, home)
	override := regexp.MustCompile(`havend --allow-start \S+`).FindString(s.refused(other, "on purpose", "start", "failed"))
	s.shellOn(other, binaries+"/"+override+" && virsh start failed")
	s.runsFrom(failed, 4, failed.DiskPath())
	s.recorded(other, failed, "no definition to set aside", func(vm *ledger.VM) bool { return len(vm.LeftoverDefinitionHosts) == 0 })
	s.virsh(home, "dominfo", "failed")
}
