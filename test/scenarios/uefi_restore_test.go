//go:build lab

package scenarios

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/uefiguest"
)

// TestFirmwareStateIsRestored: a stopped guest is started by hand on another host, and gets a blank
// TPM there. That one lives through a reboot, a migration and a key rotation. The printed commands
// then bring the first TPM back for a start by hand, and the second for a start by Haven.
func TestFirmwareStateIsRestored(t *testing.T) {
	s := newSite(t, options{})
	first := s.slave()
	second := s.slavesBut(first)
	const template = "/usr/share/OVMF/OVMF_VARS_4M.fd"
	g, err := s.lab.NewGuest(lab.GuestConfig{Name: "db", MemoryMiB: 128, Devices: "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>"})
	s.ok(err)
	s.ok(os.WriteFile(g.Image(), uefiguest.Disk(), 0o600))
	xml := strings.NewReplacer("machine='pc'", "machine='q35'", "<boot dev='hd'/>",
		"<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader><nvram template='"+template+"'/>").Replace(g.XML)
	startByHand := func(h *lab.Host) {
		s.installBootEntry(template, firmwareOn(h, g).NVRAM) // so that it boots, and uses the blank TPM
		s.ok(os.WriteFile(h.Path("/run/guest.xml"), []byte(xml), 0o600))
		s.virsh(h, "define", "/run/guest.xml")
		s.virsh(h, "start", g.Name)
	}
	stop := func(h *lab.Host) {
		s.replicated(h, g, true, true)
		s.virsh(h, "destroy", g.Name)
		s.vm(time.Minute, g, "stopped", func(v client.VM) bool { return v.Desired == "stopped" })
	}
	boots := func(onDisk, inState uint64, secret [8]byte) {
		t.Helper()
		want := uefiguest.Report{Boots: onDisk, UEFIBoots: inState, TPMBoots: inState, TPMSecret: secret}
		if got := s.uefiBooted(g, onDisk); got != want {
			t.Fatalf("the guest reports %+v, want %+v", got, want)
		}
	}
	says := func(code int, want string, args ...string) {
		t.Helper()
		if out, got := s.haven(second, args...); got != code || !strings.Contains(out, want) {
			t.Fatalf("exit code %d; want %d and %q", got, code, want)
		}
	}
	printed := func(out string) []string {
		t.Helper()
		command := regexp.MustCompile(`vm firmware restore db \d+`).FindString(out)
		if command == "" {
			t.Fatal("no command was printed")
		}
		return strings.Fields(command)
	}

	startByHand(first)
	good := s.uefiBooted(g, 1).TPMSecret
	stop(first)
	s.alarmedNot("vm-firmware-replaced")
	startByHand(second)
	blank := s.uefiBooted(g, 2).TPMSecret
	if blank == good {
		t.Fatal("the second host has the guest's TPM")
	}
	s.alarmed(time.Minute, "vm-firmware-replaced", second, "start by hand")
	s.virsh(second, "reset", g.Name)
	boots(3, 2, blank)
	s.havenOK(first, "vm", "migrate", g.Name, first.Name, "--wait") // This overwrites the last good files.
	restore := printed(s.havenOK(first, "vms", g.Name))
	says(4, "haven vm shutdown db", restore...)
	says(4, "haven vm firmware list db", "vm", "firmware", "restore", g.Name, "99")
	says(2, "not the number", "vm", "firmware", "restore", g.Name, "latest")
	stop(first)
	s.havenOK(first, "keys", "rotate")

	undo := printed(s.havenOK(second, restore...))
	s.virsh(first, "start", g.Name)
	boots(4, 2, good)
	says(0, "restored the UEFI and TPM state "+restore[4]+" of db", "audit")
	stop(first)
	if out := s.havenOK(first, "vms", g.Name); strings.Contains(out, "Warning") {
		t.Error("the restore did not end the warning")
	}

	t.Log("the TPM is lost on the VM's own host")
	s.ok(os.RemoveAll(firmwareOn(first, g).TPMDir))
	s.virsh(first, "start", g.Name)
	s.alarmed(time.Minute, "vm-firmware-replaced", first, "TPM was reset")
	s.uefiBooted(g, 5)
	stop(first)
	says(0, "Deleted", "vm", "firmware", "discard", g.Name, printed(s.havenOK(first, "vms", g.Name))[4])
	says(0, "before a restore", "vm", "firmware", "list", g.Name)

	s.ok(first.CutPower(t.Context()))
	s.eventually(time.Minute, first.Name+" to be confirmed off", func() bool {
		state := s.ledgerBackup(second)
		return state.Hosts[haven.HostID(first.Name)].HasProof()
	})
	says(0, "haven vm start db", undo...)
	s.havenOK(second, "vm", "start", g.Name)
	boots(6, 3, blank)
	s.replicated(s.owner(g, first), g, true, true)
}
