//go:build lab

package scenarios

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// TestRecreatedVM: after a failover, a tool such as Terraform creates the VM again on its old host,
// with the same name and disk and a new UUID. No lock stops it.
func TestRecreatedVM(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{noLocks: true})
	old := s.slave()
	db := s.guests(old, "db")[0]
	before := s.nonce(db)
	s.ok(old.CutPower(t.Context()))
	s.elsewhere(time.Minute, db, before)
	s.ok(old.PowerOn(t.Context()))
	s.back(old, db)
	home := s.owner(db)
	s.prints(old, "qemu+ssh://"+home.Name+"/system", "vm", "uri", "db", "--host-name")
	s.prints(old, "qemu+ssh://", "vm", "uri", "db")
	s.prints(old, "bd", "vm", "uri", "bd")

	const uuid = "11111111-2222-4333-8444-555555555555"
	again := strings.Replace(db.XML, db.UUID, uuid, 1)
	s.virshWith(old, "define", again)
	s.virsh(old, "start", "db")
	s.vm(time.Minute, db, "to run twice", func(v client.VM) bool { return v.Hold.Reason == haven.HoldRunsTwice })
	s.alarmed(time.Minute, "runs-twice", home)
	s.prints(old, "run on "+old.Name+": havend --destroy-copy "+uuid, "status")
	s.prints(old, uuid, "vm", "uri", "db")
	s.keepsOwner(db, func() {
		// An impatient operator presses Ctrl-C while libvirt cleans up.
		s.shellOn(old, "timeout --preserve-status -s INT 5 "+binaries+"/havend --destroy-copy "+uuid)
	})
	for _, vm := range []string{uuid, "db", "no-such-vm", ""} {
		if _, err := old.Exec(t.Context(), binaries+"/havend", "--destroy-copy", vm); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
			t.Errorf("havend --destroy-copy %q without such a copy: %v", vm, err)
		}
	}
	s.virsh(old, "undefine", uuid)
	s.vm(time.Minute, db, "to run alone", runsUnheld)

	// A transient VM opens the disk through a symbolic link, and then db crashes.
	_, err := old.Exec(t.Context(), "ln", "-s", db.DiskPath(), "/run/link.img")
	s.ok(err)
	const rescue = "21111111-2222-4333-8444-555555555555"
	s.virshWith(old, "create", strings.NewReplacer(db.UUID, rescue, "<name>db", "<name>rescue", db.DiskPath(), "/run/link.img").Replace(db.XML))
	s.crashQEMU(home, db)
	s.vm(time.Minute, db, "to wait for its disk", func(v client.VM) bool { return v.Hold.Reason == haven.HoldDiskInUse })
	s.prints(old, "run on "+old.Name+": havend --destroy-copy "+rescue, "status")
	s.prints(old, "in use by rescue on "+old.Name, "vms", db.UUID)

	// An edit of the waiting VM replaces the ledger's definition, and must not end the hold.
	s.virshWith(home, "define", strings.Replace(db.XML, ">16</memory>", ">32</memory>", 1))
	ask(s, time.Minute, client.PathVM(db.UUID), "the edit of db", func(v client.VMDetail) bool {
		return v.MemoryMiB == 32 && len(v.Needs.Writes) == 1 && v.Hold.Reason == haven.HoldDiskInUse
	})

	// Two unprotected VMs show in the status too.
	s.virshWith(home, "create", strings.NewReplacer(db.UUID, "3"+rescue[1:], "<name>db", "<name>third").Replace(db.XML))
	ask(s, time.Minute, "/v1/status", "both conflicts", func(st client.Status) bool { return len(st.ActionRequired) == 2 })
	s.prints(old, "2 VMs (rescue and third) need an operator", "status")
	s.virsh(home, "destroy", "third")
	s.virsh(old, "destroy", rescue)
	s.vm(time.Minute, db, "to run again", runsUnheld)
}

// TestSavedAndCrashingVMsShow: a host dies while one of its VMs is saved, and the other one then
// crashes five times.
func TestSavedAndCrashingVMsShow(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	victim, master := s.slave(), s.master()
	guests := s.guests(victim, "db", "web")
	db, web := guests[0], guests[1]
	s.virsh(victim, "managedsave", "db")
	s.vm(time.Minute, db, "to be stopped", func(v client.VM) bool { return v.Desired == "stopped" })
	before := s.nonce(web)
	s.ok(victim.CutPower(t.Context()))
	s.elsewhere(time.Minute, web, before)
	v := s.vm(time.Minute, web, "to run", runsUnheld, victim)
	for range 5 {
		epoch := v.Epoch
		s.crashQEMU(s.owner(web, victim), web)
		v = s.vm(2*time.Minute, web, "to run again", func(v client.VM) bool { return v.Epoch > epoch && runsUnheld(v) }, victim)
	}
	incident := string(s.incident(victim, victim).ID)
	for name, text := range map[string]string{"db": "as for a cold backup", "web": "crashed 5 times"} {
		for _, args := range [][]string{{"status"}, {"vms", name}, {"explain", name}, {"explain", incident}} {
			s.prints(master, text, args...)
		}
	}
	s.havenOK(master, "vm", "start", "db")
	s.vm(time.Minute, db, "to run", func(v client.VM) bool { return runsUnheld(v) && v.LeftSaved == nil }, victim)
}

func runsUnheld(v client.VM) bool { return !isDown(v) && v.Hold.Reason == "" }

// prints is like says, for a command that may fail.
func (s *site) prints(h *lab.Host, text string, args ...string) {
	s.t.Helper()
	if out, _ := s.haven(h, args...); !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
		s.t.Errorf("haven %v does not say %q", args, text)
	}
}

func (s *site) virshWith(h *lab.Host, verb, xml string) {
	s.t.Helper()
	_, err := h.Exec(s.t.Context(), "sh", "-c", `printf %s "$0" >/run/vm.xml`, xml)
	s.ok(err)
	s.virsh(h, verb, "/run/vm.xml")
}

func (s *site) crashQEMU(h *lab.Host, g *lab.Guest) {
	s.t.Helper()
	_, err := h.Exec(s.t.Context(), "sh", "-c", `kill -9 "$(cat "/run/libvirt/qemu/$0.pid")"`, g.Name)
	s.ok(err)
}
