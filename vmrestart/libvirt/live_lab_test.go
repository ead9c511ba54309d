//go:build lab

package libvirt

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

func needPrograms(t *testing.T, programs ...string) {
	t.Helper()
	for _, p := range append(programs, "qemu-system-x86_64", "virsh") {
		if _, err := exec.LookPath(p); err != nil {
			t.Skipf("%s is not installed", p)
		}
	}
}

// hypervisor returns a client that reads nothing again merely because it is old.
func (d *daemon) hypervisor() Hypervisor {
	return Hypervisor{Client: d.client("qemu:///session", func(o *Options) { o.DefinitionAge = time.Hour }), AsideDir: filepath.Join(d.Dir, "aside")}
}

// mustStart starts a VM until the end of the test, and returns the notes as one text.
func mustStart(t *testing.T, h Hypervisor, id haven.VMID, xml []byte, emptyDrives ...string) string {
	t.Helper()
	t.Cleanup(func() { _ = h.Destroy(context.WithoutCancel(t.Context()), id) })
	outcome, notes, err := h.StartAdapted(t.Context(), id, xml, Adaptation{EmptyDrives: emptyDrives})
	if outcome != vmrestart.Started || err != nil {
		t.Fatalf("StartAdapted() = %v, %v", outcome, err)
	}
	return strings.Join(notes, "\n")
}

// polledDefinition returns a VM's definition, and checks that the next poll agrees with it.
func polledDefinition(t *testing.T, h Hypervisor, id haven.VMID) string {
	t.Helper()
	inv, err := h.Poll(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	xml, err := h.Definition(t.Context(), id)
	if vm, _ := inv.Find(id); err != nil || vm.DefinitionSHA != DefinitionSHA(xml) {
		t.Fatalf("the inventory has %+v for this definition: %s, %v", vm, xml, err)
	}
	return string(xml)
}

// Each live change shows in the next poll, without events, and the resulting definition boots.
func TestLabDefinitionFollowsLiveChanges(t *testing.T) {
	needPrograms(t, "qemu-img")
	d := startDaemon(t)
	h := d.hypervisor()
	id, xml := d.GuestWith(1, `<disk type='file' device='cdrom'><source file='`+d.Blank("first.iso")+`'/><target dev='hdc' bus='ide'/></disk>
		<disk type='file' device='cdrom'><source file='`+d.Dir+`/none.iso' startupPolicy='optional'/><target dev='hdd' bus='ide'/></disk>
		<interface type='user'><model type='virtio'/></interface><serial type='pty'/><rng model='virtio'><backend model='builtin'/></rng>
		<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0'/></channel><graphics type='vnc' autoport='yes'/>`,
		"<memory unit='MiB'>16</memory>",
		"<maxMemory slots='2' unit='MiB'>1024</maxMemory><memory unit='MiB'>128</memory><cpu><numa><cell id='0' cpus='0' memory='128' unit='MiB'/></numa></cpu>")
	mustStart(t, h, id, xml)
	if got, want := polledDefinition(t, h, id), d.StoredXML("vm1"); got != want {
		t.Fatalf("without a live change:\n%s\nwant:\n%s", got, want)
	}
	nic := d.Put("nic.xml", "<interface type='user'><mac address='52:54:00:00:00:02'/><model type='virtio'/></interface>")
	dimm := d.Put("dimm.xml", "<memory model='dimm'><target><size unit='MiB'>128</size><node>0</node></target></memory>")
	var last string
	for _, step := range []struct {
		virsh      []string
		has, lacks string // both empty: nothing changes
	}{
		{[]string{"attach-disk", "vm1", d.Blank("hot.img"), "sda", "--live"}, "hot.img", ""},
		{[]string{"attach-device", "vm1", nic, "--live"}, "52:54:00:00:00:02", ""},
		{[]string{"attach-device", "vm1", dimm, "--live"}, "<currentMemory unit='KiB'>262144<", ""},
		{[]string{"change-media", "vm1", "hdc", d.Blank("second.iso"), "--update", "--live"}, "second.iso", "first.iso"},
		{[]string{"change-media", "vm1", "hdc", "--eject", "--live"}, "", "second.iso"},
		{[]string{"desc", "vm1", "--config", "pending edit"}, "pending edit", ""},
		{[]string{"attach-disk", "vm1", d.Blank("later.img"), "vdz", "--config"}, "", ""},
		{[]string{"undefine", "vm1"}, "", ""},
		{[]string{"blockcopy", "vm1", "vda", d.Dir + "/copy.img", "--wait"}, "", ""},
		{[]string{"blockjob", "vm1", "vda", "--pivot"}, "copy.img", "vm1.img"},
		{[]string{"snapshot-create-as", "vm1", "top", "--disk-only", "--no-metadata", "--diskspec", "sda,snapshot=no"}, "copy.top", ""},
		{[]string{"blockcommit", "vm1", "vda", "--active", "--wait"}, "", ""},
		{[]string{"blockjob", "vm1", "vda", "--pivot"}, "copy.img", "copy.top"},
	} {
		d.Virsh(step.virsh...)
		got, _, err := splitDefinition(polledDefinition(t, h, id))
		switch {
		case err != nil:
			t.Fatal(err)
		case step.has+step.lacks == "" && got != last:
			t.Errorf("%s changed the definition:\n%s\nwas:\n%s", step.virsh, got, last)
		case !strings.Contains(got, step.has), step.lacks != "" && strings.Contains(got, step.lacks):
			t.Errorf("after %s want %q and not %q:\n%s", step.virsh, step.has, step.lacks, got)
		}
		for _, runtime := range []string{"<alias", "<mirror", "' index='1'/>", "/dev/pts", "port='59", " id='1'"} {
			if strings.Contains(got, runtime) {
				t.Errorf("after %s the definition has %q:\n%s", step.virsh, runtime, got)
			}
		}
		last = got
	}
	d.Virsh("destroy", "vm1")
	mustStart(t, h, id, []byte(last))
	if disks := d.Virsh("domblklist", "vm1"); !strings.Contains(disks, "copy.img") || !strings.Contains(disks, "hot.img") {
		t.Errorf("after the restart its disks are:\n%s", disks)
	}
	if got, want := polledDefinition(t, h, id), d.StoredXML("vm1"); got != want {
		t.Errorf("after the restart:\n%s\nwant:\n%s", got, want)
	}
}

// Attaching or detaching a device causes a hint, and a transient VM's definition follows.
func TestLabHotplugCausesAHint(t *testing.T) {
	needPrograms(t)
	d := startDaemon(t)
	h := d.hypervisor()
	id, xml := d.GuestWith(1, `<controller type='scsi' model='virtio-scsi'/>
		<disk type='file'><source file='`+d.Blank("cold.img")+`'/><target dev='sda' bus='scsi'/></disk>`)
	d.Virsh("create", d.Put("vm1.xml", string(xml)))
	t.Cleanup(func() { _ = h.Destroy(context.WithoutCancel(t.Context()), id) })
	if got, want := polledDefinition(t, h, id), d.StoredXML("vm1"); got != want {
		t.Fatalf("without a live change:\n%s\nwant:\n%s", got, want)
	}
	runEvents(t, h.Client)
	for _, step := range []struct {
		virsh []string
		image string
		has   bool
	}{
		{[]string{"attach-disk", "vm1", d.Blank("hot.img"), "sdb", "--live"}, "hot.img", true},
		{[]string{"detach-disk", "vm1", "sda", "--live"}, "cold.img", false},
	} {
		d.Virsh(step.virsh...)
		began := time.Now()
		awaitHint(t, h.Client)
		if got := polledDefinition(t, h, id); strings.Contains(got, step.image) != step.has {
			t.Errorf("after %s:\n%s", step.virsh, got)
		}
		t.Logf("%s shows after %v", step.virsh[0], time.Since(began))
	}
}

// runEvents listens for events until the end of the test, and takes the first hint.
func runEvents(t *testing.T, c *Client) {
	t.Helper()
	var run sync.WaitGroup
	t.Cleanup(run.Wait)
	run.Go(func() { c.Run(t.Context()) })
	awaitHint(t, c)
}

func awaitHint(t *testing.T, c *Client) {
	t.Helper()
	select {
	case <-c.Hints():
	case <-time.After(time.Minute):
		t.Fatal("no hint")
	}
}
