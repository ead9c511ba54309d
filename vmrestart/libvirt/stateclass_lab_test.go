//go:build lab

package libvirt

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// awaitVM waits until the inventory lists the VM as wanted. libvirtd notices some changes, such as the end of a process,
// with a delay.
func (d *daemon) awaitVM(c *Client, id haven.VMID, what string, want func(haven.VMInfo) bool) haven.VMInfo {
	d.T.Helper()
	for limit := time.Now().Add(10 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		inv, err := c.Inventory(d.T.Context())
		info, _ := inv.Find(id)
		if err == nil && want(info) {
			return info
		}
		if time.Now().After(limit) {
			d.T.Fatalf("%s: %+v, %v", what, info, err)
		}
	}
}

func (d *daemon) awaitClass(c *Client, id haven.VMID, what string, want haven.StateClass, reason string) {
	d.T.Helper()
	info := d.awaitVM(c, id, what, func(i haven.VMInfo) bool { return i.StateClass() == want })
	if info.Reason != reason {
		d.T.Errorf("%s: %s (%s), want the reason %s", what, info.State, info.Reason, reason)
	}
}

// process returns the pid of the VM's QEMU.
func (d *daemon) process(name string) int {
	d.T.Helper()
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, f := range files {
		line, _ := os.ReadFile(f)
		args := strings.Split(string(line), "\x00")
		if slices.ContainsFunc(args, func(a string) bool { return strings.HasPrefix(a, "guest="+name+",") }) && strings.Contains(string(line), d.Dir) {
			var pid int
			for _, r := range filepath.Base(filepath.Dir(f)) {
				pid = 10*pid + int(r-'0')
			}
			return pid
		}
	}
	d.T.Fatalf("no process of %s", name)
	return 0
}

// Users, guests and signals change the state of a real VM, and Haven classifies each state.
func TestLabRealVMStatesAreClassified(t *testing.T) {
	for _, program := range []string{"qemu-system-x86_64", "virsh"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(program + " is not installed")
		}
	}
	d := startDaemon(t)
	c := d.client("qemu:///session", func(o *Options) { o.LogDir = filepath.Join(d.Dir, "cache/libvirt/qemu/log") })
	ctx := t.Context()
	id, xml := d.Guest(1)
	t.Cleanup(func() { _ = c.Destroy(context.WithoutCancel(ctx), id) })
	start := func() {
		t.Helper()
		if err := c.Start(ctx, id, xml, StartOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	start()
	d.awaitClass(c, id, "started", haven.ClassRuns, "booted")
	d.Virsh("suspend", "vm1")
	d.awaitClass(c, id, "suspended by its user", haven.ClassPaused, "user")
	d.Virsh("resume", "vm1")
	d.awaitClass(c, id, "resumed", haven.ClassRuns, "unpaused")
	d.Virsh("suspend", "vm1")
	if err := c.Reset(ctx, id); err != nil {
		t.Errorf("Reset() = %v", err)
	}
	d.awaitClass(c, id, "reset while it was paused", haven.ClassRuns, "unpaused")
	d.Virsh("managedsave", "vm1")
	d.awaitClass(c, id, "saved", haven.ClassStopped, "saved")
	d.Virsh("start", "vm1")
	d.awaitClass(c, id, "restored", haven.ClassRuns, "restored")
	d.Virsh("destroy", "vm1")
	d.awaitClass(c, id, "destroyed", haven.ClassStopped, "destroyed")
	for _, tt := range []struct {
		signal syscall.Signal
		want   haven.StateClass
		reason string
	}{
		{syscall.SIGKILL, haven.ClassFailed, "crashed"},
		{syscall.SIGSEGV, haven.ClassFailed, "crashed"},
		{syscall.SIGTERM, haven.ClassFailed, "crashed"},
		{syscall.SIGHUP, haven.ClassFailed, "crashed"},
	} {
		start()
		if err := syscall.Kill(d.process("vm1"), tt.signal); err != nil {
			t.Fatal(err)
		}
		d.awaitClass(c, id, "after "+tt.signal.String(), tt.want, tt.reason)
	}
}

// A changed definition shows in the next inventory, without any event.
func TestLabDefinitionIsFollowed(t *testing.T) {
	for _, program := range []string{"qemu-system-x86_64", "virsh"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(program + " is not installed")
		}
	}
	d := startDaemon(t)
	c := d.client("qemu:///session", func(o *Options) { o.DefinitionAge = time.Hour })
	ctx := t.Context()
	id, xml := d.Guest(1)
	if err := c.Start(ctx, id, xml, StartOptions{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Destroy(context.WithoutCancel(ctx), id) })
	inspect := func(what string, is func(haven.VMInfo) bool) haven.VMInfo {
		t.Helper()
		inv, err := c.Inventory(ctx)
		info, _ := inv.Find(id)
		if err != nil || !is(info) {
			t.Fatalf("%s: %+v, %v", what, info, err)
		}
		return info
	}
	last := inspect("started", func(i haven.VMInfo) bool { return i.Persistent && i.DefinitionSHA != "" })
	changed := func(i haven.VMInfo) bool { return i.DefinitionSHA != last.DefinitionSHA }

	overlay := filepath.Join(d.Dir, "overlay.qcow2")
	d.Virsh("snapshot-create-as", "vm1", "s1", "--disk-only", "--no-metadata", "--diskspec", "vda,file="+overlay)
	last = inspect("external snapshot", changed)
	if def, err := c.Definition(ctx, id); err != nil || !strings.Contains(string(def), overlay) {
		t.Errorf("after the snapshot its next start uses\n%s, %v", def, err)
	}
	d.Virsh("blockcommit", "vm1", "vda", "--active", "--pivot", "--wait")
	last = inspect("committed back", changed)
	d.Virsh("setvcpus", "vm1", "1", "--config", "--maximum")
	d.Virsh("desc", "vm1", "--config", "a web server")
	last = inspect("described", changed)

	d.Virsh("destroy", "vm1")
	d.Virsh("domrename", "vm1", "www")
	last = inspect("renamed", func(i haven.VMInfo) bool { return i.Name == "www" && changed(i) })
	d.Virsh("start", "www")
	d.Virsh("undefine", "www")
	inspect("undefined while it runs", func(i haven.VMInfo) bool { return i.State == haven.VMRunning && !i.Persistent })
	d.Virsh("destroy", "www")
	inspect("ended", func(i haven.VMInfo) bool { return i.ID == "" })
}

// A transient VM gets a definition, with its secrets, while it runs. A live migration without --persistent leaves such a
// VM (P7).
func TestLabKeepMakesATransientVMPersistent(t *testing.T) {
	for _, program := range []string{"qemu-system-x86_64", "virsh"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(program + " is not installed")
		}
	}
	d := startDaemon(t)
	c := d.client("qemu:///session")
	id, xml := d.Guest(1)
	d.Write("vm1.xml", string(xml))
	d.Virsh("create", filepath.Join(d.Dir, "vm1.xml"))
	find := func() haven.VMInfo {
		inv, err := c.Inventory(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		vm, _ := inv.Find(id)
		return vm
	}
	if vm := find(); vm.State != haven.VMRunning || vm.Persistent {
		t.Fatalf("a VM without a definition is %+v", vm)
	}
	for range 2 {
		if err := c.Keep(t.Context(), id); err != nil {
			t.Fatal(err)
		}
	}
	if vm := find(); vm.State != haven.VMRunning || !vm.Persistent {
		t.Fatalf("after Keep it is %+v", vm)
	}
	d.Virsh("destroy", "vm1")
	kept, err := c.Definition(t.Context(), id)
	if err != nil || !strings.Contains(string(kept), "s3cret") {
		t.Fatalf("what is left of it: %v\n%s", err, kept)
	}
	if err := c.Start(t.Context(), id, kept, StartOptions{}); err != nil {
		t.Errorf("it does not start from that: %v", err)
	}
	d.Virsh("destroy", "vm1")
	if err := c.Keep(t.Context(), libvirttest.VMNumber(9)); err == nil {
		t.Error("a VM that is not there was kept")
	}
}
