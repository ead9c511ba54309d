package sim_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// lifecycle is an operator who starts, stops and moves the VM of the desk's host.
type lifecycle struct {
	*desk
	third *sim.Host // neither the master nor the VM's host
}

func playLifecycles(t *testing.T, scripts map[string]func(lifecycle)) {
	t.Helper()
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
				third := slices.IndexFunc(d.Hosts(), func(h *sim.Host) bool { return h != d.at && h != d.h })
				d.at = d.Hosts()[third]
				script(lifecycle{d, d.at})
			})
		})
	}
}

func (l lifecycle) shutDown() {
	l.expect("haven vm shutdown {vm} --wait", cli.ExitOK, "{vm} is shut off")
}

func (l lifecycle) move(to *sim.Host) {
	l.expect("haven vm migrate {vm} "+string(to.ID), cli.ExitOK, "is on "+string(to.ID)+", and stays shut off")
}

// start starts the VM, which must then run on one of the hosts.
func (l lifecycle) start(on ...*sim.Host) {
	l.expect("haven vm start {vm}", cli.ExitOK)
	l.Sleep(10 * time.Second)
	if at := l.World.RunsOn(l.vm()); len(at) != 1 || !slices.Contains(on, l.Host(at[0])) {
		l.Broken("the VM runs on %v", at)
	}
}

// staysOff checks for a minute that the VM has had only its first start.
func (l lifecycle) staysOff() {
	l.Sleep(time.Minute)
	if at, starts := l.World.RunsOn(l.vm()), l.World.Starts(l.vm()); len(at) > 0 || starts != 1 {
		l.Broken("the VM runs on %v, and was started %d times", at, starts)
	}
}

func (l lifecycle) infoOn(h *sim.Host) haven.VMInfo {
	inv, _ := h.Machine.Hypervisor().Inventory(context.Background())
	info, _ := inv.Find(l.vm())
	return info
}

func (l lifecycle) definedOnlyOn(want *sim.Host) {
	for _, h := range l.Hosts() {
		if defined := l.infoOn(h).Persistent; defined != (h == want) {
			l.Broken("the VM is defined on %s: %t", h.ID, defined)
		}
	}
}

func TestOperatorStartsVM(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){
		"on its own host": func(l lifecycle) {
			l.expect("haven vm start {vm}", cli.ExitOK, "already running on {host}")
			l.expect("haven vm shutdown {vm} --force", cli.ExitOK, "powered off")
			l.start(l.h)
			l.expect("haven audit", cli.ExitOK, "started {vm}", "the shutdown of {vm}, with --force")
			l.expect("haven events", cli.ExitOK, "!restarted|unexpectedly")
			l.Crash(l.h.N())
			l.Recovered(time.Minute, l.h.N())
		},
		"edited on a host in maintenance": func(l lifecycle) {
			l.shutDown()
			l.expect("haven maintenance on {host}", cli.ExitOK)
			l.h.Machine.UserDefine(world.XML(l.vm(), l.fill("{vm}"), 768))
			l.start(l.third, l.Master())
			if got := l.infoOn(l.third).MemoryMiB + l.infoOn(l.Master()).MemoryMiB; got != 768 {
				l.Broken("it has %d MiB", got)
			}
		},
		"with saved memory": func(l lifecycle) {
			l.h.Machine.UserSave(l.vm())
			l.Sleep(3 * time.Second)
			l.expect("haven vm migrate {vm}", cli.ExitRefused, "its memory is saved on {host}")
			l.expect("haven host remove {host} --drain", cli.ExitRefused, "its memory is saved")
			l.start(l.h)
			if _, how := l.World.LastRun(l.vm()); how == world.ByOrder {
				l.Broken("an order discarded its memory")
			}
		},
		"with the priority off": func(l lifecycle) {
			l.expect("haven vm set {vm} priority=off", cli.ExitOK)
			l.shutDown()
			l.start(l.h)
		},
		"not while its host is silent": func(l lifecycle) {
			l.shutDown()
			l.h.KillAgent()
			l.expect("haven vm start {vm}", cli.ExitRefused, "{host} does not respond")
			l.expect("haven vm migrate {vm}", cli.ExitRefused, "{host} does not respond")
		},
		"not while a silent host may run it unprotected": func(l lifecycle) {
			l.third.Machine.UserDefine(world.XML(sim.VMID(7), "loose", 64))
			l.h.KillAgent()
			l.Sleep(10 * time.Second)
			for _, verb := range []string{"start", "shutdown", "migrate"} {
				l.expect("haven vm "+verb+" loose", cli.ExitRefused, "may be running on {host}")
			}
		},
		"and cancels a start that keeps failing": func(l lifecycle) {
			l.shutDown()
			for _, h := range l.Hosts() {
				h.Machine.Refuse(errors.New("no such network"))
			}
			l.expect("haven vm start {vm}", cli.ExitOK)
			l.Sleep(8 * time.Second)
			l.shutDown()
			for _, h := range l.Hosts() {
				h.Machine.Refuse(nil)
			}
			l.staysOff()
			l.start(l.h)
		},
		"that has never run, unless that is unsafe": func(l lifecycle) {
			define := func(h *sim.Host, n int, name, from, to string) {
				h.Machine.UserDefine(bytes.Replace(world.XML(sim.VMID(n), name, 64), []byte(from), []byte(to), 1))
			}
			define(l.h, 7, "new", "", "")
			define(l.h, 8, "twice", "", "")
			define(l.third, 8, "twice", "", "")
			define(l.third, 9, "copy", "copy.img", l.fill("{vm}.img"))
			define(l.h, 10, "cloud", "<devices>", "<metadata><i xmlns='http://openstack.org/xmlns/libvirt/nova/1.1'/></metadata><devices>")
			l.Sleep(10 * time.Second)
			l.expect("haven vm start twice", cli.ExitRefused, "which definition is the newest")
			l.expect("haven vm start copy", cli.ExitRefused, "in use by {vm}")
			for _, verb := range []string{"start", "shutdown", "migrate"} {
				l.expect("haven vm "+verb+" cloud", cli.ExitRefused, "belongs to OpenStack Nova")
			}
			l.expect("haven vm start new", cli.ExitOK)
			l.Sleep(10 * time.Second)
			l.expect("haven vms new -o json", cli.ExitOK, `"protected": ?true`, `"state": ?"running"`)
		},
	})
}

func TestOperatorShutsVMDown(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){
		"whose guest ignores that": func(l lifecycle) {
			l.h.Machine.Deaf(true)
			l.expect("haven vm shutdown {vm} --wait", cli.ExitFailed, "still running after 5 min.* --force")
			l.Sleep(5 * time.Second)
			l.h.PowerOff(false)
			l.Recovered(time.Minute, l.h.N())
		},
		"whose guest ignores that while its agent is down": func(l lifecycle) {
			l.h.Machine.Deaf(true)
			l.expect("haven vm shutdown {vm}", cli.ExitOK)
			l.h.KillAgent()
			l.Sleep(5*time.Minute + 10*time.Second)
			l.h.PowerOff(false)
			l.Recovered(2*time.Minute, l.h.N())
		},
		"whose host refuses that": func(l lifecycle) {
			l.h.Machine.RefuseShutdowns(errors.New("cannot acquire state change lock"))
			l.expect("haven vm shutdown {vm}", cli.ExitRefused, "state change lock")
			l.expect("haven audit -o json", cli.ExitOK, `"outcome": ?"failed"`, "state change lock")
			l.h.PowerOff(false)
			l.Recovered(time.Minute, l.h.N())
		},
		"that is paused": func(l lifecycle) {
			l.h.Machine.Pause(l.vm(), "user")
			l.shutDown()
			l.expect("haven vm shutdown {vm}", cli.ExitOK, "already shut off")
		},
		"that crashes on its way down": func(l lifecycle) {
			l.expect("haven vm shutdown {vm}", cli.ExitOK)
			l.h.Machine.UserStop(l.vm(), true)
			l.staysOff()
		},
		"whose host dies before it reports the stop": func(l lifecycle) {
			l.Once(func(e sim.Event) bool { return e.What == sim.What(world.VMEnds) }, func(sim.Event) { l.After(0, func() { l.h.PowerOff(false) }) })
			l.haven("haven vm shutdown {vm} --force", false)
			l.staysOff()
		},
		"that ignored a maintenance": func(l lifecycle) {
			l.h.Machine.Deaf(true)
			l.expect("haven maintenance on {host} --shutdown", cli.ExitOK)
			l.Sleep(5 * time.Second)
			l.expect("haven vm shutdown {vm} --force --wait", cli.ExitOK)
			l.expect("haven maintenance off {host}", cli.ExitOK)
			l.staysOff()
		},
	})
}

func TestOperatorMovesStoppedVM(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){
		"back and forth": func(l lifecycle) {
			l.expect("haven vm shutdown {vm} --force", cli.ExitOK)
			l.move(l.third)
			l.move(l.h)
			l.move(l.third)
			l.staysOff()
			l.definedOnlyOn(l.third)
			l.start(l.third)
		},
		"that was waiting for a migration": func(l lifecycle) {
			l.expect("haven maintenance on "+string(l.third.ID), cli.ExitOK)
			l.After(5*time.Second, func() { l.h.Machine.UserStop(l.vm(), false) })
			l.expect("haven vm migrate {vm} --when-possible --wait "+string(l.third.ID), cli.ExitFailed, "shut off before it could migrate")
			l.move(l.Master())
		},
		"that is unprotected": func(l lifecycle) {
			l.expect("haven vm unprotect {vm}", cli.ExitOK)
			l.Sleep(20 * time.Second)
			l.h.Machine.Autostart(l.vm(), true)
			l.shutDown()
			l.move(l.third)
			l.staysOff()
			l.definedOnlyOn(l.third)
			if !l.infoOn(l.third).Autostart {
				l.Broken("its autostart is lost")
			}
			l.start(l.third)
		},
		"past a host that has its name": func(l lifecycle) {
			l.shutDown()
			l.third.Machine.UserDefine(world.XML(sim.VMID(7), l.fill("{vm}"), 64))
			l.expect(fmt.Sprintf("haven vm migrate %s %s", l.vm(), l.third.ID), cli.ExitRefused, "another VM there is named {vm}")
			l.expect(fmt.Sprintf("haven vm migrate %s", l.vm()), cli.ExitOK, "is on "+string(l.Master().ID))
		},
		"past a host that lacks its network filter": func(l lifecycle) {
			l.shutDown()
			nic := "<interface type='ethernet'><filterref filter='clean-traffic'/></interface></devices>"
			l.h.Machine.UserDefine(bytes.Replace(world.XML(l.vm(), l.fill("{vm}"), 64), []byte("</devices>"), []byte(nic), 1))
			l.Sleep(10 * time.Second)
			l.third.Machine.LackFilters(true)
			l.expect("haven vm migrate {vm} "+string(l.third.ID), cli.ExitRefused, "clean-traffic")
			l.expect("haven host remove {host} --drain", cli.ExitOK, "is removed")
			l.definedOnlyOn(l.Master())
		},
		"in a drain": func(l lifecycle) {
			l.shutDown()
			l.expect("haven host remove {host}", cli.ExitRefused, "Add --drain to move them")
			l.expect("haven host remove {host} --drain", cli.ExitOK, "is removed")
			l.staysOff()
			if l.infoOn(l.h).Persistent {
				l.Broken("the removed host keeps its definition")
			}
			l.start(l.third, l.Master())
		},
		"in the drain of a dead host": func(l lifecycle) {
			l.shutDown()
			l.h.PowerOff(true)
			l.Sleep(time.Minute)
			l.follow("haven fence confirm {host}", true)
			l.Sleep(time.Minute)
			l.expect("haven host remove {host} --drain", cli.ExitOK, "is removed")
			l.staysOff()
			l.start(l.third, l.Master())
		},
		"without its CD image only if its host is dead": func(l lifecycle) {
			const iso = "/shared/install.iso"
			l.third.Machine.Lack(iso)
			l.shutDown()
			cd := "<disk type='file' device='cdrom'><source file='" + iso + "'/><target dev='hdc'/><readonly/></disk></devices>"
			l.h.Machine.UserDefine(bytes.Replace(world.XML(l.vm(), l.fill("{vm}"), 64), []byte("</devices>"), []byte(cd), 1))
			l.Sleep(10 * time.Second)
			l.expect("haven vm migrate {vm} "+string(l.third.ID), cli.ExitRefused, "change-media")
			l.h.PowerOff(false)
			l.Sleep(time.Minute)
			l.move(l.third)
		},
	})
}

// The simulator checks P1 and P10 throughout. Whatever became of the request, the VM must be able to run.
func TestLifecycleSurvivesInterruptions(t *testing.T) {
	faults := map[string]func(lifecycle){
		"the master dies":       func(l lifecycle) { l.Master().PowerOff(false) },
		"its host dies":         func(l lifecycle) { l.h.PowerOff(false) },
		"virsh start at home":   func(l lifecycle) { _ = l.StartDefined(l.h, l.h.N()) },
		"virsh start elsewhere": func(l lifecycle) { _ = l.GuardedStart(l.third, l.h.N()) },
	}
	delays := []time.Duration{4, 0, 1, 2, 3, 6, 8, 12, 20, 200}
	if testing.Short() {
		delays = delays[:1]
	}
	scripts := map[string]func(lifecycle){}
	for _, verb := range []string{"start", "migrate"} {
		for name, fault := range faults {
			for _, delay := range delays {
				scripts[fmt.Sprintf("%s, %s after %d ms", verb, name, delay)] = func(l lifecycle) {
					l.shutDown()
					l.After(delay*time.Millisecond, func() { fault(l) })
					l.haven("haven vm "+verb+" {vm}", false)
					l.Sleep(time.Minute)
					stopped := false
					l.Ledger(func(s *ledger.State) { stopped = s.VMs[l.vm()].IsStopped() })
					if stopped {
						l.start(l.Hosts()...)
					}
					l.Recovered(time.Minute, l.h.N())
				}
			}
		}
	}
	playLifecycles(t, scripts)
}

func TestVMSetPrintsTheNewReadiness(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.expect("haven vm set {vm} allowed_hosts={host},absent --force", cli.ExitOK, "Failover:? not ready")
		d.expect("haven vm unset {vm} allowed_hosts", cli.ExitOK, "Failover:? ready")
		d.expect("haven vm set {vm} priority=off", cli.ExitOK, "!Failover:? ready")
	})
}

func TestRefusedRevertIsNoCrash(t *testing.T) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.h.Machine.UserStop(d.vm(), false)
		_ = d.h.Machine.HookedStart(d.vm(), nil, func(haven.VMInfo, []byte) error { return errors.New("refused") })
		d.Sleep(10 * time.Second)
		d.Recovered(time.Minute, d.h.N())
		d.expect("haven vms {vm}", cli.ExitOK, "!(?i)crash")
		d.expect("haven events", cli.ExitOK, "a snapshot revert")
	})
}
