//go:build lab

package scenarios

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/test/lab"
)

// TestVMsSwitchImagesInTheLastSecond guards P10 for changes that leave no trace in a disk's directory, and that no
// heartbeat shows. The VMs wait, and their neighbours do not.
func TestVMsSwitchImagesInTheLastSecond(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{lockLease: 30 * time.Second})
	master, home := s.master(), s.slave()
	g := s.guests(home, "slow", "quick", "snapped", "unpivoted")
	slow, quick, snapped, unpivoted := g[0], g[1], g[2], g[3]
	s.shellOn(home, "install -d -m 777 /srv/other")
	for _, g := range []*lab.Guest{slow, unpivoted} {
		s.virsh(home, "blockcopy", g.Name, "vda", "/srv/other/"+g.Name, "--transient-job", "--wait")
		s.recorded(master, g, "the copy", func(vm *ledger.VM) bool { return len(vm.Facts.Source.Copies) == 1 })
	}

	s.ok(home.Hold(t.Context(), "haven-helper"))
	s.ok(home.Hold(t.Context(), "havend"))
	s.virsh(home, "blockjob", "slow", "vda", "--pivot")
	s.virsh(home, "blockcopy", "quick", "vda", "/srv/other/quick", "--transient-job", "--pivot", "--wait")
	s.virsh(home, "snapshot-create-as", "snapped", "x", "--disk-only", "--no-metadata", "--diskspec", "vda,file=/srv/other/snapped")
	s.ok(home.CutPower(t.Context()))

	for g, why := range map[*lab.Guest]string{slow: "to /srv/other/slow", quick: "write lock", snapped: "write lock"} {
		s.vm(2*time.Minute, g, "to wait", func(v client.VM) bool {
			return v.Hold.Reason == haven.HoldOutdated && strings.Contains(v.Hold.Detail, why)
		}, home)
	}
	s.runsFrom(unpivoted, 2, "/srv/unpivoted.img", home)

	s.ok(home.PowerOn(t.Context()))
	s.ok(home.WaitReady(t.Context()))
	for _, g := range []*lab.Guest{slow, quick, snapped} {
		s.runsFrom(g, 2, "/srv/other/"+g.Name)
	}
}

// TestVMStartsWithTheDiskThatReplacedAnother: libvirt forgets a change with --live when the VM stops.
func TestVMStartsWithTheDiskThatReplacedAnother(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	master, home := s.master(), s.slave()
	g := s.guests(home, "db")[0]
	s.shellOn(home, "truncate -s 1M /srv/old.img /srv/new.img")
	s.shellOn(home, `echo "<controller type='scsi' model='virtio-scsi'/>" >/run/scsi.xml`)
	s.virsh(home, "attach-device", "db", "/run/scsi.xml", "--live", "--config")
	s.virsh(home, "attach-disk", "db", "/srv/old.img", "sdb", "--live", "--config")
	s.recorded(master, g, "the old disk", needsFile("/srv/old.img"))
	s.virsh(home, "detach-disk", "db", "sdb", "--live")
	s.recorded(master, g, "no second disk", func(vm *ledger.VM) bool { return !needsFile("/srv/old.img")(vm) })
	s.virsh(home, "attach-disk", "db", "/srv/new.img", "sdb", "--live")
	s.recorded(master, g, "the new disk", needsFile("/srv/new.img"))

	s.havenOK(master, "vm", "shutdown", "db", "--force", "--wait")
	s.havenOK(master, "vm", "start", "db")
	owner := s.runsFrom(g, 2, "/srv/new.img")
	if xml := s.virsh(owner, "dumpxml", "--inactive", "db"); strings.Contains(xml, "/srv/old.img") {
		t.Errorf("the next start would use the old disk: %s", xml)
	}
}

// TestFirmwareChangesWhileTheAgentIsDown: the helper's heartbeat shows the change, so that VM waits for its host.
func TestFirmwareChangesWhileTheAgentIsDown(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	master, home := s.master(), s.slave()
	const tpm = "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>"
	changed := s.guest(home, lab.GuestConfig{Name: "changed", MemoryMiB: 128, Devices: tpm})
	same := s.guest(home, lab.GuestConfig{Name: "same", MemoryMiB: 128, Devices: tpm})
	s.protected(home, changed, same)
	s.replicated(home, changed, false, true)
	s.replicated(home, same, false, true)

	s.stopProgram(home, "havend")
	state := func(g *lab.Guest) string { return firmwareOn(home, g).TPMDir + "/tpm2-00.permall" }
	other, err := os.ReadFile(state(same)) // The guest has no TPM driver, so the test writes a valid state for it.
	s.ok(err)
	s.ok(os.WriteFile(state(changed), other, 0o600))
	s.recorded(master, changed, "an outdated copy", (*ledger.VM).LacksFirmware)
	s.ok(home.CutPower(t.Context()))

	s.runsFrom(same, 2, "/srv/same.img", home)
	s.vm(time.Minute, changed, "to wait", func(v client.VM) bool { return strings.Contains(v.Hold.Detail, "--accept-firmware-loss") }, home)
	s.ok(home.PowerOn(t.Context()))
	s.ok(home.WaitReady(t.Context()))
	s.runsFrom(changed, 2, "/srv/changed.img")
}
