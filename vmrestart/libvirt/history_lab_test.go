//go:build lab

package libvirt

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

// history returns all that libvirt reports about the snapshots or checkpoints of a VM.
func (d *daemon) history(vm, kind string) string {
	d.T.Helper()
	var all []string
	for name := range strings.SplitSeq(d.Virsh(kind+"-list", vm, "--name"), "\n") {
		all = append(all, d.Virsh(kind+"-info", vm, name), d.Virsh(kind+"-dumpxml", vm, name, "--security-info"))
	}
	return strings.Join(all, "\n")
}

// diskChecksums returns a text that changes when a disk is written or removed.
func (d *daemon) diskChecksums() string {
	d.T.Helper()
	cmd := exec.Command("sh", "-ec", "stat -c '%n %z' vm*; cksum vm*")
	cmd.Dir = d.Dir
	out, err := cmd.Output()
	if err != nil {
		d.T.Fatal(err)
	}
	return string(out)
}

// A VM with snapshots or checkpoints is restarted on another host, from the definition that
// was read while it ran. Its old host sets it aside, and the new one restores the metadata.
func TestLabSnapshotMetadataSurvivesAFailover(t *testing.T) {
	for _, program := range []string{"qemu-system-x86_64", "virsh"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(program + " is not installed")
		}
	}
	old, now := startDaemon(t), startDaemon(t)
	c1, c2 := old.client("qemu:///session"), now.client("qemu:///session")
	ctx, dir := t.Context(), t.TempDir()
	start := func(c *Client, id haven.VMID, xml []byte) {
		t.Helper()
		t.Cleanup(func() { _ = c.Destroy(context.WithoutCancel(ctx), id) })
		if err := c.Start(ctx, id, xml, StartOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	h2 := Hypervisor{Client: c2, AsideDir: t.TempDir()}
	var saved vmrestart.History
	read := func(id haven.VMID) {
		t.Helper()
		var err error
		if saved, err = c1.History(ctx, id); err != nil {
			t.Fatal(err)
		}
	}
	restart := func(id haven.VMID, end func()) {
		t.Helper()
		def, err := c1.Definition(ctx, id)
		if err != nil {
			t.Fatal(err)
		}
		end()
		old.awaitVM(c1, id, "ended", func(i haven.VMInfo) bool { return !i.State.Present() })
		before := old.diskChecksums() // No lock of a running VM guards them now.
		if err := c1.SetAside(ctx, id, dir); err != nil {
			t.Fatalf("SetAside() = %v", err)
		}
		if left, after := old.Virsh("list", "--all", "--name"), old.diskChecksums(); left != "" || after != before {
			t.Fatalf("still defined: %q; the disks were\n%sand are\n%s", left, before, after)
		}
		start(c2, id, def)
		for range 2 {
			if err := h2.RestoreHistory(ctx, id, saved, false); err != nil {
				t.Fatal(err)
			}
		}
	}
	crash := func(vm string) func() {
		return func() { _ = syscall.Kill(old.process(vm), syscall.SIGKILL) }
	}
	same := func(vm, kind, want string) {
		t.Helper()
		if got := now.history(vm, kind); got != want || !strings.Contains(got, "s3cret") {
			t.Errorf("%ss were\n%s\nand are\n%s", kind, want, got)
		}
	}

	// Children sort before their parents by name, and the current one is not the last.
	id, xml := old.Guest(1)
	start(c1, id, xml)
	// Only an external snapshot can have a space in its name in libvirt 11.
	old.Virsh("snapshot-create-as", "vm1", "z z", "--disk-only")
	old.Virsh("snapshot-create-as", "vm1", "monday")
	old.Virsh("snapshot-create-as", "vm1", "a.current-b")
	old.Virsh("snapshot-current", "vm1", "monday")
	// Two snapshots end after the metadata was copied.
	old.Virsh("snapshot-create-as", "vm1", "deleted")
	old.Virsh("snapshot-create-as", "vm1", "merged", "--disk-only")
	read(id)
	old.Virsh("blockcommit", "vm1", "vda", "--shallow", "--active", "--wait")
	if job, err := c1.Job(ctx, id); job != "block commit job on vda" || err != nil {
		t.Errorf("Job() = %q, %v", job, err)
	}
	old.Virsh("blockjob", "vm1", "vda", "--pivot")
	old.Virsh("snapshot-delete", "vm1", "merged", "--metadata")
	old.Virsh("snapshot-delete", "vm1", "deleted")
	want := old.history("vm1", "snapshot")
	restart(id, crash("vm1"))
	if disks := now.Virsh("domblklist", "vm1"); !strings.HasSuffix(disks, "vm1.z z") {
		t.Errorf("it runs on %q, not on the overlay", disks)
	}
	same("vm1", "snapshot", want)
	now.Virsh("snapshot-revert", "vm1", "a.current-b")

	checkpoints := func(n int, vm string) haven.VMID {
		id, xml := old.Guest(n)
		start(c1, id, xml)
		old.Virsh("snapshot-create-as", vm, "qcow2", "--disk-only", "--no-metadata") // A raw disk holds none.
		old.Virsh("checkpoint-create-as", vm, "z")
		old.Virsh("checkpoint-create-as", vm, "a")
		read(id)
		return id
	}
	id = checkpoints(2, "vm2")
	want = old.history("vm2", "checkpoint")
	restart(id, func() { old.Virsh("destroy", "vm2", "--graceful") })
	repair := func(id haven.VMID, wantBroken, wantValid int) {
		t.Helper()
		if broken, valid, err := h2.RepairCheckpoints(ctx, id); broken != wantBroken || valid != wantValid || err != nil {
			t.Fatalf("RepairCheckpoints() = %d, %d, %v; want %d, %d", broken, valid, err, wantBroken, wantValid)
		}
	}
	repair(id, 0, 2)
	same("vm2", "checkpoint", want)
	if info := now.Virsh("dominfo", "vm2"); strings.Contains(info, "monitor") {
		t.Errorf("a VM with valid checkpoints is tainted:\n%s", info)
	}

	// A crash leaves bitmaps in a backing file, inconsistent ones with and without a checkpoint,
	// and a checkpoint without a bitmap.
	id = checkpoints(3, "vm3")
	old.Virsh("snapshot-create-as", "vm3", "top", "--disk-only", "--no-metadata")
	old.Virsh("checkpoint-create-as", "vm3", "orphan")
	old.Virsh("checkpoint-delete", "vm3", "orphan", "--metadata")
	old.Virsh("destroy", "vm3", "--graceful")
	old.Virsh("start", "vm3")
	old.Virsh("checkpoint-create-as", "vm3", "unwritten")
	read(id)
	restart(id, crash("vm3"))
	now.Virsh("checkpoint-create-as", "vm3", "new")
	repair(id, 3, 1)
	for _, name := range []string{"z", "a", "orphan", "unwritten"} {
		now.Virsh("checkpoint-create-as", "vm3", name)
	}
	repair(id, 0, 5)
}

// P9: libvirt refuses to migrate a VM with snapshots. The failure is definite, and gives the reason.
func TestMigrationWithSnapshotsIsRefused(t *testing.T) {
	m := newMigration(t)
	if _, err := call(t.Context(), m.c1.control, "take snapshot", func(_ context.Context, l *lv.Libvirt) (lv.DomainSnapshot, error) {
		d, err := LookupDomain(l, m.id)
		if err != nil {
			return lv.DomainSnapshot{}, err
		}
		return l.DomainSnapshotCreateXML(d, "<domainsnapshot/>", uint32(lv.DomainSnapshotCreateDiskOnly))
	}); err != nil {
		t.Fatal(err)
	}
	e := <-m.begin(MigrateOptions{Tunnel: true})
	t.Log(e.err)
	if !errors.Is(e.err, ErrFailed) || !strings.Contains(e.err.Error(), "with 1 snapshots") {
		t.Errorf("Migrate() = %v", e.err)
	}
	m.awaitState(m.c1, haven.VMRunning)
	if vm := m.state(m.c2); vm.ID != "" {
		t.Errorf("the target has %+v", vm)
	}
}
