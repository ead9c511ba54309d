//go:build kernels

package kernels

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// TestMigrationAndFailoverUnderAppArmor follows one VM whose image root created with mode 600.
// QEMU can use it only while libvirt has changed its owner and added it to the VM's profile.
func TestMigrationAndFailoverUnderAppArmor(t *testing.T) {
	c := newConfinedPair(t)
	c.mountNoSquash(t)
	t.Cleanup(func() { c.showLibvirtLogs(t) })
	c.installGuard(t)
	c.prepare(t, withGuard)
	source, target := c.roles(t)
	guests := c.startGuests(t, source, "confined")
	g := guests[noSquash]
	g.checkConfined(t, source)

	g.migrate(t, target)
	t.Log(source.run(t, "journalctl -u havend -o cat | sed -n '/transport/p; /slower tunnel/p'"))
	g.checkConfined(t, target)
	g.awaitWrite(t, 1)

	// libvirt cleans up after a refused start, which must leave the image's owner alone.
	definition := target.run(t, "virsh dumpxml --inactive %s", g.name)
	mustFail(t, source, "virsh create /dev/stdin <<'END'\n"+definition+"\nEND", "it is running or starting on "+target.name)
	g.checkConfined(t, target)
	g.awaitWrite(t, 1)

	f := c.failoverOf(t, target, guests, "confined")
	f.awaitPlan(t, client.LockEndRelease)
	f.justBefore = func() { target.checkNoDenials(t) }
	f.powerOff(t)
	f.awaitLockEnd(t, noSquash)
	// A lease that ran out would end the lock too.
	f.timeline(t, fmt.Sprintf(`dropped the locks of client "Linux NFSv4.2 %s"`, target.name))
	f.awaitRestart(t, noSquash)
	owner := c.host(g.await(t, "listed", func(client.VM) bool { return true }).Owner)
	g.checkConfined(t, owner)
	g.awaitWrite(t, 2)
	f.checkSurvivors(t)
	for _, h := range c.others(target) {
		h.checkNoDenials(t)
	}

	// An empty log means something only if a denial would appear in it.
	owner.run(t, "! aa-exec -p libvirt-$(virsh domuuid %s) cat /lab/hosts", g.name)
	owner.await(t, listDenials+` | grep 'comm="cat"'`)
}

// mountNoSquash makes the export with no_root_squash the only one that gets a VM.
func (c *cluster) mountNoSquash(t *testing.T) {
	c.mounts = []string{noSquash}
	for _, h := range c.hosts {
		h.run(t, "mkdir /mnt/%s; mount -o vers=4.2 nfs:/srv/%[1]s /mnt/%[1]s", noSquash)
	}
}

// installGuard installs libvirt's hook as the package does.
func (c *cluster) installGuard(t *testing.T) {
	for _, h := range c.hosts {
		h.run(t, "install -D /lab/libvirt-hook /etc/libvirt/hooks/qemu.d/haven; systemctl try-reload-or-restart libvirtd")
	}
}

// migrate has Haven migrate the VM, which must work at the first attempt.
func (g *guest) migrate(t *testing.T, to *machine) {
	t.Helper()
	must.NoError(t, g.c.ask(t.Context(), new(any), "vm", "migrate", g.name, to.name, "--when-possible", "--reason", "test"))
	vm := g.await(t, "at the end of its migration", func(vm client.VM) bool {
		return vm.Migration != nil && vm.Migration.Result != "" && vm.Migration.Result != "waits"
	})
	if vm.Migration.Result != "moved" || string(vm.Owner) != to.name {
		t.Fatalf("%s is on %s, want %s: %+v", g.name, vm.Owner, to.name, *vm.Migration)
	}
	t.Logf("%s migrated to %s", g.name, to.name)
}

// checkConfined checks that QEMU has all of Debian's restrictions, and that only its user can open the image.
func (g *guest) checkConfined(t *testing.T, h *machine) {
	t.Helper()
	got := h.run(t, `pid=$(</run/libvirt/qemu/%s.pid)
		echo $(ps -o user:32= $pid) $(</proc/$pid/attr/current) $(grep Seccomp: /proc/$pid/status)`, g.name)
	if want := fmt.Sprintf("libvirt-qemu libvirt-%s (enforce) Seccomp: 2", h.run(t, "virsh domuuid %s", g.name)); got != want {
		t.Errorf("QEMU on %s runs as %q, want %q", h.name, got, want)
	}
	if got, want := g.c.server.run(t, "stat -c '%%U %%a' /srv/%s", g.disk), "libvirt-qemu 600"; got != want {
		t.Fatalf("the image's owner and mode are %q, want %q", got, want)
	}
	t.Logf("QEMU on %s: %s", h.name, got)
}

const listDenials = `dmesg | sed -n '/apparmor="DENIED"/p'`

// checkNoDenials checks that AppArmor has denied nothing since the machine booted. libvirtd's
// profile matters too, because the hook starts under it.
func (m *machine) checkNoDenials(t *testing.T) {
	t.Helper()
	if got := m.run(t, "cat /proc/$(</run/libvirtd.pid)/attr/current"); got != "libvirtd (enforce)" {
		t.Errorf("libvirtd on %s has the profile %q, want an enforcing one", m.name, got)
	}
	for line := range strings.Lines(m.run(t, listDenials)) {
		t.Errorf("%s: %s", m.name, line)
	}
}

func (c *cluster) showLibvirtLogs(t *testing.T) {
	for _, h := range c.hosts {
		if t.Failed() && h.isOn() {
			out, _, _ := h.exec(context.Background(), "journalctl -u libvirtd -o cat -n 20; "+listDenials)
			t.Logf("libvirt's log and AppArmor's denials on %s:\n%s", h.name, out)
		}
	}
}
