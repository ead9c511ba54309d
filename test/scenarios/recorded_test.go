//go:build lab

package scenarios

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// TestDefinitionsSurviveTheirHost: a host dies with an unprotected VM that has autostart, and a template that never
// ran. An operator starts the one and moves the other, and the host starts neither when it returns (P1).
func TestDefinitionsSurviveTheirHost(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	ctx, victim, master := t.Context(), s.slave(), s.master()
	vm := s.guests(victim, "lab")[0]
	s.havenOK(master, "vm", "unprotect", "lab")
	s.vm(time.Minute, vm, "to be unprotected", func(v client.VM) bool { return !v.Protected })
	template, err := s.lab.NewGuest(lab.GuestConfig{Name: "template"})
	s.ok(err)
	s.ok(template.Define(ctx, victim))
	s.eventually(time.Minute, "the boot gate to list both as unprotected", func() bool {
		list, err := victim.Exec(ctx, "cat", lab.HostDataDir+"/taken-over.json")
		return err == nil && strings.Count(list, `"recorded"`) == 2
	})
	s.virsh(victim, "autostart", "lab")
	s.eventually(time.Minute, "the backup to have the autostart", func() bool {
		record := s.ledgerBackup(master).Recorded[haven.VMID(vm.UUID)]
		return record != nil && record.Autostart
	})

	before := s.nonce(vm)
	s.ok(victim.CutPower(ctx))
	for _, g := range []*lab.Guest{vm, template} {
		s.vm(2*time.Minute, g, "to be listed with its host off", func(v client.VM) bool { return v.Reason == client.ReasonHostOff }, victim)
	}
	s.havenOK(master, "vm", "migrate", "template", master.Name)
	s.havenOK(master, "vm", "start", "lab", "--wait")
	s.elsewhere(time.Minute, vm, before)

	s.ok(victim.PowerOn(ctx))
	s.ok(victim.WaitReady(ctx))
	s.whole()
	s.eventually(time.Minute, "the old definitions to be set aside", func() bool { return s.virsh(victim, "list", "--all", "--name") == "" })
	s.once(2, vm)
	now := s.vm(time.Minute, vm, "to run unprotected", func(v client.VM) bool { return v.State == haven.VMRunning && !v.Protected })
	home := s.lab.Hosts()[slices.IndexFunc(s.lab.Hosts(), func(h *lab.Host) bool { return h.Name == string(now.Owner) })]
	s.eventually(3*time.Minute, "its autostart on its new host", func() bool { return !autostartOff.MatchString(s.virsh(home, "dominfo", "lab")) })
	if state := s.virsh(master, "domstate", "template"); state != "shut off" {
		t.Errorf("the template is %s", state)
	}
}
