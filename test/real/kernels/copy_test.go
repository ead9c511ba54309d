//go:build kernels

package kernels

import (
	"fmt"
	"strings"
	"testing"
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
