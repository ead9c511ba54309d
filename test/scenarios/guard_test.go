//go:build lab

package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/test/lab"
	"github.com/haven-ha/haven/test/lab/uefiguest"
)

const enforced = "restart: {start_guard: enforce}"

// initSettings are what "haven init" sets, beyond what newSite does. The fence action is options.action.
const initSettings = enforced + "\nresponse: {shutdown: {restart_after: 10m, fence: true}}"

// installHooks puts the shipped hook on each host of the lab. libvirt does not know of it yet.
func (s *site) installHooks() {
	s.t.Helper()
	script, err := os.ReadFile("../../packaging/libvirt-hook")
	s.ok(err)
	for _, h := range s.lab.Hosts() {
		s.ok(os.MkdirAll(filepath.Dir(h.Path(hook.Path)), 0o755))
		s.ok(os.WriteFile(h.Path(hook.Path), script, 0o755))
		s.hookRuns(h, binaries+"/havend")
	}
}

func (s *site) hookRuns(h *lab.Host, program string) {
	s.t.Helper()
	s.ok(os.WriteFile(filepath.Join(h.ConfigDir, "libvirt-hook.conf"), []byte("HAVEND="+program+"\n"), 0o600))
}

// reloadHooks makes libvirt look for hooks, and waits until doctor is content.
func (s *site) reloadHooks() {
	s.t.Helper()
	s.ok(s.lab.Each(func(h *lab.Host) error { return h.Signal(s.t.Context(), "libvirtd", syscall.SIGHUP) }))
	s.eventually(time.Minute, "working hooks", func() bool {
		out, _ := s.lab.Host(1).Exec(s.t.Context(), binaries+"/haven", "doctor", "--all", "-o", "json")
		return strings.Contains(out, "libvirt asks Haven") && !strings.Contains(out, "start guard does not work")
	})
}

func newGuardedSite(t *testing.T, restart string) *site {
	t.Helper()
	s := newSite(t, options{noLocks: true, guarded: true, more: restart, level: "info"})
	s.whole()
	s.installHooks()
	s.reloadHooks()
	return s
}

// refused runs virsh, and returns the guard's refusal.
func (s *site) refused(h *lab.Host, why string, args ...string) string {
	s.t.Helper()
	_, err := h.Virsh(s.t.Context(), args...)
	if err == nil || !strings.Contains(err.Error(), "Haven refuses") || !strings.Contains(err.Error(), why) {
		s.t.Fatalf("%s: virsh %v: %v; want a refusal with %q", h.Name, args, err, why)
	}
	s.t.Log(err)
	return err.Error()
}

func (s *site) runsAt(g *lab.Guest, h *lab.Host, but ...*lab.Host) {
	s.t.Helper()
	s.vm(time.Minute, g, "to run on "+h.Name, func(v client.VM) bool {
		return string(v.Owner) == h.Name && v.Phase == "owned" && v.Desired == "running"
	}, but...)
}

func (s *site) stopByHand(g *lab.Guest, h *lab.Host) {
	s.t.Helper()
	s.virsh(h, "destroy", g.Name)
	s.vm(time.Minute, g, "to be stopped", func(v client.VM) bool { return v.Desired == "stopped" })
}

func (s *site) hostsBut(h *lab.Host) []*lab.Host {
	return slices.DeleteFunc(s.lab.Hosts(), func(o *lab.Host) bool { return o == h })
}

// defineAgain defines a running VM on hosts from which Haven may first remove an earlier definition.
func (s *site) defineAgain(g *lab.Guest, hosts ...*lab.Host) {
	s.t.Helper()
	s.eventually(time.Minute, "old definitions to be set aside", func() bool {
		return len(s.ledgerBackup(hosts[0]).VMs[haven.VMID(g.UUID)].LeftoverDefinitionHosts) == 0
	})
	for _, h := range hosts {
		s.ok(g.Define(s.t.Context(), h))
	}
}

// startAtOnce runs "virsh start" on several hosts at once, and returns the one start that the guard allowed.
func (s *site) startAtOnce(starts map[*lab.Host]*lab.Guest, why string) (winner *lab.Host) {
	s.t.Helper()
	var all sync.WaitGroup
	won := make(chan *lab.Host, len(starts))
	for h, g := range starts {
		all.Go(func() {
			if _, err := h.Virsh(s.t.Context(), "start", g.Name); err == nil {
				won <- h
			} else if !strings.Contains(err.Error(), why) {
				s.t.Errorf("%v; want %q", err, why)
			}
		})
	}
	if all.Wait(); len(won) != 1 {
		s.t.Fatalf("%d starts passed, want one", len(won))
	}
	return <-won
}

// TestStartRacesItself: two hosts start one stopped VM at once, with no image locks (P1).
func TestStartRacesItself(t *testing.T) {
	s := newGuardedSite(t, enforced)
	at := s.slave()
	g := s.guests(at, "db")[0]
	for i := range runs(t) {
		s.stopByHand(g, at)
		starts := map[*lab.Host]*lab.Guest{}
		for _, h := range s.hostsBut(s.lab.Host(1 + i%3)) {
			s.ok(g.Define(t.Context(), h))
			starts[h] = g
		}
		at = s.startAtOnce(starts, "it is running or starting on")
		s.runsAt(g, at)
		s.once(uint32(i+2), g)
		s.defineAgain(g, at)
	}
}

// TestStartRacesFailover: a VM's host loses power, and both survivors run "virsh start" (P1). In even
// rounds they begin at once, and in odd ones when the host is confirmed off.
func TestStartRacesFailover(t *testing.T) {
	s := newGuardedSite(t, enforced)
	g := s.guests(s.slave(), "db")[0]
	byHand := make(chan bool, 2*runs(t))
	for i := range runs(t) {
		victim, before := s.owner(g), s.nonce(g)
		s.defineAgain(g, s.hostsBut(victim)...)
		s.ok(victim.CutPower(t.Context()))
		if i%2 == 1 {
			s.vm(time.Minute, g, "to be freed", func(v client.VM) bool { return v.Phase != "owned" || string(v.Owner) != victim.Name }, victim)
		}
		var racers sync.WaitGroup
		for _, h := range s.hostsBut(victim) {
			racers.Go(func() {
				for end := time.Now().Add(time.Minute); time.Now().Before(end); {
					if _, err := h.Virsh(t.Context(), "start", g.Name); err == nil {
						byHand <- true
						return
					}
					if now, err := g.Header(); err == nil && now.Nonce != before {
						return
					}
				}
			})
		}
		racers.Wait()
		s.elsewhere(time.Minute, g, before)
		s.settled(time.Minute, victim)
		s.once(uint32(i+2), g)
		s.ok(victim.PowerOn(t.Context()))
		s.ok(victim.WaitReady(t.Context()))
		s.whole()
	}
	t.Logf("virsh won %d of %d races", len(byHand), runs(t))
}

// TestStartGuard goes through the ways to start a VM, and the failures of the guard itself.
func TestStartGuard(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t, options{noLocks: true, more: enforced}), t.Context()
	home, master := s.slave(), s.master()
	db := s.guests(home, "db")[0]
	s.prints(master, "is missing", "doctor")
	s.installHooks()
	s.prints(master, "libvirt does not call the hook", "doctor")
	warned := func(want bool) {
		s.eventually(time.Minute, "the status to follow the hook", func() bool {
			out, _ := master.Exec(ctx, binaries+"/haven", "status", "-o", "json")
			return strings.Contains(out, string(client.CauseStartGuard)) == want
		})
	}
	warned(true)
	s.reloadHooks()
	warned(false)

	t.Log("the hook stops working after its test has passed")
	s.hookRuns(home, "/nonexistent/havend")
	warned(true)
	if out, code := s.haven(master, "status", "--check"); code != 5 {
		t.Errorf("the check exits with %d: %s", code, out)
	}
	s.hookRuns(home, binaries+"/havend")
	warned(false)

	t.Log("a second copy, and a second VM on the disk")
	s.virshWith(master, "define", db.XML)
	s.refused(master, "running or starting on "+home.Name, "create", "/run/vm.xml")
	refusal := s.refused(master, "running or starting on "+home.Name, "start", "db")
	s.virshWith(master, "define", strings.NewReplacer(db.UUID, "00000000-0000-4000-8000-000000000001", "<name>db", "<name>clone").Replace(db.XML))
	s.refused(master, "in use by db on "+home.Name, "start", "clone")

	if strings.Contains(refusal, "--allow-start") {
		t.Errorf("an override is offered for a running VM: %s", refusal)
	}

	t.Log("the advised migration, and saved memory")
	s.havenOK(master, append(strings.Fields(regexp.MustCompile(`vm migrate db \w+`).FindString(refusal)), "--wait")...)
	s.runsAt(db, master)
	s.virsh(master, "managedsave", "db")
	s.virsh(master, "start", "db")
	s.defineAgain(db, home)
	const saved = lab.HostStorePath + "/db.save"
	s.virsh(master, "save", "db", saved)
	s.vm(time.Minute, db, "to be stopped", func(v client.VM) bool { return v.Desired == "stopped" })
	s.virsh(home, "restore", saved)
	s.refused(master, "running or starting on "+home.Name, "restore", saved)
	s.runsAt(db, home)

	t.Log("libvirt restarts while the agent hangs, and then without Haven's program")
	idle := s.guests(home, "idle")[0]
	s.runsAt(idle, home)
	s.stopByHand(idle, home)
	s.eventually(time.Minute, "the saved list", func() bool {
		list, _ := hook.DirIn(home.DataDir).Load()
		return list.RefusesUncheckedStart(haven.VMID(idle.UUID))
	})
	s.ok(home.Pause(ctx, "havend"))
	s.refused(home, "does not answer", "start", "idle")
	s.ok(os.RemoveAll(string(hook.DirIn(home.DataDir)))) // The copy takes its place.
	s.refused(home, "does not answer", "start", "idle")
	s.guest(home, lab.GuestConfig{Name: "unprotected"})
	for _, program := range []string{"/nonexistent/havend", binaries + "/havend"} {
		s.hookRuns(home, program)
		s.ok(home.Hold(ctx, "libvirtd"))
		s.ok(home.Start(ctx, "libvirtd"))
		s.ok(home.WaitReady(ctx))
		s.untouched(time.Second, 1, []*lab.Guest{db})
	}

	t.Log("the override without a master")
	s.ok(home.CutMgmt())
	s.ok(home.Resume(ctx, "havend"))
	override := strings.Fields(regexp.MustCompile(`havend --allow-start \S+`).FindString(s.refused(home, "no master", "start", "idle")))
	if _, err := home.Exec(ctx, binaries+"/havend", "--allow-start", "idle"); err == nil || !strings.Contains(err.Error(), "needs the VM's UUID") {
		t.Errorf("an override by name: %v", err)
	}
	_, err := home.Exec(ctx, binaries+"/"+override[0], override[1], override[2])
	s.ok(err)
	s.virsh(home, "start", "idle")
	s.ok(home.HealMgmt(ctx))
	s.eventually(time.Minute, "the audit entry", func() bool {
		out, _ := master.Exec(ctx, binaries+"/haven", "audit")
		return strings.Contains(strings.Join(strings.Fields(out), " "), "overrode the start guard for idle on "+home.Name)
	})
	s.runsAt(idle, home)
	s.once(2, idle)
}

// TestStartGuardBringsFirmware: with the default settings, a stopped VM that is started by hand on
// another host has its UEFI variables and its TPM.
func TestStartGuardBringsFirmware(t *testing.T) {
	s := newGuardedSite(t, "")
	first, second := s.slave(), s.master()
	const template = "/usr/share/OVMF/OVMF_VARS_4M.fd"
	g, err := s.lab.NewGuest(lab.GuestConfig{Name: "db", MemoryMiB: 128, Devices: "<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>"})
	s.ok(err)
	s.ok(os.WriteFile(g.Image(), uefiguest.Disk(), 0o600))
	xml := strings.NewReplacer("machine='pc'", "machine='q35'", "<boot dev='hd'/>",
		"<loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader><nvram template='"+template+"'/>").Replace(g.XML)
	s.installBootEntry(template, firmwareOn(first, g).NVRAM)
	s.virshWith(first, "define", xml)
	s.virsh(first, "start", g.Name)
	want := uefiguest.Report{Boots: 2, UEFIBoots: 2, TPMBoots: 2, TPMSecret: s.uefiBooted(g, 1).TPMSecret}
	s.replicated(first, g, true, true)
	s.virshWith(second, "define", xml)
	s.refused(second, first.Name, "start", g.Name)
	s.stopByHand(g, first)
	s.virsh(second, "start", g.Name)
	if got := s.uefiBooted(g, 2); got != want {
		t.Errorf("the guest reports %+v, want %+v", got, want)
	}
	s.replicated(second, g, true, true)
	s.alarmedNot("vm-firmware-replaced")
}

// TestAdmission: each of three hosts has room for one VM, so two may run. One does, and two more start at once.
func TestAdmission(t *testing.T) {
	meminfo, err := os.ReadFile("/proc/meminfo")
	var kib int
	if _, scanErr := fmt.Sscanf(string(meminfo), "MemTotal: %d", &kib); err != nil || scanErr != nil {
		t.Fatal(err, scanErr)
	}
	for _, mode := range []string{"enforce", "warn"} {
		t.Run(mode, func(t *testing.T) {
			s := newGuardedSite(t, fmt.Sprintf("restart: {admission: %s, memory_overhead_mib: 400, memory_reserve_mib: %d}", mode, kib>>10-700))
			home := s.slave()
			db := s.guests(home, "db")[0]
			starts := map[*lab.Host]*lab.Guest{}
			for _, h := range s.hostsBut(home) {
				starts[h], err = s.lab.NewGuest(lab.GuestConfig{Name: "on-" + h.Name})
				s.ok(err)
				s.ok(starts[h].Define(t.Context(), h))
			}
			if mode == "warn" {
				for h, g := range starts {
					s.virsh(h, "start", g.Name)
				}
				s.logged(time.Minute, "admission-warning", "there would be no room for")
				return
			}
			s.startAtOnce(starts, "there would be no room for")
			before := s.nonce(db)
			s.ok(home.CutPower(t.Context()))
			s.elsewhere(time.Minute, db, before) // A failover may take the last room.
		})
	}
}

// TestStartGuardTime prints how long starts take with and without the hook, in turns.
func TestStartGuardTime(t *testing.T) {
	s := newGuardedSite(t, enforced)
	h := s.slave()
	took := map[string][]time.Duration{}
	for i := range min(runs(t), 30) {
		for name, mode := range map[string]os.FileMode{"with": 0o755, "without": 0o644} {
			s.ok(os.Chmod(h.Path(hook.Path), mode))
			g, err := s.lab.NewGuest(lab.GuestConfig{Name: fmt.Sprint(name, i)})
			s.ok(err)
			s.ok(g.Define(t.Context(), h))
			began := time.Now()
			s.virsh(h, "start", g.Name)
			took["virsh start "+name] = append(took["virsh start "+name], time.Since(began))
			s.runsAt(g, h)
			s.crashQEMU(h, g)
			s.vm(time.Minute, g, "to restart", func(v client.VM) bool { return v.Epoch > 1 && v.Phase == "owned" })
			s.stopByHand(g, s.owner(g))
			order := s.ledgerBackup(h).VMs[haven.VMID(g.UUID)].Order
			took["order "+name] = append(took["order "+name], order.ReportedAt.Sub(order.CommittedAt))
		}
	}
	for name, all := range took {
		slices.Sort(all)
		t.Logf("%s the hook: median %s, %s to %s", name, all[len(all)/2], all[0], all[len(all)-1])
	}
}
