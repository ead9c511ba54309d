//go:build lab

package scenarios

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// backedUp is a guest with a qcow2 data disk that virtnbdbackup backs up.
type backedUp struct {
	*site
	g        *lab.Guest
	host     *lab.Host
	expected string // a raw image that gets the same writes as the data disk
	writes   int
}

func newBackedUp(t *testing.T) *backedUp {
	if _, err := exec.LookPath("virtnbdbackup"); err != nil {
		t.Skip("virtnbdbackup is not installed")
	}
	s := newSite(t, options{})
	b := &backedUp{site: s, host: s.slave(), expected: filepath.Join(t.TempDir(), "expected.raw")}
	b.outside("qemu-img", "create", "-f", "qcow2", filepath.Join(s.lab.ExportDir(), "data.qcow2"), "16M")
	b.outside("qemu-img", "create", "-f", "raw", b.expected, "16M")
	b.g = s.guest(b.host, lab.GuestConfig{Name: "db", Slow: true, Devices: `<disk type='file' device='disk'><driver name='qemu' type='qcow2' cache='none'/>
		<source file='/srv/data.qcow2'/><target dev='vdb' bus='virtio'/></disk><graphics type='vnc' autoport='yes' passwd='s3cret'/>`})
	s.protected(b.host, b.g)
	s.virsh(b.host, "snapshot-create-as", "db", "monday", "--disk-only", "--diskspec", "vda,snapshot=no")
	return b
}

func (b *backedUp) outside(args ...string) {
	b.t.Helper()
	if out, err := exec.CommandContext(b.t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
		b.t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

// backup changes the data disk, and backs it up into a directory on the shared storage.
func (b *backedUp) backup(level, dir string) error {
	b.t.Helper()
	b.writes++
	write := fmt.Sprintf("write -P %d %dM 64k", b.writes, b.writes)
	b.outside("qemu-io", "-f", "raw", "-c", write, b.expected)
	for _, command := range []string{write, "flush"} {
		b.virsh(b.host, "qemu-monitor-command", "db", "--hmp", fmt.Sprintf("qemu-io -d /machine/peripheral/virtio-disk1/virtio-backend %q", command))
	}
	_, err := b.host.Exec(b.t.Context(), "virtnbdbackup", "-U", "qemu:///system", "-d", "db", "-n", "-l", level, "-o", "/srv/"+dir, "-S", "/run", "-f", "/run/backup.sock")
	return err
}

// compare restores the backups in dir, and compares the result with what was written.
func (b *backedUp) compare(dir string) {
	b.t.Helper()
	_, err := b.host.Exec(b.t.Context(), "virtnbdrestore", "-U", "qemu:///system", "-n", "-i", "/srv/"+dir, "-o", "/srv/"+dir+"-restored", "-f", "/run/restore.sock", "-L", "/run/restore.log")
	b.ok(err)
	b.outside("qemu-img", "compare", b.expected, filepath.Join(b.lab.ExportDir(), dir+"-restored", "data.monday"))
}

// shows waits until the VM runs and Haven reports this of its backups.
func (b *backedUp) shows(want client.Backups, but ...*lab.Host) {
	b.t.Helper()
	b.follow(b.vm(2*time.Minute, b.g, fmt.Sprintf("with %+v", want), func(v client.VM) bool { return v.Phase == "owned" && v.Backups == want }, but...))
}

func (b *backedUp) follow(v client.VM) {
	for _, h := range b.lab.Hosts() {
		if h.Name == string(v.Owner) {
			b.host = h
		}
	}
}

// has checks libvirt's metadata on the VM's host.
func (b *backedUp) has(checkpoints int) {
	b.t.Helper()
	if got := strings.Fields(b.virsh(b.host, "checkpoint-list", "db", "--name")); len(got) != checkpoints {
		b.t.Fatalf("%s has the checkpoints %v, want %d", b.host.Name, got, checkpoints)
	}
	if xml := b.virsh(b.host, "snapshot-current", "db", "--security-info"); !strings.Contains(xml, "<name>monday</name>") || !strings.Contains(xml, "s3cret") {
		b.t.Fatalf("the current snapshot on %s is %s", b.host.Name, xml)
	}
}

// beginJob begins a backup job that lasts until it is aborted.
func (b *backedUp) beginJob() {
	b.t.Helper()
	b.ok(os.WriteFile(b.host.Path("/run/job.xml"), []byte(`<domainbackup mode='pull'><server transport='unix' socket='/run/job.sock'/>
		<disks><disk name='vdb' type='file'><scratch file='/run/scratch'/></disk></disks></domainbackup>`), 0o600))
	b.virsh(b.host, "backup-begin", "db", "/run/job.xml")
}

func (b *backedUp) migrate() {
	b.t.Helper()
	b.host = b.slavesBut(b.host)
	b.havenOK(b.host, "vm", "migrate", "db", b.host.Name, "--wait")
}

func (b *backedUp) says(text string) {
	b.t.Helper()
	for _, args := range [][]string{{"vms"}, {"vms", "db"}} {
		if out := b.havenOK(b.host, args...); !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			b.t.Errorf("haven %v does not say %q", args, text)
		}
	}
}

// TestBackupsAcrossMigrations: a chain of backups goes on across migrations, one of which has to
// wait for a backup job.
func TestBackupsAcrossMigrations(t *testing.T) {
	b := newBackedUp(t)
	first := b.host
	b.ok(b.backup("full", "week1"))
	b.migrate()
	b.has(1)
	b.ok(b.backup("inc", "week1"))

	b.beginJob()
	wait := func() {
		b.havenOK(b.host, "vm", "migrate", "db", first.Name)
		b.vm(time.Minute, b.g, "waiting", func(v client.VM) bool { return v.Migration.WaitsFor == "backup job" })
	}
	wait()
	b.says("waiting for its backup job")
	b.havenOK(b.host, "vm", "migrate", "db", "--cancel")
	b.vm(time.Minute, b.g, "not migrating", func(v client.VM) bool { return v.Migration.Result == "cancelled" })
	b.has(2)
	wait()
	b.virsh(b.host, "domjobabort", "db") // This is how a pull backup ends.
	b.vm(2*time.Minute, b.g, "migrated", func(v client.VM) bool { return string(v.Owner) == first.Name })
	b.host = first
	b.has(2)
	b.ok(b.backup("inc", "week1"))
	b.compare("week1")

	b.migrate()
	b.ok(b.backup("full", "week2"))
	b.shows(client.Backups{Snapshots: 1, Checkpoints: 1})
	b.once(1, b.g)
}

// TestBackupsAfterCrashes: a full backup works after QEMU crashed, and after a failover from a
// host that stays off.
func TestBackupsAfterCrashes(t *testing.T) {
	b := newBackedUp(t)
	b.ok(b.backup("full", "week1"))
	b.migrate() // This writes the first bitmap to the image. The second is only in memory.
	b.ok(b.backup("inc", "week1"))
	b.kill(b.g)
	b.shows(client.Backups{Snapshots: 1, NeedsFull: true})
	b.alarmed(time.Minute, "vm-needs-full-backup", b.host, "next backup must be full")
	b.says("the next backup must be full")
	b.has(0)
	// The tool defines its checkpoints again before it fails.
	if b.backup("inc", "week1") == nil {
		t.Fatal("an incremental backup succeeded without bitmaps")
	}
	b.eventually(time.Minute, "the checkpoints to be deleted again", func() bool { return b.virsh(b.host, "checkpoint-list", "db", "--name") == "" })
	b.ok(b.backup("full", "week2"))
	b.migrate()
	b.shows(client.Backups{Snapshots: 1, Checkpoints: 1})

	b.havenOK(b.host, "keys", "rotate")
	dead := b.host
	b.ok(dead.CutPower(t.Context()))
	b.shows(client.Backups{Snapshots: 1, NeedsFull: true}, dead)
	b.has(0)
	b.ok(b.backup("full", "week3"))
	b.ok(b.backup("inc", "week3"))
	b.compare("week3")
	b.shows(client.Backups{Snapshots: 1, Checkpoints: 2}, dead)
}

// TestBackupsAcrossPlannedWork: a chain of backups survives a failed migration, and the
// maintenance of an unprotected VM's host.
func TestBackupsAcrossPlannedWork(t *testing.T) {
	b := newBackedUp(t)
	b.ok(b.backup("full", "week1"))
	first, target := b.host, b.slavesBut(b.host)
	// The target cannot open the guest's log, and so cannot start QEMU.
	log := target.Path("/var/log/libvirt/qemu/db.log")
	b.ok(os.MkdirAll(log, 0o700))
	if out, code := b.haven(first, "vm", "migrate", "db", target.Name, "--wait"); code == 0 || !strings.Contains(out, "db.log") {
		t.Fatal("the migration did not fail at its target")
	}
	b.ok(os.Remove(log))
	b.has(1)
	b.ok(b.backup("inc", "week1"))

	b.havenOK(first, "vm", "unprotect", "db")
	b.vm(time.Minute, b.g, "unprotected", func(v client.VM) bool { return !v.Protected })
	b.havenOK(first, "maintenance", "on", first.Name, "--migrate", "--reason", "test")
	b.follow(b.vm(2*time.Minute, b.g, "migrated", func(v client.VM) bool { return string(v.Owner) != first.Name }))
	b.has(2)
	b.ok(b.backup("inc", "week1"))
	b.compare("week1")
}

// TestBackupsAfterReboot: a host loses its power during a backup job, and the VM restarts there.
func TestBackupsAfterReboot(t *testing.T) {
	b := newBackedUp(t)
	b.ok(b.backup("full", "week1"))
	b.migrate()
	home := b.host
	b.havenOK(home, "vm", "set", "db", "allowed_hosts="+home.Name)
	b.beginJob()
	b.ok(home.CutPower(t.Context()))
	b.vm(2*time.Minute, b.g, "down", func(v client.VM) bool { return v.Phase == "freed" }, home)
	b.ok(home.PowerOn(t.Context()))
	b.shows(client.Backups{Snapshots: 1, NeedsFull: true}, home)
	if b.host != home {
		t.Fatalf("it restarted on %s", b.host.Name)
	}
	b.has(0)
	b.ok(b.backup("full", "week2"))
	b.compare("week2")
}
