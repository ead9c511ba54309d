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

// TestOthersWork: Haven leaves alone what a cloud manager or an operator does with libvirt.
func TestOthersWork(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.whole()
	home, master := s.slave(), s.master()
	nova := s.guest(home, lab.GuestConfig{Name: "nova", Metadata: `<nova:instance xmlns:nova="http://openstack.org/xmlns/libvirt/nova/1.1"/>`})
	own := s.guest(home, lab.GuestConfig{Name: "own", Slow: true})
	s.protected(home, own)
	v := s.vm(30*time.Second, nova, "listed", func(v client.VM) bool { return v.State == haven.VMRunning })
	if v.Protected || v.Manager != haven.ManagerNova || !strings.Contains(v.Why, "OpenStack Nova") {
		t.Errorf("Nova's guest is shown as %+v", v)
	}
	if out, code := s.haven(master, "vm", "protect", "nova"); code == 0 || !strings.Contains(out, "belongs to OpenStack Nova") {
		t.Errorf("haven vm protect: exit %d\n%s", code, out)
	}

	// Nova prepares an evacuation, and an operator moves a VM cold.
	s.ok(nova.Define(t.Context(), master))
	s.ok(own.Destroy(t.Context(), home))
	s.vm(30*time.Second, own, "stopped", func(v client.VM) bool { return v.Desired == "stopped" })
	s.ok(own.Define(t.Context(), master))
	// Once a VM that was started later is protected there, the master has seen both definitions.
	s.protected(master, s.guest(master, lab.GuestConfig{Name: "later", Slow: true}))
	_, err := master.Virsh(t.Context(), "start", own.Name)
	s.ok(err)
	s.vm(30*time.Second, own, "followed", func(v client.VM) bool { return string(v.Owner) == master.Name && v.Desired == "running" })
	if _, err := nova.State(t.Context(), master); err != nil {
		t.Errorf("Nova's definition on its target: %v", err)
	}

	// Only the writes of Nova's guest show that its host lives. The master learns its disks a few seconds after its start.
	s.eventually(30*time.Second, "the ledger to have the disks of Nova's guest", func() bool {
		guests := s.ledgerBackup(master).Hosts[haven.HostID(home.Name)].Guests
		return len(guests) == 1 && guests[0].SHA != ""
	})
	s.ok(home.Pause(t.Context(), "haven-helper"))
	s.ok(home.Pause(t.Context(), "havend"))
	s.ok(home.CutMgmt())
	s.verdict(time.Minute, home, haven.VerdictUnreachable, home)
	s.noPowerCommands()
}
