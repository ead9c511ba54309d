//go:build lab

package libvirt

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
)

// bringBack runs the loop of docs/vms.md for a kind, snapshot or checkpoint, over
// what is kept of a VM in dir, and returns what it printed.
func (d *daemon) bringBack(dir, vm, kind string) string {
	d.t.Helper()
	page, err := os.ReadFile("../../docs/vms.md")
	loop := regexp.MustCompile(`    for f in .*\n(.+\n)? +virsh ` + kind + `-create .*\n    done`).Find(page)
	kept, _ := filepath.Glob(filepath.Join(dir, vm+"-*."+kind+"s"))
	if err != nil || loop == nil || len(kept) != 1 {
		d.t.Fatalf("the loop is %q, kept are %v; %v", loop, kept, err)
	}
	cmd := exec.Command("sh", "-c", string(loop))
	cmd.Dir = kept[0]
	cmd.Env = append(os.Environ(), "LC_ALL=C", "vm="+vm, "VIRSH_DEFAULT_CONNECT_URI=qemu+unix:///session?socket="+d.socket)
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.t.Fatalf("%s: %v\n%s", loop, err, out)
	}
	return string(out)
}

// known is all that libvirt tells of the snapshots or checkpoints of a VM.
func (d *daemon) known(vm, kind string) string {
	d.t.Helper()
	var all []string
	for name := range strings.SplitSeq(d.virsh(kind+"-list", vm, "--name"), "\n") {
		all = append(all, d.virsh(kind+"-info", vm, name), d.virsh(kind+"-dumpxml", vm, name, "--security-info"))
	}
	return strings.Join(all, "\n")
}

// disks changes when a disk is written or removed.
func (d *daemon) disks() string {
	d.t.Helper()
	cmd := exec.Command("sh", "-ec", "stat -c '%n %z' vm*; cksum vm*")
	cmd.Dir = d.dir
	out, err := cmd.Output()
	if err != nil {
		d.t.Fatal(err)
	}
	return string(out)
}

// A VM with snapshots or checkpoints is restarted on another host, from the definition that
// was read while it ran. Its old host sets it aside, and an operator does what the manual says.
func TestLabSetAsideHistory(t *testing.T) {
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
	restart := func(id haven.VMID, end func()) {
		t.Helper()
		def, err := c1.Definition(ctx, id)
		if err != nil {
			t.Fatal(err)
		}
		end()
		old.seen(c1, id, "ended", func(i haven.VMInfo) bool { return !i.State.Present() })
		before := old.disks() // No lock of a running VM guards them now.
		if err := c1.SetAside(ctx, id, dir); err != nil {
			t.Fatalf("SetAside() = %v", err)
		}
		if left, after := old.virsh("list", "--all", "--name"), old.disks(); left != "" || after != before {
			t.Fatalf("still defined: %q; the disks were\n%sand are\n%s", left, before, after)
		}
		start(c2, id, def)
	}
	crash := func(vm string) func() {
		return func() { _ = syscall.Kill(old.process(vm), syscall.SIGKILL) }
	}
	same := func(vm, kind, want string) {
		t.Helper()
		t.Log(now.bringBack(dir, vm, kind))
		if got := now.known(vm, kind); got != want || !strings.Contains(got, "s3cret") {
			t.Errorf("%ss were\n%s\nand are\n%s", kind, want, got)
		}
	}

	// Children sort before their parents by name, and the current one is not the last.
	id, xml := old.guest(1)
	start(c1, id, xml)
	old.virsh("snapshot-create-as", "vm1", "z", "--disk-only")
	old.virsh("snapshot-create-as", "vm1", "on monday")
	old.virsh("snapshot-create-as", "vm1", "a.current-b")
	old.virsh("snapshot-current", "vm1", "on monday")
	want := old.known("vm1", "snapshot")
	restart(id, crash("vm1"))
	if disks := now.virsh("domblklist", "vm1"); !strings.HasSuffix(disks, "vm1.z") {
		t.Errorf("it runs on %q, not on the overlay", disks)
	}
	same("vm1", "snapshot", want)
	now.virsh("snapshot-revert", "vm1", "a.current-b")

	checkpoints := func(n int, vm string) haven.VMID {
		id, xml := old.guest(n)
		start(c1, id, xml)
		old.virsh("snapshot-create-as", vm, "qcow2", "--disk-only", "--no-metadata") // A raw disk holds none.
		old.virsh("checkpoint-create-as", vm, "z")
		old.virsh("checkpoint-create-as", vm, "a")
		return id
	}
	id = checkpoints(2, "vm2")
	want = old.known("vm2", "checkpoint")
	restart(id, func() { old.virsh("destroy", "vm2", "--graceful") })
	same("vm2", "checkpoint", want)

	// A crash takes the bitmaps with it: no backup may build on them.
	restart(checkpoints(3, "vm3"), crash("vm3"))
	if out := now.bringBack(dir, "vm3", "checkpoint"); !strings.Contains(out, "broken bitmap") || now.virsh("checkpoint-list", "vm3", "--name") != "" {
		t.Errorf("checkpoints were not refused after a crash: %s", out)
	}
}

// P9: libvirt moves no VM that has snapshots. That is definite, and says why.
func TestMigrateWithSnapshots(t *testing.T) {
	m := newMove(t)
	if _, err := call(t.Context(), m.c1.control, "take snapshot", func(_ context.Context, l *lv.Libvirt) (lv.DomainSnapshot, error) {
		d, err := lookup(l, m.id)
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
	m.becomes(m.c1, haven.VMRunning)
	if vm := m.state(m.c2); vm.ID != "" {
		t.Errorf("the target has %+v", vm)
	}
}
