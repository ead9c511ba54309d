//go:build lab

package scenarios

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/test/lab"
)

// TestNewestDisks guards P10. VMs switch to other images while their host cannot report, and the host
// loses its power. None starts from an image that it has left.
func TestNewestDisks(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	master, home := s.master(), s.slave()
	g := s.guests(home, "snapped", "merged", "copied", "late", "pulled", "backup")
	snapped, merged, copied, late, pulled, backup := g[0], g[1], g[2], g[3], g[4], g[5]
	s.snapshotDisk(home, merged)
	s.recorded(master, merged, "the overlay", needsFile("/srv/merged.x"))
	s.flattenClone(master, home, pulled)
	// The scratch file of this job is an overlay beside the disk.
	s.shellOn(home, `echo "<domainbackup mode='pull'><server transport='unix' socket='/run/nbd'/></domainbackup>" >/run/backup.xml`)
	s.virsh(home, "backup-begin", "backup", "/run/backup.xml")
	s.recorded(master, backup, "the scratch file", func(vm *ledger.VM) bool {
		return slices.ContainsFunc(vm.Facts.Source.Unused, func(v haven.ImageVersion) bool { return v.Modified == 0 })
	})
	s.virsh(home, "suspend", "backup")
	s.shellOn(home, "touch -c /srv/backup.img.*")

	s.stopProgram(home, "havend")
	s.snapshotDisk(home, snapped)
	s.virsh(home, "blockcommit", "merged", "vda", "--active", "--pivot", "--wait")
	s.shellOn(home, "rm /srv/merged.x")
	s.virsh(home, "blockcopy", "copied", "vda", "/srv/copy.img", "--transient-job", "--pivot", "--wait")
	for _, g := range []*lab.Guest{snapped, merged, copied} {
		s.recorded(master, g, "a change", func(vm *ledger.VM) bool { return vm.Revision.Outdated })
	}
	s.ok(home.Hold(t.Context(), "haven-helper")) // as in the last second
	s.snapshotDisk(home, late)
	s.ok(home.CutPower(t.Context()))

	s.runsFrom(snapped, 2, "/srv/snapped.x", home)
	s.runsFrom(merged, 2, "/srv/merged.img", home)
	s.runsFrom(backup, 2, "/srv/backup.img", home)
	s.runsFrom(pulled, 3, "/srv/pulled.x", home)
	outdated := func(v client.VM) bool { return v.Hold.Reason == haven.HoldOutdated }
	s.vm(time.Minute, copied, "to wait", outdated, home)
	advice := s.vm(time.Minute, late, "to wait", outdated, home).Hold.Detail
	if out, code := s.haven(master, "status", "--check"); code == 0 {
		t.Errorf("the status is healthy: %s", out)
	}
	s.says(master, "--definition-from", "vms", "copied")
	s.says(master, "/srv/late.x", "vms", "late")
	steps := regexp.MustCompile(`run '(virsh define .*)' on (\S+) and then '(haven [^']*)'`).FindStringSubmatch(advice)
	if steps == nil {
		t.Fatalf("no commands in %q", advice)
	}
	hosts := s.lab.Hosts()
	s.shellOn(hosts[slices.IndexFunc(hosts, func(h *lab.Host) bool { return h.Name == steps[2] })], steps[1]+" && "+binaries+"/"+steps[3])
	s.runsFrom(late, 2, "/srv/late.x", home)

	s.ok(home.PowerOn(t.Context()))
	s.ok(home.WaitReady(t.Context()))
	s.runsFrom(copied, 2, "/srv/copy.img")
	for _, g := range []*lab.Guest{snapped, copied, late} {
		if old, err := g.Header(); err != nil || old.Boots != 1 {
			t.Errorf("%s booted from the image that it had left: %+v, %v", g.Name, old, err)
		}
	}
}

// TestOwnDefinitionWins: what libvirt knows on a VM's host counts for more than the ledger's copy.
func TestOwnDefinitionWins(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	master, home := s.master(), s.slave()
	g := s.guests(home, "bridge", "scratch", "stopped", "rebooted")
	bridge, scratch, stopped, rebooted := g[0], g[1], g[2], g[3]

	s.virsh(home, "attach-interface", "bridge", "bridge", "nobr0", "--config")
	s.recorded(master, bridge, "the bridge", func(vm *ledger.VM) bool { return len(vm.Facts.Needs.Networks) > 0 })
	s.kill(bridge)
	s.vm(time.Minute, bridge, "to wait", func(v client.VM) bool { return v.Hold.Reason != "" })
	s.virsh(home, "detach-interface", "bridge", "bridge", "--config")
	s.runsFrom(bridge, 2, "/srv/bridge.img")

	s.shellOn(home, "truncate -s 1M /srv/temporary.img")
	s.virsh(home, "attach-disk", "scratch", "/srv/temporary.img", "vdb", "--live")
	s.recorded(master, scratch, "the disk", needsFile("/srv/temporary.img"))
	s.shellOn(home, "rm /srv/temporary.img")
	s.kill(scratch)
	s.vm(time.Minute, scratch, "to wait", func(v client.VM) bool { return strings.Contains(v.Hold.Detail, "--accept-changed-disks") })
	s.havenOK(home, "vm", "retry", "scratch", "--accept-changed-disks")
	if xml := s.virsh(s.runsFrom(scratch, 2, "/srv/scratch.img"), "dumpxml", "--inactive", "scratch"); strings.Contains(xml, "temporary") {
		t.Errorf("the deleted disk is in the definition: %s", xml)
	}

	// As in a package upgrade, libvirt forgets why the VM is off before the agent can see it.
	s.stopProgram(home, "havend")
	s.virsh(home, "destroy", "stopped")
	s.stopProgram(home, "libvirtd")
	s.ok(home.Start(t.Context(), "libvirtd"))
	s.ok(home.Start(t.Context(), "havend"))
	s.recorded(master, stopped, "the stop", func(vm *ledger.VM) bool { return vm.Desired == ledger.DesiredStopped })

	s.whole()
	s.havenOK(master, "disarm", "--reason", "the host is to be back first")
	s.stopProgram(home, "havend")
	s.stopProgram(home, "haven-helper")
	s.snapshotDisk(home, rebooted)
	s.ok(home.CutPower(t.Context()))
	s.ok(home.PowerOn(t.Context()))
	s.ok(home.WaitReady(t.Context()))
	s.havenOK(master, "arm")
	s.runsFrom(rebooted, 2, "/srv/rebooted.x")
	if saved, _ := filepath.Glob(home.DataDir + "/set-aside/rebooted-*.xml"); len(saved) == 0 {
		t.Error("the definition that was replaced is not saved")
	}
	if h, err := stopped.Header(); err != nil || h.Boots != 1 {
		t.Errorf("the stopped VM was started: %+v, %v", h, err)
	}
}

// stopProgram stops a program and waits until it has ended. An agent reports until then.
func (s *site) stopProgram(h *lab.Host, name string) {
	s.t.Helper()
	s.ok(h.Stop(s.t.Context(), name))
	s.eventually(time.Minute, name+" to end", func() bool {
		p, err := h.Program(s.t.Context(), name)
		return err == nil && p.PID == 0
	})
}

func (s *site) shellOn(h *lab.Host, command string) {
	s.t.Helper()
	_, err := h.Exec(s.t.Context(), "sh", "-ec", command)
	s.ok(err)
}

// snapshotDisk moves a guest to the overlay NAME.x as backup tools do, and waits until it writes there.
func (s *site) snapshotDisk(h *lab.Host, g *lab.Guest) {
	s.t.Helper()
	s.virsh(h, "snapshot-create-as", g.Name, "x", "--disk-only", "--no-metadata")
	s.eventually(time.Minute, "a write to the overlay", func() bool {
		info, err := os.Stat(filepath.Join(s.lab.ExportDir(), g.Name+".x"))
		return err == nil && info.Size() > 5<<16
	})
}

// flattenClone makes a guest a clone whose definition does not name its template, pulls the template in
// and deletes it.
func (s *site) flattenClone(master, h *lab.Host, g *lab.Guest) {
	s.t.Helper()
	clone := "/srv/" + g.Name + ".x"
	s.virsh(h, "destroy", g.Name)
	s.recorded(master, g, "the stop", func(vm *ledger.VM) bool { return vm.Desired == ledger.DesiredStopped })
	s.ok(os.WriteFile(h.Path("/run/clone.xml"), []byte(strings.NewReplacer("'raw'", "'qcow2'", g.DiskPath(), clone).Replace(g.XML)), 0o600))
	s.shellOn(h, "qemu-img create -f qcow2 -F raw -b "+g.DiskPath()+" "+clone)
	s.virsh(h, "define", "/run/clone.xml")
	s.virsh(h, "start", g.Name)
	s.recorded(master, g, "both images", func(vm *ledger.VM) bool { return needsFile(clone)(vm) && needsFile(g.DiskPath())(vm) })
	s.virsh(h, "blockpull", g.Name, "vda", "--wait")
	s.recorded(master, g, "no template", func(vm *ledger.VM) bool { return !needsFile(g.DiskPath())(vm) })
	s.shellOn(h, "rm "+g.DiskPath())
}

func needsFile(path string) func(*ledger.VM) bool {
	return func(vm *ledger.VM) bool {
		return slices.ContainsFunc(vm.Facts.Needs.Host, func(n haven.Need) bool { return n.Name == path })
	}
}

// recorded waits until the ledger's record of a guest meets a condition.
func (s *site) recorded(master *lab.Host, g *lab.Guest, what string, ok func(*ledger.VM) bool) {
	s.t.Helper()
	s.eventually(30*time.Second, "the ledger to have "+what+" of "+g.Name, func() bool { return ok(s.ledgerBackup(master).VMs[haven.VMID(g.UUID)]) })
}

// runsFrom waits until a guest runs in this epoch or a later one, checks its image and returns its host.
func (s *site) runsFrom(g *lab.Guest, epoch haven.Epoch, image string, but ...*lab.Host) *lab.Host {
	s.t.Helper()
	s.vm(2*time.Minute, g, "to run again", func(v client.VM) bool {
		return v.Epoch >= epoch && v.Phase == "owned" && v.State == haven.VMRunning
	}, but...)
	owner := s.owner(g, but...)
	if disks := s.virsh(owner, "domblklist", g.Name); !strings.Contains(disks, image) {
		s.t.Errorf("%s does not run from %s: %s", g.Name, image, disks)
	}
	return owner
}
