//go:build lab

package libvirt

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab"
)

func (m *migration) shell(h *lab.Host, script string) {
	m.t.Helper()
	_, err := h.Exec(m.t.Context(), "sh", "-ec", script)
	must.NoError(m.t, err)
}

// keepsOwner fails the test if the guest's image changes its owner, even for a moment.
func (m *migration) keepsOwner(during func()) {
	m.t.Helper()
	unchanged, err := m.guest.WatchOwner()
	must.NoError(m.t, err)
	during()
	must.NoError(m.t, unchanged())
	m.shell(m.from, "test $(stat -c %U:%a "+m.guest.DiskPath()+") = libvirt-qemu:600")
	m.awaitWrite()
}

func TestStartOnLockedImageLeavesItsOwner(t *testing.T) {
	m := newMigrationIn(t, lab.Config{Hosts: 2})
	m.shell(m.to, "virsh pool-create-as shared dir --target /srv")
	asVolume := strings.NewReplacer("type='file'", "type='volume'", "file='/srv/", "pool='shared' volume='").Replace(m.guest.XML)
	for _, xml := range []string{m.guest.XML, asVolume} {
		m.keepsOwner(func() {
			if err := m.c2.Start(t.Context(), m.id, []byte(xml), StartOptions{}); !errors.Is(err, ErrLocked) {
				t.Fatalf("Start() = %v, want %v", err, ErrLocked)
			}
		})
	}
	must.NoError(m.t, m.from.CutPower(t.Context()))
	must.NoError(m.t, m.c2.Start(t.Context(), m.id, []byte(asVolume), StartOptions{}))
}

func TestDestroyedTransientCopyLeavesDiskAndFirmwareState(t *testing.T) {
	m := newMigration(t)
	xml := strings.NewReplacer(
		"</os>", `<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
			<nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'>/srv/vars.fd</nvram></os>`,
		"</devices>", "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm></devices>",
	).Replace(m.guest.XML)
	must.NoError(m.t, os.WriteFile(m.to.Path("/run/copy.xml"), []byte(xml), 0o600))
	destroy := func() {
		m.shell(m.to, "virsh create --paused /run/copy.xml")
		must.NoError(m.t, m.c2.DestroyCopy(t.Context(), "vm1"))
		m.shell(m.to, `test $(stat -c %U /srv/vm1.img) = libvirt-qemu
			test $(stat -c %U /srv/vars.fd) = libvirt-qemu
			test -s /var/lib/libvirt/swtpm/*/tpm2/tpm2-00.permall
			test -z "$(virsh list --all --name)"`)
	}
	m.keepsOwner(destroy)
	if err := m.c2.DestroyCopy(t.Context(), string(m.id)); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("DestroyCopy() without a copy = %v", err)
	}

	// With this setting libvirt ignores the lock, so the owners must be restored afterwards.
	m.shell(m.to, "echo 'remember_owner = 0' >>/etc/libvirt/qemu.conf")
	must.NoError(m.t, m.to.Kill(t.Context(), "libvirtd"))
	must.NoError(m.t, m.to.WaitReady(t.Context()))
	m.c2 = m.client(m.to)
	destroy()
}
