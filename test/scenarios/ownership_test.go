//go:build lab

package scenarios

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/daemon/imageguard"
	"github.com/haven-ha/haven/test/lab"
)

// keepsOwner fails the test if a guest's image changes its owner, even for a moment.
func (s *site) keepsOwner(g *lab.Guest, during func()) {
	s.t.Helper()
	unchanged, err := g.WatchOwner()
	s.ok(err)
	during()
	s.ok(unchanged())
}

// TestRunningVMKeepsItsImage: libvirt does not give the image to root when the start guard tests
// itself or refuses a second copy, or when the VM migrates.
func TestRunningVMKeepsItsImage(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	home := s.slave()
	other := s.slavesBut(home)
	db := s.guests(home, "db")[0]
	s.keepsOwner(db, func() {
		s.installHooks()
		s.reloadHooks()
		s.virshWith(other, "define", db.XML)
		s.refused(other, "running or starting on "+home.Name, "create", "/run/vm.xml")
		s.havenOK(home, "vm", "migrate", "db", other.Name, "--wait")
		s.settled(time.Minute)
	})
	s.once(1, db)
}

// ownerOf returns the name of the user who owns a file on a host.
func (s *site) ownerOf(h *lab.Host, path string) string {
	s.t.Helper()
	out, err := h.Exec(s.t.Context(), "stat", "-c", "%U", path)
	s.ok(err)
	return strings.TrimSpace(out)
}

// cleanedUp waits until no process on a host protects the files of a VM that has stopped.
func (s *site) cleanedUp(h *lab.Host) {
	s.t.Helper()
	s.eventually(time.Minute, "the end of the keepers on "+h.Name, func() bool {
		keepers, err := filepath.Glob(h.Path(string(imageguard.RunDir)) + "/*.keeper")
		return err == nil && len(keepers) == 0
	})
}

// TestVMKeepsItsFilesWhateverAnotherHostTries: an operator on another host attaches a running VM's disk, and starts
// a twin and a transient copy there.
func TestVMKeepsItsFilesWhateverAnotherHostTries(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.installHooks()
	s.reloadHooks()
	home := s.slave()
	other := s.slavesBut(home)
	db := s.guests(home, "db")[0]
	rescue := s.guests(other, "rescue")[0]

	// No hook runs for this, so the owner can only be restored.
	if _, err := other.Virsh(t.Context(), "attach-disk", "rescue", db.DiskPath(), "vdb"); err == nil {
		t.Fatal("QEMU's lock has not stopped attach-disk")
	}
	s.alarmed(time.Minute, "vm-image-taken", home, db.DiskPath(), "has given it back")
	if owner := s.ownerOf(home, db.DiskPath()); owner != "libvirt-qemu" {
		t.Fatalf("after the alarm the image belongs to %s", owner)
	}

	// An ordinary stop is left to libvirt.
	s.virsh(other, "destroy", "rescue")
	if owner := s.ownerOf(other, rescue.DiskPath()); owner != "root" {
		t.Errorf("the image of a VM that has stopped belongs to %s", owner)
	}

	s.keepsOwner(db, func() {
		s.refusedCopyLeavesTPMState(other, db)
		s.ok(other.Stop(t.Context(), "havend"))
		const uuid = "11111111-2222-4333-8444-555555555555"
		twin := strings.NewReplacer(db.UUID, uuid, "<name>db", "<name>twin").Replace(db.XML)
		s.virshWith(other, "define", twin)
		s.shellOn(other, binaries+"/havend --allow-start "+uuid)
		s.refused(other, "another VM or program writes to its disk "+db.DiskPath(), "start", "twin")

		// With arguments of its own, a VM might ignore locks, so the hook leaves the decision to QEMU.
		const arguments = `<commandline xmlns="http://libvirt.org/schemas/domain/qemu/1.0"><arg value="-no-user-config"/></commandline>`
		s.virshWith(other, "define", strings.Replace(twin, "</domain>", arguments+"</domain>", 1))
		s.shellOn(other, binaries+"/havend --allow-start "+uuid)
		if _, err := other.Virsh(t.Context(), "start", "twin"); err == nil || strings.Contains(err.Error(), "Haven refuses") {
			t.Fatalf("virsh start: %v; want QEMU's refusal", err)
		}
		s.cleanedUp(other)
	})
	s.once(1, db)
}

// refusedCopyLeavesTPMState has the start guard refuse a transient copy of a VM whose TPM state is on shared storage.
func (s *site) refusedCopyLeavesTPMState(h *lab.Host, g *lab.Guest) {
	s.t.Helper()
	dir := "/var/lib/libvirt/swtpm/" + g.UUID + "/tpm2"
	s.shellOn(h, "mkdir -p /srv/swtpm /var/lib/libvirt/swtpm; mount --bind /srv/swtpm /var/lib/libvirt/swtpm; mkdir -p "+dir)
	s.shellOn(h, "echo keys >"+dir+"/tpm2-00.permall")
	xml := strings.Replace(g.XML, "</devices>", "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm></devices>", 1)
	s.ok(os.WriteFile(h.Path("/run/copy.xml"), []byte(xml), 0o600))
	for range 2 {
		s.refused(h, "running or starting", "create", "/run/copy.xml")
	}
	s.cleanedUp(h)
	s.shellOn(h, "grep -qx keys "+dir+"/tpm2-00.permall; touch "+dir+"/writable")

	// This shows that the state was at risk.
	s.shellOn(h, "chmod -x "+hook.Path+"; sed -i s,/srv/,/missing/, /run/copy.xml; virsh create /run/copy.xml || chmod +x "+hook.Path)
	s.shellOn(h, "test ! -e "+dir)
}

// TestDestroyedCopyOfVMLeavesItsImage: without image locks, only the cluster knows that the image has another user.
func TestDestroyedCopyOfVMLeavesItsImage(t *testing.T) {
	t.Parallel()
	s := newGuardedSite(t, "")
	home := s.slave()
	other := s.slavesBut(home)
	db := s.guests(home, "db")[0]
	s.keepsOwner(db, func() {
		s.shellOn(other, binaries+"/havend --allow-start "+db.UUID)
		s.virshWith(other, "create", db.XML)
		s.eventually(time.Minute, "the hook to know of the second copy", func() bool {
			_, err := os.Stat(other.Path(filepath.Join(string(imageguard.RunDir), db.UUID+".contested")))
			return err == nil
		})
		s.virsh(other, "destroy", "db")
		s.cleanedUp(other)
	})
}

// TestMigrationLeavesOwnerOfNVDIMM: libvirt spares only the disks of a VM that migrates.
func TestMigrationLeavesOwnerOfNVDIMM(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.installHooks()
	s.reloadHooks()
	home := s.slave()
	other := s.slavesBut(home)
	memory, err := s.lab.NewGuest(lab.GuestConfig{Name: "memory"}) // Only its image is used, as the NVDIMM's file.
	s.ok(err)
	s.ok(os.Truncate(memory.Image(), 2<<20))
	// The lab's storage cannot be mapped as shared memory.
	db, err := s.lab.NewGuest(lab.GuestConfig{Name: "db", Devices: `<memory model='nvdimm' access='private'>
		<source><path>` + memory.DiskPath() + `</path></source><target><size unit='MiB'>2</size><node>0</node></target></memory>`})
	s.ok(err)
	const hotplug = `<maxMemory slots='1' unit='GiB'>1</maxMemory><cpu><numa><cell cpus='0' memory='16' unit='MiB'/></numa></cpu>`
	s.virshWith(home, "define", strings.NewReplacer("<vcpu>", hotplug+"<vcpu>", ">16</memory>", ">18</memory>").Replace(db.XML))
	s.virsh(home, "start", "db")
	s.protected(home, db)
	s.keepsOwner(memory, func() {
		for _, to := range []*lab.Host{other, home} {
			s.havenOK(home, "vm", "migrate", "db", to.Name, "--when-possible", "--wait")
			s.settled(time.Minute)
		}
		s.cleanedUp(other)
	})
	s.once(1, db)
}
