//go:build kernels

package kernels

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab/guestos"
)

// asQEMU runs a command as the owner of the exports v3 and v4. Root has no rights there.
const asQEMU = "setpriv --reuid libvirt-qemu --regid libvirt-qemu --clear-groups "

// noSquash names the export with no_root_squash and its mount point. It belongs to root.
const noSquash = "nosquash"

// asOwnerOf returns the prefix for a command that creates files on a mount.
func asOwnerOf(mount string) string {
	if mount == noSquash {
		return ""
	}
	return asQEMU
}

const domainXML = `<domain type="qemu">
  <name>%s</name>
  <memory unit="MiB">16</memory>
  <os><type arch="x86_64" machine="pc">hvm</type></os>
  <features><acpi/></features>
  <devices>
    <disk type="file" device="disk">
      <driver name="qemu" type="raw" cache="none"/>
      <source file="/mnt/%s"/>
      <target dev="vda" bus="virtio"/>
    </disk>
    <controller type="usb" model="none"/>
    <memballoon model="none"/>
  </devices>
</domain>`

// guest is a VM that writes to its disk once a second.
type guest struct {
	c    *cluster
	name string
	disk string // below /mnt on the hosts, and below /srv on the server
}

// newGuest creates a VM's image on a mount. The VM is removed when the test ends.
func (c *cluster) newGuest(t *testing.T, h *machine, mount, prefix string) *guest {
	t.Helper()
	name := prefix + "-" + mount
	g := &guest{c: c, name: name, disk: mount + "/" + name + ".img"}
	t.Cleanup(g.remove)
	h.run(t, asOwnerOf(mount)+"sh -c 'umask 077; cat /lab/guest.bin >/mnt/%s; truncate -s %d /mnt/%[1]s'", g.disk, guestos.DiskSize)
	if c.lockManager {
		c.server.run(t, "chmod 666 /srv/%s", g.disk) // virtlockd opens it as root, which is squashed
	}
	return g
}

// startGuests starts one protected VM on each mount.
func (c *cluster) startGuests(t *testing.T, h *machine, prefix string) map[string]*guest {
	t.Helper()
	guests := map[string]*guest{}
	for _, v := range c.mounts {
		g := c.newGuest(t, h, v, prefix)
		guests[v] = g
		h.run(t, "echo '%s' >/tmp/vm.xml; virsh -q define /tmp/vm.xml; virsh -q start %s", fmt.Sprintf(domainXML, g.name, g.disk), g.name)
	}
	for _, g := range guests {
		g.awaitWrite(t, 1)
		g.await(t, "protected", func(vm client.VM) bool { return vm.Protected && string(vm.Owner) == h.name })
	}
	return guests
}

func (g *guest) remove() {
	for _, h := range g.c.hosts {
		if h.isOn() {
			// It fails on the hosts that do not have the VM.
			_, _, _ = h.exec(context.Background(), fmt.Sprintf("virsh -q 'destroy %s; undefine %[1]s'", g.name))
		}
	}
}

func (g *guest) await(t *testing.T, what string, wanted func(client.VM) bool) client.VM {
	t.Helper()
	is := func(vm client.VM) bool { return vm.Name == g.name && wanted(vm) }
	vms := await(t, g.c, g.name+" to be "+what, func(vms []client.VM) bool { return slices.ContainsFunc(vms, is) }, "vms")
	return vms[slices.IndexFunc(vms, is)]
}

// header reads what the guest last wrote, on the server.
func (g *guest) header(t *testing.T) (guestos.Header, error) {
	t.Helper()
	sectors, err := base64.StdEncoding.DecodeString(g.c.server.run(t, "head -c %d /srv/%s | base64", 2*guestos.SectorSize, g.disk))
	must.NoError(t, err)
	return guestos.ReadHeader(bytes.NewReader(sectors))
}

// awaitWrite waits for a new write by the guest's boot with this number, and
// checks that the disk never had two writers (P1).
func (g *guest) awaitWrite(t *testing.T, boots uint32) {
	t.Helper()
	before, _ := g.header(t) // zero if it never wrote
	must.Retry(t, patience, retryEvery, g.name+" to write", func() error {
		h, err := g.header(t)
		if h.Conflicts > 0 || h.Boots > boots {
			t.Fatalf("%s has %d boots and %d conflicts, want %d and 0", g.name, h.Boots, h.Conflicts, boots)
		}
		if err == nil && (h.Boots < boots || h.Seq == before.Seq) {
			err = fmt.Errorf("%d boots, %d writes", h.Boots, h.Seq)
		}
		return err
	})
}

// lock is a lock that a host holds on a file of its own. It ends together with
// the host's image locks, but no other host takes it, so its end can be timed.
type lock struct {
	server *machine
	file   string // like guest.disk
	inode  string
}

func (c *cluster) holdLock(t *testing.T, h *machine, version, prefix string) lock {
	t.Helper()
	l := lock{server: c.server, file: fmt.Sprintf("%s/%s-%s-%[1]s.lock", version, prefix, h.name)}
	h.run(t, "setsid "+asOwnerOf(version)+"flock /mnt/%s sleep infinity </dev/null >/dev/null 2>&1 & echo -$! >>/run/lock-holders", l.file)
	c.server.await(t, "test -e /srv/"+l.file)
	l.inode = c.server.run(t, "stat -c %%i /srv/%s", l.file)
	c.server.await(t, l.heldTest())
	return l
}

// heldTest is a bash condition. It starts no program, so it is cheap to repeat.
func (l lock) heldTest() string {
	return fmt.Sprintf(`[[ $(</proc/locks) =~ (POSIX|OFDLCK)[^:]*:[0-9a-f]+:%s\  ]]`, l.inode)
}

func (l lock) held(t *testing.T) bool {
	t.Helper()
	return strings.HasSuffix(l.server.run(t, "if %s; then echo held; fi", l.heldTest()), "held")
}

// watch returns a function that waits until the server no longer has the lock,
// and returns when that happened, within one interval. Frequent polls take much of a core.
// The time limit begins with that wait, because the test may go through other waits first.
func (l lock) watch(t *testing.T, interval time.Duration) func() time.Time {
	var at time.Time
	ended := make(chan error, 1)
	// read times out with a status above 128, and fails with 1 when the test hangs up.
	poll := fmt.Sprintf("while %s; do read -rt %g || [ $? -gt 128 ]; done; echo free", l.heldTest(), interval.Seconds())
	go func() {
		var err error
		_, at, err = l.server.execUntilDone(t.Context(), poll)
		ended <- err
	}()
	return func() time.Time {
		t.Helper()
		select {
		case err := <-ended:
			if err != nil {
				t.Fatalf("watch the lock on %s: %v", l.file, err)
			}
		case <-time.After(patience):
			t.Fatalf("the lock on %s did not end in %s", l.file, patience)
		}
		return at
	}
}
