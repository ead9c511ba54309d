//go:build lab

package vmneeds

import (
	"context"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/libvirttest"
)

// failOver kills a VM, and starts it on another host from its record, without the media that are missing there.
func (l *needLab) failOver(id haven.VMID, from, to *daemon) {
	l.t.Helper()
	old, next := from.hypervisor(), to.hypervisor()
	record := []byte(polledDefinition(l.t, old, id))
	needs, err := Needs{Client: old.Client, Files: l.from.Files}.Of(l.t.Context(), record)
	if err != nil {
		l.t.Fatal(err)
	}
	from.Virsh("destroy", string(id))
	from.Virsh("undefine", string(id))
	var missing []string
	for i, check := range (Needs{Client: next.Client, Files: l.to.Files}).Check(l.t.Context(), needs, false) {
		if needs[i].Optional() && check.Met != haven.Yes {
			missing = append(missing, needs[i].Name)
		}
	}
	mustStart(l.t, next, id, record, missing...)
}

func TestLabFailoverKeepsThePersistentDefinition(t *testing.T) {
	l := newNeedLab(t, "virt-install", "xorrisofs")

	l.sub("cloud-init", func(l *needLab) {
		id := libvirttest.VMNumber(1)
		l.t.Cleanup(func() { _ = l.from.Client.Destroy(context.WithoutCancel(l.t.Context()), id) })
		l.run("virt-install", "--connect", "qemu+unix:///session?socket="+l.home.Socket, "--import", "--noautoconsole",
			"--name", "cloud", "--uuid", string(id), "--memory", "128", "--osinfo", "debian11", "--disk", l.image(l.shared, "cloud.img"),
			"--network", "none", "--graphics", "none", "--cloud-init", "user-data="+l.home.Put("user-data", "#cloud-config\n"))
		want := l.home.StoredXML("cloud")
		if disks := l.home.Virsh("domblklist", "cloud"); !strings.Contains(disks, "cloudinit.iso") {
			l.t.Fatalf("the VM runs without the ISO:\n%s", disks)
		}
		l.failOver(id, l.home, l.target)
		l.failOver(id, l.target, l.home)
		l.home.Virsh("destroy", "cloud")
		if got := l.home.StoredXML("cloud"); got != want {
			l.t.Errorf("the persistent definition is\n%s\nwant\n%s", got, want)
		}
		l.home.Virsh("start", "cloud")
	})

	l.sub("live and pending changes", func(l *needLab) {
		d := l.home
		id, xml := d.GuestWith(2, libvirttest.CDROM(l.image(l.shared, "first.iso")))
		mustStart(l.t, d.hypervisor(), id, xml)
		d.Virsh("attach-disk", "vm2", d.Blank("hot.img"), "vdb", "--live")
		d.Virsh("attach-device", "vm2", d.Put("nic.xml", "<interface type='user'><mac address='52:54:00:00:00:02'/><model type='virtio'/></interface>"), "--live")
		d.Virsh("change-media", "vm2", "hdc", l.image(l.shared, "second.iso"), "--update", "--live")
		d.Virsh("attach-disk", "vm2", d.Blank("later.img"), "vdz", "--config", "--mode", "readonly")
		// A block copy after which the user defines the VM again with its old image.
		stored := d.StoredXML("vm2")
		d.Virsh("undefine", "vm2")
		d.Virsh("blockcopy", "vm2", "vda", d.Dir+"/copy.img", "--wait", "--pivot")
		l.define(d, "define", stored)

		l.failOver(id, d, l.target)
		l.failOver(id, l.target, d)
		live := d.Virsh("dumpxml", "vm2")
		for _, want := range []string{"copy.img", "hot.img", "second.iso", "52:54:00:00:00:02"} {
			if !strings.Contains(live, want) {
				l.t.Errorf("the VM runs without %s:\n%s", want, live)
			}
		}
		d.Virsh("destroy", "vm2")
		got := strings.Replace(d.StoredXML("vm2"), "      <backingStore/>\n", "", 1)
		if want := strings.Replace(stored, "vm2.img", "copy.img", 1); got != want {
			l.t.Errorf("the persistent definition is\n%s\nwant\n%s", got, want)
		}
		d.Virsh("start", "vm2")
	})

	l.sub("a refused persistent definition does not keep the VM down", func(l *needLab) {
		_, stored := l.target.GuestWith(3, "<disk type='future'><target dev='vdb'/></disk>")
		id, xml := l.target.GuestWith(3, "")
		if notes := mustStart(l.t, l.target.hypervisor(), id, libvirt.WithPersistent(xml, stored)); !strings.Contains(notes, "refused its persistent definition") {
			l.t.Errorf("the notes are %q", notes)
		}
	})
}
