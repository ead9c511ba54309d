//go:build lab

package scenarios

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/test/lab"
)

const pingedAddress = "10.80.0.10"

// pingedGuest starts the Linux guest web, which the operator's seat pings until the test ends.
func (s *site) pingedGuest(h *lab.Host) *lab.Guest {
	s.t.Helper()
	g := s.guest(h, lab.GuestConfig{Name: "web", Linux: &lab.Linux{Address: pingedAddress, AgentAfter: lab.Never}})
	s.t.Cleanup(s.lab.KeepPinging(pingedAddress))
	s.protected(h, g)
	return g
}

// worksOn waits until Haven says that the pinged guest works on a host, and checks that it does.
func (s *site) worksOn(h *lab.Host, g *lab.Guest, but ...*lab.Host) {
	s.t.Helper()
	s.vm(5*time.Minute, g, "to work on "+h.Name, func(v client.VM) bool {
		return string(v.Owner) == h.Name && v.State == haven.VMRunning && v.Guest.State == client.GuestWorking
	}, but...)
	s.eventually(30*time.Second, g.Name+" to answer a ping", func() bool { return s.lab.Ping(s.t.Context(), pingedAddress) == nil })
}

// failsFor waits until Haven says that a guest does not work for a reason.
func (s *site) failsFor(g *lab.Guest, reason gueststatus.Reason, but ...*lab.Host) client.VM {
	s.t.Helper()
	began := time.Now()
	v := s.vm(5*time.Minute, g, "not to work: "+string(reason), func(v client.VM) bool {
		return v.Guest.State == client.GuestNotWorking && v.Guest.Reason == string(reason)
	}, but...)
	s.t.Logf("after %s, %s does not work on %s: %s", time.Since(began).Round(time.Second), g.Name, v.Owner, v.Guest.Detail)
	return v
}

// checkFailsAndSays checks that 'haven status --check' fails, with all of the texts.
func (s *site) checkFailsAndSays(h *lab.Host, texts ...string) {
	s.t.Helper()
	out, code := s.haven(h, "status", "--check")
	out = strings.Join(strings.Fields(out), " ")
	if code == 0 || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		s.t.Errorf("the check exits with %d, and should fail with %q", code, texts)
	}
}

// guestAlarms counts the notices that a guest does not work.
func (s *site) guestAlarms(g *lab.Guest) (count int) {
	s.t.Helper()
	for _, h := range s.lab.Hosts() {
		log, err := os.ReadFile(filepath.Join(h.LogDir, "havend.log"))
		s.ok(err)
		for line := range bytes.Lines(log) {
			isAlarm := bytes.Contains(line, []byte(" kind="+recovery.KindGuestFails+" "))
			if isAlarm && bytes.Contains(line, []byte(g.Name+" on ")) {
				count++
			}
		}
	}
	return count
}

// TestGuestFaultsAreReported: a detached tap, a stopped QEMU and a loop of resets are each reported, and nothing is
// restarted or moved for them. A guest that nobody talks to stays unknown, also after a migration.
func TestGuestFaultsAreReported(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.ok(s.lab.ConnectGuests(t.Context()))
	first, second := s.slave(), s.master()
	const nic = "<interface type='bridge'><source bridge='" + lab.GuestBridge + "'/><model type='virtio'/><rom enabled='no'/></interface>"
	quiet := s.guest(first, lab.GuestConfig{Name: "quiet", Slow: true, Devices: nic})
	web := s.pingedGuest(first)
	s.protected(first, quiet)
	s.havenOK(second, "vm", "migrate", "quiet", second.Name, "--wait")
	s.worksOn(first, web)
	s.passingCheck()
	s.havenOK(second, "status", "--check")

	s.ok(first.RecreateGuestBridge(t.Context()))
	fix := s.failsFor(web, gueststatus.Detached).Guest.Fix
	if fix == "" || s.lab.Ping(t.Context(), pingedAddress) == nil {
		t.Fatalf("the guest answers outside its bridge, or the fix %q is missing", fix)
	}
	s.checkFailsAndSays(second, "web", fix)
	s.shellOn(first, fix)
	s.worksOn(first, web)
	s.havenOK(second, "status", "--check")

	s.shellOn(first, `kill -STOP "$(cat /run/libvirt/qemu/web.pid)"`)
	s.failsFor(web, gueststatus.QEMUHangs)
	s.checkFailsAndSays(second, "web", "QEMU")
	s.shellOn(first, `kill -CONT "$(cat /run/libvirt/qemu/web.pid)"`)
	s.worksOn(first, web)
	s.alone(1, web)

	s.vm(time.Minute, quiet, "to be unknown where it was moved", func(v client.VM) bool {
		return string(v.Owner) == second.Name && v.Guest.State == client.GuestUnknown
	})
	if alarms := s.guestAlarms(quiet); alarms > 0 {
		t.Errorf("a guest that nobody talks to has raised %d alarms", alarms)
	}

	resetAgain := func() {
		s.virsh(second, "reset", "quiet") // QEMU reports this as it does a guest's own reset.
		sleep.For(t.Context(), 3*time.Second)
	}
	s.eventually(3*time.Minute, "a warning about the resets", func() bool {
		resetAgain()
		return s.guestAlarms(quiet) > 0
	})
	for range 25 { // This takes longer than the pause between two notices about one host.
		resetAgain()
	}
	s.failsFor(quiet, gueststatus.Resets)
	s.checkFailsAndSays(second, "quiet")
	if alarms := s.guestAlarms(quiet); alarms != 1 {
		t.Errorf("the resets have raised %d alarms, want 1", alarms)
	}
	s.noPowerCommands()
}

// TestGuestLeavesHostsThatCutItOff: a guest restarts on a host whose firewall drops its packets, moves on, and is not
// sent there again. After a migration to a host whose switch port drops its frames, it goes back.
func TestGuestLeavesHostsThatCutItOff(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.ok(s.lab.ConnectGuests(t.Context()))
	victim, master := s.slave(), s.master()
	docker := s.but(victim, master)[0]
	web := s.pingedGuest(victim)
	s.havenOK(master, "vm", "set", "web", "preferred_hosts="+docker.Name)
	s.worksOn(victim, web)
	s.eventually(3*time.Minute, "the ledger to have the traffic of web", func() bool {
		sleep.For(t.Context(), time.Second) // Each look saves a backup.
		return s.ledgerBackup(master).VMs[haven.VMID(web.UUID)].Baseline.InUse()
	})

	s.ok(docker.DropForwardedIP(t.Context()))
	before := s.nonce(web)
	s.ok(victim.CutPower(t.Context()))
	booted := s.elsewhere(3*time.Minute, web, before)
	if at := s.owner(web, victim); at != docker {
		t.Fatalf("web has restarted on %s, and not on the host that it prefers", at.Name)
	}
	s.worksOn(master, web, victim)
	t.Logf("web works again %s after its boot", time.Since(booted.At).Round(time.Second))
	type incident struct {
		VMs []struct {
			GuestText string `json:"guest_text"`
		} `json:"vms"`
	}
	ask(s, time.Minute, "/v1/incidents/"+string(s.incident(victim, victim).ID), "the incident to say what happened", func(in incident) bool {
		return len(in.VMs) == 1 && strings.Contains(in.VMs[0].GuestText, "cut off on "+docker.Name) &&
			strings.Contains(in.VMs[0].GuestText, "worked on "+master.Name)
	}, victim)

	s.ok(victim.PowerOn(t.Context()))
	s.ok(victim.WaitReady(t.Context()))
	s.whole()
	s.havenOK(master, "maintenance", "on", master.Name, "--migrate", "--reason", "test")
	moved := s.vm(3*time.Minute, web, "to leave "+master.Name, func(v client.VM) bool { return string(v.Owner) != master.Name })
	if string(moved.Owner) != victim.Name {
		t.Fatalf("the maintenance has moved web to %s, where it was cut off", moved.Owner)
	}
	s.worksOn(victim, web)
	s.havenOK(master, "maintenance", "off", master.Name)

	s.ok(master.BlockUplink(t.Context()))
	s.havenOK(master, "vm", "migrate", "web", master.Name)
	s.vm(3*time.Minute, web, "on "+master.Name, func(v client.VM) bool { return string(v.Owner) == master.Name })
	arrived := time.Now()
	s.worksOn(victim, web)
	t.Logf("web works again %s after its migration", time.Since(arrived).Round(time.Second))
	s.alone(2, web)
}
