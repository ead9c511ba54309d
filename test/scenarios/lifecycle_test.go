//go:build lab

package scenarios

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/uefiguest"
)

// TestVMsAreStartedStoppedAndMovedFromAnyHost checks what a stopped VM keeps in real libvirt.
func TestVMsAreStartedStoppedAndMovedFromAnyHost(t *testing.T) {
	t.Parallel()
	s, ctx := newGuardedSite(t, enforced), t.Context()
	desk, home := s.master(), s.slave()
	other := s.slavesBut(home)
	shows := func(h *lab.Host, want string, args ...string) {
		t.Helper()
		if out, err := h.Virsh(ctx, args...); err != nil || !strings.Contains(out, want) {
			t.Fatalf("%s: virsh %v: %q, %v; want %q", h.Name, args, out, err, want)
		}
	}

	t.Log("a snapshot and an edit that are made while it is off")
	db := s.guests(home, "db")[0]
	s.snapshotDisk(home, db)
	s.havenOK(desk, "vm", "shutdown", "db", "--wait")
	s.virsh(home, "snapshot-create-as", "db", "cold")
	s.virsh(home, "desc", "db", "--config", "edited")
	const iso = "/var/lib/libvirt/install.iso"
	s.ok(os.WriteFile(home.Path(iso), make([]byte, 2048), 0o644))
	s.virsh(home, "attach-disk", "db", iso, "hdc", "--type", "cdrom", "--config")
	if out, code := s.haven(desk, "vm", "migrate", "db", other.Name); code == 0 || !strings.Contains(out, "change-media") {
		t.Fatalf("a move without the VM's CD image ends with code %d: %s", code, out)
	}
	s.virsh(home, "change-media", "db", iso, "--eject", "--config")
	s.havenOK(desk, "vm", "migrate", "db", other.Name)
	shows(other, "shut off", "domstate", "db")
	shows(other, "cold", "snapshot-list", "db")
	s.eventually(time.Minute, "the old definition to be set aside", func() bool {
		out, err := home.Virsh(ctx, "list", "--all", "--name")
		return err == nil && !strings.Contains(out, "db")
	})
	s.havenOK(desk, "vm", "start", "db")
	s.runsAt(db, other)
	shows(other, "edited", "desc", "db")
	shows(other, "/srv/db.x", "domblklist", "db")

	t.Log("saved memory")
	s.virsh(other, "managedsave", "db")
	s.havenOK(desk, "vm", "start", "db")
	shows(other, "restored", "domstate", "db", "--reason")
	s.runsAt(db, other)
	s.alarmedNot("vm-ended")

	t.Log("a snapshot revert that a hook refuses")
	s.virsh(other, "snapshot-create-as", "db", "warm")
	const refuseOnce = "#!/bin/sh\ncat >/dev/null\n[ \"$1 $2\" = 'db prepare' ] && mkdir /run/refused-once && exit 1\nexit 0\n"
	s.ok(os.WriteFile(other.Path(hook.Path)+"-refuse", []byte(refuseOnce), 0o755))
	if _, err := other.Virsh(ctx, "snapshot-revert", "db", "warm", "--force"); err == nil {
		t.Fatal("the revert was not refused")
	}
	s.alarmed(time.Minute, "vm-ended", other, "snapshot revert")
	s.vm(time.Minute, db, "to run without a crash", func(v client.VM) bool { return v.Phase == "owned" && v.State == "running" && v.Crashes == nil })
	s.havenOK(desk, "vm", "shutdown", "db", "--force")

	t.Log("the first start of a guest with UEFI and a TPM, whose state then moves with it")
	const template = "/usr/share/OVMF/OVMF_VARS_4M.fd"
	g, err := s.lab.NewGuest(lab.GuestConfig{Name: "uefi", MemoryMiB: 128, Devices: "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>"})
	s.ok(err)
	s.ok(os.WriteFile(g.Image(), uefiguest.Disk(), 0o600))
	s.installBootEntry(template, firmwareOn(home, g).NVRAM)
	s.virshWith(home, "define", strings.NewReplacer("machine='pc'", "machine='q35'", "<boot dev='hd'/>",
		"<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader><nvram template='"+template+"'/>").Replace(g.XML))
	s.vm(time.Minute, g, "to be listed", func(v client.VM) bool { return v.State == "shutoff" })
	s.havenOK(desk, "vm", "start", g.Name)
	want := uefiguest.Report{Boots: 2, UEFIBoots: 2, TPMBoots: 2, TPMSecret: s.uefiBooted(g, 1).TPMSecret}
	s.havenOK(desk, "vm", "shutdown", g.Name, "--force", "--wait")
	s.havenOK(desk, "vm", "migrate", g.Name, other.Name)
	s.virsh(other, "start", g.Name)
	if got := s.uefiBooted(g, 2); got != want {
		t.Fatalf("the guest reports %+v, want %+v", got, want)
	}
	s.alarmedNot("vm-firmware-replaced")
}
