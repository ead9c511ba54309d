//go:build lab && database

package scenarios

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

const (
	databaseImage   = "db.qcow2"
	databaseOverlay = "db.backup" // libvirt names it after the snapshot
	databaseConsole = "db.console"
	// databaseLimit bounds a boot, a migration or a shutdown of the emulated guest.
	databaseLimit = 5 * time.Minute
)

// database is a Debian guest with PostgreSQL, and the host on which it should run.
type database struct {
	*site
	guest *lab.Guest
	host  *lab.Host
}

// TestDatabaseKeepsAcknowledgedRows guards P1, P4 and P10 with a guest that has data to lose.
// A client outside the guest commits rows during all steps. Run it with "make database".
func TestDatabaseKeepsAcknowledgedRows(t *testing.T) {
	image := os.Getenv("HAVEN_DATABASE_IMAGE")
	if image == "" {
		t.Fatal(`HAVEN_DATABASE_IMAGE is not set; run "make database"`)
	}
	s := newSite(t, options{more: initSettings, level: "info"})
	s.ok(s.lab.ConnectGuests(t.Context()))
	s.whole()
	s.installHooks()
	s.reloadHooks()
	db := s.installDatabase(s.master(), image)
	rows := s.startRowWriter()
	rows.awaitMore()

	for _, step := range []struct {
		name   string
		run    func()
		starts int // of PostgreSQL, so far
	}{
		{"power loss", func() { db.failOver(db.host.CutPower) }, 2},
		{"failed migration", db.failMigration, 2},
		{"migration", db.migrate, 2},
		{"snapshot", db.snapshot, 2},
		// A restart from the base image would lose the rows since the snapshot.
		{"hang", func() { db.failOver(db.host.Hang) }, 3},
	} {
		began := s.lab.Mark(step.name).At
		step.run()
		rows.awaitMore()
		count := rows.checkStored()
		if starts := rows.serverStarts(); starts != step.starts {
			t.Fatalf("after the %s, PostgreSQL has started %d times, want %d", step.name, starts, step.starts)
		}
		if pids, owner := processes(db.guest), s.owner(db.guest); len(pids) != 1 || owner != db.host {
			t.Fatalf("after the %s, the guest has processes %v and belongs to %s, want one process on %s", step.name, pids, owner.Name, db.host.Name)
		}
		db.checkAccess(step.name)
		t.Logf("%s: took %s; all %d acknowledged rows are on %s", step.name, time.Since(began).Round(time.Second), count, db.host.Name)
	}

	rows.stop()
	rows.checkStored()
	rows.checkIndex()
	db.shutDown()
	db.checkImages()
	db.checkFileSystem()
}

// installDatabase copies the image to the shared storage, and makes a guest of it with virt-install.
func (s *site) installDatabase(h *lab.Host, image string) *database {
	s.t.Helper()
	// The copy belongs to root and has mode 600, like a volume that libvirt creates.
	s.runTool("install", "-m", "600", image, filepath.Join(s.lab.ExportDir(), databaseImage))
	s.t.Cleanup(s.showDatabaseConsoles)
	_, err := h.Exec(s.t.Context(), "env", "XDG_CACHE_HOME=/var/cache/libvirt", "virt-install", "--connect", "qemu:///system",
		"--name", "db", "--disk", filepath.Join(lab.HostStorePath, databaseImage), "--noautoconsole",
		// These are all departures from the defaults.
		"--import",             // The lab has no route to a mirror for Debian's installer.
		"--osinfo", "debian11", // Debian 12's osinfo-db has no later release.
		"--virt-type", "qemu", // The lab does not require KVM.
		"--network", "bridge="+lab.GuestBridge, // A client cannot reach libvirt's NAT network from outside.
		"--serial", "pty,log.file=/var/log/libvirt/"+databaseConsole, // A failed test prints this log.
	)
	s.ok(err)
	g := &lab.Guest{Name: "db", UUID: s.virsh(h, "domuuid", "db")}
	s.protected(h, g)
	return &database{site: s, guest: g, host: h}
}

func (s *site) showDatabaseConsoles() {
	if !s.t.Failed() {
		return
	}
	logs, _ := filepath.Glob(s.lab.Dir() + "/hosts/*/var-log-libvirt/" + databaseConsole)
	for _, log := range logs {
		text, _ := os.ReadFile(log)
		afterword.add("%s:\n%s", log, text[max(0, len(text)-4000):])
	}
}

// failOver applies a fault to the guest's host, waits for the restart elsewhere, and brings that host back.
func (db *database) failOver(fault func(context.Context) error) {
	failed := db.host
	db.ok(fault(db.t.Context()))
	db.vm(climbLimit, db.guest, "on another host", func(v client.VM) bool {
		return v.Phase == "owned" && string(v.Owner) != failed.Name
	}, failed)
	db.settled(time.Minute, failed)
	db.host = db.owner(db.guest, failed)
	db.ok(failed.PowerOn(db.t.Context()))
	db.back(failed, db.guest)
}

// failMigration kills the target's QEMU when it has opened the disk and received part of the memory.
func (db *database) failMigration() {
	target, source := db.but(db.host)[0], processes(db.guest)
	speed := db.virsh(db.host, "migrate-getspeed", db.guest.Name)
	// At 2 MiB/s, neither this migration nor Haven's next attempt can finish in time.
	db.virsh(db.host, "migrate-setspeed", db.guest.Name, "2")
	db.havenOK(db.host, "vm", "migrate", db.guest.Name, target.Name)
	db.eventually(databaseLimit, "16 MiB of memory to be sent", func() bool { return db.migratedMiB() >= 16 })
	incoming := slices.DeleteFunc(processes(db.guest), func(pid int) bool { return slices.Contains(source, pid) })
	if len(incoming) != 1 {
		db.t.Fatalf("the guest has processes %v on the target, want one", incoming)
	}
	db.ok(syscall.Kill(incoming[0], syscall.SIGKILL))
	failed := db.vm(databaseLimit, db.guest, "to have a failed migration", func(v client.VM) bool {
		return v.Migration != nil && v.Migration.Result == "failed"
	})
	db.t.Logf("the migration failed: %s", failed.Migration.Detail)
	db.havenOK(db.host, "vm", "migrate", db.guest.Name, "--cancel")
	db.arrived(db.host, db.guest)
	db.virsh(db.host, "migrate-setspeed", db.guest.Name, speed)
}

// migratedMiB returns how much the present migration has sent, or 0 if there is none.
func (db *database) migratedMiB() int {
	job := db.virsh(db.host, "domjobinfo", db.guest.Name)
	found := regexp.MustCompile(`Data processed: +(\d+)\.\d+ MiB`).FindStringSubmatch(job)
	if found == nil {
		return 0
	}
	n, err := strconv.Atoi(found[1])
	db.ok(err)
	return n
}

func (db *database) migrate() {
	db.host = db.but(db.host)[0]
	db.migrateAll(db.host, db.guest)
}

// snapshot takes an external snapshot, after which the guest writes to an overlay.
func (db *database) snapshot() {
	db.virsh(db.host, "snapshot-create-as", db.guest.Name, "backup", "--disk-only", "--quiesce")
	if disks := db.virsh(db.host, "domblklist", db.guest.Name); !strings.Contains(disks, databaseOverlay) {
		db.t.Fatalf("the guest does not run from %s: %s", databaseOverlay, disks)
	}
}

// checkAccess checks that libvirt has not given an image back to root. On NFS that fails every
// request of the guest, but on the lab's storage an open file keeps working.
func (db *database) checkAccess(step string) {
	images, err := filepath.Glob(filepath.Join(db.lab.ExportDir(), "db.*"))
	db.ok(err)
	if owners := db.runTool("stat", append([]string{"--format=%u %n"}, images...)...); slices.Contains(strings.Fields(owners), "0") {
		db.t.Errorf("after the %s, an image of the running guest belongs to root:\n%s", step, owners)
	}
}

func (db *database) shutDown() {
	db.virsh(db.host, "shutdown", db.guest.Name)
	db.vm(databaseLimit, db.guest, "to be stopped", func(v client.VM) bool { return v.Desired == "stopped" })
	db.eventually(time.Minute, "QEMU to exit", func() bool { return len(processes(db.guest)) == 0 })
}

// checkImages checks the qcow2 metadata. It runs on a host, where the path of the backing file is valid.
func (db *database) checkImages() {
	const onlyLeaks = 3 // qcow2 may leak clusters when QEMU is killed. That only wastes space.
	for _, image := range []string{databaseImage, databaseOverlay} {
		out, err := db.host.Exec(db.t.Context(), "qemu-img", "check", filepath.Join(lab.HostStorePath, image))
		if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != onlyLeaks) {
			db.t.Errorf("%s is damaged: %v\n%s", image, err, out)
		}
	}
}

// checkFileSystem checks the guest's ext4, and that its kernel has never recorded an error there.
func (db *database) checkFileSystem() {
	raw := filepath.Join(db.lab.Dir(), "db.raw")
	_, err := db.host.Exec(db.t.Context(), "qemu-img", "convert", "-O", "raw", filepath.Join(lab.HostStorePath, databaseOverlay), raw)
	db.ok(err)
	partition := raw + "?offset=1048576"
	// e2fsck exits with 0 after some problems that it offers to fix.
	report := db.runTool("e2fsck", "-f", "-n", partition)
	db.t.Log(report)
	if strings.Contains(report, "Fix? no") {
		db.t.Error("e2fsck found something to fix")
	}
	super := db.runTool("dumpe2fs", "-h", partition)
	if regexp.MustCompile(`not clean|with errors|needs_recovery|FS Error count`).MatchString(super) {
		db.t.Errorf("the file system is not clean:\n%s", super)
	}
}

// runTool runs a program outside the lab, and returns its output.
func (s *site) runTool(name string, args ...string) string {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), name, args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}
