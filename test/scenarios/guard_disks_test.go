//go:build lab

package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/test/lab"
)

// TestStartGuardProtectsDisks: no start by hand damages a disk, also without an agent or without havend (P1, P10).
func TestStartGuardProtectsDisks(t *testing.T) {
	t.Parallel()
	s, ctx := newGuardedSite(t, enforced), t.Context()
	home, master := s.slave(), s.master()
	db := s.guests(home, "db")[0]
	stopped := func(v client.VM) bool { return v.Desired == "stopped" }

	t.Log("old saved memory")
	const first, second = lab.HostStorePath + "/first.save", lab.HostStorePath + "/second.save"
	s.virsh(home, "save", "db", first)
	s.virsh(home, "start", "db")
	s.virsh(home, "destroy", "db")
	if refusal := s.refused(home, "damage", "restore", first); !strings.Contains(refusal, "--allow-start") {
		t.Errorf("no override is offered: %s", refusal)
	}
	s.virsh(home, "start", "db")
	s.virsh(home, "save", "db", second)
	// With --bypass-cache, a child of libvirt copies the file into a pipe of 1 MiB. Unlike a real guest's memory, that
	// of the lab's guest would fit, and nobody would have the file open any more.
	_, err := home.Exec(ctx, "sh", "-c", `touch -r "$0" /run/saved && truncate -s +8M "$0" && touch -r /run/saved "$0"`, first)
	s.ok(err)
	refusals := func() int {
		log, err := os.ReadFile(filepath.Join(home.LogDir, "havend.log"))
		s.ok(err)
		return len(regexp.MustCompile("refused a start by hand.*was started again").FindAll(log, -1))
	}
	earlier := refusals()
	// After the refusal, that child dies of SIGPIPE, and libvirt returns this error in place of the hook's.
	if _, err := home.Virsh(ctx, "restore", "--bypass-cache", first); err == nil {
		t.Fatal("old memory was restored with --bypass-cache")
	}
	s.eventually(time.Minute, "the refusal in the agent's log", func() bool { return refusals() == earlier+1 })
	s.refused(home, "was started again", "restore", first) // Only now, because the log leaves out a repeated line.
	s.virsh(home, "restore", second)
	s.virsh(home, "managedsave", "db")
	s.virsh(home, "start", "db")
	s.runsAt(db, home)

	t.Log("the template of a clone that is shut off")
	const base, overlay = lab.HostStorePath + "/base.qcow2", lab.HostStorePath + "/clone.qcow2"
	_, err = home.Exec(ctx, "sh", "-c", `qemu-img create -f qcow2 "$0" 1M && qemu-img create -f qcow2 -F qcow2 -b "$0" "$1"`, base, overlay)
	s.ok(err)
	disk := func(path string) string {
		return "<disk type='file'><driver type='qcow2'/><source file='" + path + "'/><target dev='vdz' bus='virtio'/></disk>"
	}
	clone := s.guest(home, lab.GuestConfig{Name: "clone", Devices: disk(overlay)})
	s.protected(home, clone)
	s.virsh(home, "destroy", "clone")
	s.vm(time.Minute, clone, "to be stopped", stopped)
	template, err := s.lab.NewGuest(lab.GuestConfig{Name: "template", Devices: disk(base)})
	s.ok(err)
	s.ok(template.Define(ctx, master))
	s.refused(master, "is a backing file of clone", "start", "template")
	s.prints(master, "is a backing file of clone", "vm", "start", "template")

	t.Log("a new VM with the disk of db, on a host whose agent is stopped")
	other := s.hostsBut(home)[0]
	if other == master {
		other = s.hostsBut(home)[1]
	}
	s.eventually(time.Minute, "the saved list", func() bool {
		list, _ := hook.DirIn(other.DataDir).Load()
		return len(list.Disks[haven.VMID(clone.UUID)].Backing) > 0
	})
	s.ok(other.Hold(ctx, "havend"))
	s.virshWith(other, "define", strings.NewReplacer(db.UUID, "00000000-0000-4000-8000-000000000001", "<name>db", "<name>twin").Replace(db.XML))
	s.refused(other, "belongs to the protected VM db", "start", "twin")
	s.ok(other.Start(ctx, "havend"))
	s.whole()

	t.Log("without havend, the script refuses starts by hand, and Haven still migrates and restarts")
	s.hookRuns(other, "/bin/false")
	s.refused(other, "the hook cannot check", "start", "twin")
	s.virshWith(other, "define", db.XML)
	s.refused(other, "the hook cannot check", "start", "db")
	s.havenOK(master, "vm", "migrate", "db", other.Name, "--wait")
	s.runsAt(db, other)
	before := s.nonce(db)
	s.crashQEMU(other, db)
	s.eventually(time.Minute, "db to boot again", func() bool { return s.nonce(db) != before })
	s.runsAt(db, other)
}

// TestNewVMStartsOnTheDiskOfADeletedOne: a script replaces a VM without a pause, on its host or on another.
func TestNewVMStartsOnTheDiskOfADeletedOne(t *testing.T) {
	t.Parallel()
	s := newGuardedSite(t, "restart: {start_guard: enforce, protect: opt-in}")
	master, at := s.master(), s.slave()
	first := s.guest(at, lab.GuestConfig{Name: "job"})
	old := first
	define := func(n int) (*lab.Guest, string) {
		g := &lab.Guest{Name: "job", UUID: fmt.Sprintf("00000000-0000-4000-8000-%012d", n)}
		return g, strings.ReplaceAll(first.XML, first.UUID, g.UUID)
	}
	run := func(h *lab.Host, script, xml string) {
		t.Helper()
		_, err := h.Exec(t.Context(), "sh", "-c", `printf %s "$0" >/run/vm.xml && virsh -c qemu:///system "`+script+`"`, xml)
		s.ok(err)
	}
	const remove, create = "destroy job; undefine job;", "define /run/vm.xml; start job"
	for n := range 16 {
		protect, move := n%2 == 0, n%8 >= 6
		if protect {
			s.eventually(time.Minute, "the VM to be accepted for protection", func() bool {
				_, code := s.haven(master, "vm", "protect", old.UUID)
				return code == 0
			})
			s.protected(at, old)
		}
		next, xml := define(n)
		if move {
			run(at, remove, "")
			at = s.hostsBut(at)[0]
			run(at, create, xml)
		} else {
			run(at, remove+create, xml)
		}
		old = next
	}

	t.Log("a VM that still runs keeps its disk")
	_, xml := define(99)
	for _, h := range s.lab.Hosts() {
		s.virshWith(h, "define", strings.Replace(xml, "<name>job", "<name>twin", 1))
		s.refused(h, "is in use by job", "start", "twin")
	}
}
