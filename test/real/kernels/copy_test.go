//go:build kernels

package kernels

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/client"
)

// withoutWriteLock lets two QEMUs open one image, as they can during a migration. libvirt does
// not know of it, and manages the image's owner as usual.
const withoutWriteLock = `<commandline xmlns="http://libvirt.org/schemas/domain/qemu/1.0">
  <arg value="-global"/><arg value="virtio-blk-device.share-rw=on"/>
</commandline>`

// TestDestroyedCopyLeavesAccess destroys a paused copy of a VM that runs on another host. No agent runs.
func TestDestroyedCopyLeavesAccess(t *testing.T) {
	c := newConfinedPair(t)
	t.Cleanup(func() { c.showLibvirtLogs(t) })
	c.mountNoSquash(t)
	owner, other := c.hosts[0], c.hosts[1]
	g := c.newGuest(t, owner, noSquash, "copied")
	xml := strings.Replace(fmt.Sprintf(domainXML, g.name, g.disk), "</domain>", withoutWriteLock+"</domain>", 1)
	const create = "echo '%s' >/tmp/vm.xml; virsh -q create /tmp/vm.xml"
	owner.run(t, create, xml)
	g.awaitWrite(t, 1)

	other.run(t, create+" --paused", xml)
	t.Log(other.run(t, "havend --destroy-copy %s", g.name))
	if active := other.run(t, "virsh list --name"); active != "" {
		t.Fatalf("%s still has %s", other.name, active)
	}
	g.checkConfined(t, owner)
	g.awaitWrite(t, 1)
	other.checkNoDenials(t)

	// This shows that the image was at risk.
	other.run(t, create+" --paused; virsh -q destroy %s", xml, g.name)
	if got := c.server.run(t, "stat -c %%U /srv/%s", g.disk); got != "root" {
		t.Errorf("after virsh destroy the image belongs to %s, want root", got)
	}
}

// TestRunningVMKeepsItsOwner tries a twin, a second copy and "virsh attach-disk" on another host, first on an export
// without root_squash. Then it changes the export as the NFS recipe says.
func TestRunningVMKeepsItsOwner(t *testing.T) {
	c := newConfinedPair(t)
	t.Cleanup(func() { c.showLibvirtLogs(t) })
	c.mountNoSquash(t)
	c.installGuard(t)
	c.prepare(t, withGuard)
	home, other := c.roles(t)
	const create = "echo '%s' >/tmp/vm.xml; virsh -q create /tmp/vm.xml"
	const dbUUID, twinUUID = "11111111-2222-4333-8444-555555555555", "21111111-2222-4333-8444-555555555555"
	definition := func(name, uuid, disk, more string) string {
		return strings.Replace(fmt.Sprintf(domainXML, name, disk), "</domain>", "<uuid>"+uuid+"</uuid>"+more+"</domain>", 1)
	}
	db := c.newGuest(t, home, noSquash, "db")
	dbXML := definition(db.name, dbUUID, db.disk, withoutWriteLock)
	home.run(t, "echo '%s' >/tmp/vm.xml; virsh -q define /tmp/vm.xml; virsh -q start %s", dbXML, db.name)
	db.awaitWrite(t, 1)
	c.awaitExportProblem(t, len(c.hosts))

	alarms := func() string {
		return home.run(t, "journalctl -u havend -o cat | sed -n /kind=vm-image-taken/p")
	}
	// Without an alarm, the owner was not even changed and restored.
	checkUndisturbed := func(alarmsBefore string) {
		t.Helper()
		db.checkConfined(t, home)
		db.awaitWrite(t, 1)
		if got := alarms(); got != alarmsBefore {
			t.Fatalf("the image was taken: %s", got)
		}
	}

	other.run(t, "systemctl stop havend; havend --allow-start %s", twinUUID)
	mustFail(t, other, fmt.Sprintf(create, definition("twin", twinUUID, db.disk, "")), "another VM or program writes to its disk")
	other.run(t, "havend --allow-start %s; "+create+" --paused; virsh -q destroy %s", dbUUID, dbXML, db.name)
	checkUndisturbed("")
	other.run(t, "systemctl start havend")
	c.awaitHealthy(t)

	rescue := c.newGuest(t, other, noSquash, "rescue")
	other.run(t, create+" --paused", fmt.Sprintf(domainXML, rescue.name, rescue.disk))
	attach := fmt.Sprintf("virsh attach-disk %s /mnt/%s vdb", rescue.name, db.disk)
	mustFail(t, other, attach, `Failed to get`)
	home.await(t, "journalctl -u havend -o cat | grep 'kind=vm-image-taken.*has given it back'")
	db.checkConfined(t, home)
	taken := alarms()
	t.Log(taken)

	c.server.run(t, `chown -R libvirt-qemu: /srv/%s
		sed -i "s/no_root_squash/root_squash,anonuid=$(id -u libvirt-qemu),anongid=$(id -g libvirt-qemu)/" /etc/exports
		exportfs -ra`, noSquash)
	c.awaitExportProblem(t, 0)
	mustFail(t, other, attach, `Failed to get`)
	checkUndisturbed(taken)

	// On this export, root still creates images that QEMU can use, and a store.
	fresh := c.newGuest(t, other, noSquash, "fresh")
	other.run(t, create, fmt.Sprintf(domainXML, fresh.name, fresh.disk))
	fresh.awaitWrite(t, 1)
	other.run(t, "mkdir -m 700 /mnt/%s/.haven; touch /mnt/%[1]s/.haven/file", noSquash)
	for _, h := range c.hosts {
		h.checkNoDenials(t)
	}
}

// awaitExportProblem waits until the readiness check fails on this many hosts for an export without root_squash.
func (c *cluster) awaitExportProblem(t *testing.T, hosts int) {
	t.Helper()
	await(t, c, fmt.Sprintf("%d hosts with an export without root_squash", hosts), func(s client.Status) bool {
		if s.Stale || s.Readiness == nil {
			return false
		}
		i := slices.IndexFunc(s.Readiness.Problems, func(p client.ReadinessProblem) bool { return p.Cause == client.CauseRootNotSquashed })
		if i < 0 {
			return hosts == 0
		}
		return len(s.Readiness.Problems[i].Hosts) == hosts && s.Readiness.State == client.ReadinessNotReady
	}, "status")
}
