package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// templateNumber is the number of the VM that never runs.
const templateNumber = 7

// unprotectWithTemplate makes the host's VM an unprotected one with autostart, and defines a template beside it.
func (l lifecycle) unprotectWithTemplate() {
	l.expect("haven vm unprotect {vm}", cli.ExitOK)
	l.Sleep(20 * time.Second)
	l.h.Machine.Autostart(l.vm(), true)
	l.defineTemplate(l.h, templateNumber)
	l.Sleep(10 * time.Second)
}

// loseHost cuts the power of the host and its BMC, and confirms it off.
func (l lifecycle) loseHost() {
	l.h.PowerOff(true)
	l.Sleep(time.Minute)
	l.follow("haven fence confirm {host}", true)
	l.Sleep(time.Minute)
}

func (l lifecycle) wantRunsOn(want ...*sim.Host) {
	at := l.World.RunsOn(l.vm())
	if len(at) != 1 || !slices.Contains(want, l.Host(at[0])) {
		l.Broken("the VM runs on %v", at)
	}
}

func (l lifecycle) templateNeverRan() {
	if n := l.World.Starts(sim.VMID(templateNumber)); n > 0 {
		l.Broken("the template was started %d times", n)
	}
}

// The simulator checks P1 throughout.
func TestEveryDefinitionSurvivesItsHost(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){
		"an unprotected VM and a template": func(l lifecycle) {
			l.unprotectWithTemplate()
			l.loseHost()
			l.staysOff()
			l.expect("haven vms", cli.ExitOK, `template shutoff \(host is off\) {host} no`, `{vm} shutoff \(host is off\) {host} no`)
			l.expect("haven vm show template --xml", cli.ExitOK, "<name>template</name>")
			l.expect("haven vm migrate template "+string(l.third.ID), cli.ExitOK, "stays shut off")
			l.start(l.third, l.Master())
			l.Sleep(time.Minute)
			l.expect("haven vms {vm} -o json", cli.ExitOK, `"protected": ?false`)
			home := l.Host(l.World.RunsOn(l.vm())[0])
			l.poll("its autostart", 12*time.Minute, func() bool { return l.infoOn(home).Autostart })

			l.h.PowerOn()
			l.Sleep(vms.DeferStartsFor + time.Minute)
			l.wantRunsOn(home)
			l.definedOnlyOn(home)
			l.templateNeverRan()
		},
		"a new master lists them": func(l lifecycle) {
			l.unprotectWithTemplate()
			l.loseHost()
			master := l.Master()
			master.KillAgent()
			l.Sleep(5 * time.Second)
			master.StartAgent()
			l.Sleep(time.Minute)
			l.expect("haven vms template", cli.ExitOK, "{host}", "host is off")
		},
		"not before its host is confirmed off": func(l lifecycle) {
			l.unprotectWithTemplate()
			l.h.KillAgent()
			l.Sleep(10 * time.Second)
			l.expect("haven vm start {vm}", cli.ExitRefused, "{host} does not respond")
			l.expect("haven vm migrate template", cli.ExitRefused, "{host}")
		},
		"the removal of a dead host": func(l lifecycle) {
			l.unprotectWithTemplate()
			l.loseHost()
			l.expect("haven host remove {host}", cli.ExitRefused, "template, {vm}. Add --drain .* --forget")
			l.expect("haven host remove {host} --drain", cli.ExitOK, "is removed", "!leave the cluster")
			l.staysOff()
			l.expect("haven vms template", cli.ExitOK, "!on {host}")
			l.start(l.third, l.Master())
			l.templateNeverRan()
		},
		"the removal of a live host": func(l lifecycle) {
			l.defineTemplate(l.h, templateNumber)
			l.Sleep(10 * time.Second)
			l.expect("haven host remove {host} --drain", cli.ExitOK, "is removed", "!leave the cluster")
			l.Sleep(time.Minute)
			l.expect("haven vms template", cli.ExitOK, "shutoff")
			l.templateNeverRan()
		},
		"a new system disk": func(l lifecycle) {
			l.defineTemplate(l.h, templateNumber)
			l.Sleep(10 * time.Second)
			l.h.KillAgent()
			l.h.Machine.UserUndefine(sim.VMID(templateNumber))
			l.h.LoseData()
			l.h.StartAgent()
			l.Sleep(time.Minute)
			l.expect("haven vms template", cli.ExitOK, "lost its definition")
			l.expect("haven vm migrate template "+string(l.third.ID), cli.ExitOK, "stays shut off")
			l.templateNeverRan()
		},
		"a VM that its user undefines is forgotten": func(l lifecycle) {
			l.defineTemplate(l.h, templateNumber)
			l.Sleep(10 * time.Second)
			l.h.Machine.UserUndefine(sim.VMID(templateNumber))
			l.Sleep(10 * time.Second)
			l.Ledger(func(s *ledger.State) {
				if len(s.Recorded) > 0 {
					l.Broken("the ledger has %v", s.RecordedIDs())
				}
			})
		},
		"the priority off": func(l lifecycle) {
			l.expect("haven vm set {vm} priority=off", cli.ExitOK)
			l.loseHost()
			l.staysOff()
			l.expect("haven explain {vm}", cli.ExitOK, "haven vm start {vm}")
			l.expect("haven host remove {host} --drain", cli.ExitRefused, "haven vm start")
			l.start(l.third, l.Master())
			l.expect("haven vms {vm} -o json", cli.ExitOK, `"priority": ?"off"`)
		},
	})
}

// P12: an unprotected VM with autostart still starts with its host.
func TestRecordedVMStartsWithItsHost(t *testing.T) {
	for name, tt := range map[string]struct {
		reboot func(lifecycle)
		within time.Duration
	}{
		"with a master": {func(l lifecycle) { l.h.PowerOff(false) }, time.Minute},
		"without one":   {func(l lifecycle) { l.cutAllPower() }, 3 * time.Minute},
	} {
		playLifecycles(t, map[string]func(lifecycle){name: func(l lifecycle) {
			l.unprotectWithTemplate()
			tt.reboot(l)
			l.h.PowerOn()
			l.Sleep(tt.within)
			l.wantRunsOn(l.h)
			if !l.infoOn(l.h).Autostart {
				l.Broken("its autostart is lost")
			}
			if _, how := l.World.LastRun(l.vm()); how == world.ByOrder {
				l.Broken("an order started it")
			}
			l.templateNeverRan()
			for _, h := range l.Hosts() {
				h.PowerOn()
			}
		}})
	}
}

// startElsewhere makes the VM an unprotected one with autostart, loses its host, and starts it on the host that it returns.
func (l lifecycle) startElsewhere() *sim.Host {
	l.unprotectWithTemplate()
	l.loseHost()
	l.start(l.third, l.Master())
	home := l.Host(l.World.RunsOn(l.vm())[0])
	l.poll("its autostart", 12*time.Minute, func() bool { return l.infoOn(home).Autostart })
	l.Sleep(10 * time.Second)
	return home
}

// isolateAll cuts the network between all hosts, as a router does that is down.
func (l lifecycle) isolateAll(on bool) {
	for _, h := range l.Hosts() {
		l.Isolate(h, on)
	}
}

// wantStarts checks how often the VM has been started in all.
func (l lifecycle) wantStarts(want int) {
	if got := l.World.Starts(l.vm()); got != want {
		l.Broken("the VM was started %d times, want %d; it runs on %v", got, want, l.World.RunsOn(l.vm()))
	}
}

// P1 and P12: a host that reaches no master learns from the stores whether it may make a deferred start.
func TestDeferredStartWithoutAMaster(t *testing.T) {
	const longEnough = vms.DeferStartsFor + 2*time.Minute
	bootIsolated := func(l lifecycle) {
		l.Isolate(l.h, true)
		l.h.PowerOn()
		l.Sleep(longEnough)
	}
	// blackout boots some hosts without a network, and waits as long as P12 allows.
	blackout := func(l lifecycle, boot ...*sim.Host) {
		l.cutAllPower()
		l.isolateAll(true)
		for _, h := range boot {
			h.PowerOn()
		}
		l.Sleep(3 * time.Minute)
	}
	repair := func(l lifecycle) {
		l.isolateAll(false)
		for _, h := range l.Hosts() {
			h.PowerOn()
		}
		l.Sleep(3 * time.Minute)
	}
	playLifecycles(t, map[string]func(lifecycle){
		"it runs elsewhere": func(l lifecycle) {
			home := l.startElsewhere()
			bootIsolated(l)
			repair(l)
			l.wantRunsOn(home)
			l.wantStarts(2)
			l.definedOnlyOn(home)
		},
		"it was moved and is stopped": func(l lifecycle) {
			l.unprotectWithTemplate()
			l.loseHost()
			l.move(l.third)
			bootIsolated(l)
			repair(l)
			l.staysOff()
		},
		"it is started elsewhere while its host waits": func(l lifecycle) {
			l.unprotectWithTemplate()
			l.loseHost()
			l.Isolate(l.h, true)
			l.h.PowerOn()
			l.Sleep(vms.DeferStartsFor)
			l.start(l.third, l.Master())
			l.Sleep(longEnough)
			repair(l)
			l.wantStarts(2)
		},
		"it has not moved": func(l lifecycle) {
			l.unprotectWithTemplate()
			l.loseHost()
			bootIsolated(l)
			l.wantStarts(1)
			repair(l)
			l.wantRunsOn(l.h)
		},
		"a blackout, and both hosts have it": func(l lifecycle) {
			home := l.startElsewhere()
			blackout(l, l.Hosts()...)
			l.wantRunsOn(home)
			repair(l)
			l.wantStarts(3)
			l.definedOnlyOn(home)
		},
		"a blackout, and its old host stays off": func(l lifecycle) {
			home := l.startElsewhere()
			blackout(l, home)
			l.wantRunsOn(home)
			repair(l)
			l.wantStarts(3)
		},
		"a blackout, and its new host stays off": func(l lifecycle) {
			home := l.startElsewhere()
			blackout(l, l.h)
			l.wantStarts(2)
			repair(l)
			l.wantRunsOn(home)
		},
		"a master comes after the start": func(l lifecycle) {
			l.unprotectWithTemplate()
			l.loseHost()
			blackout(l, l.h)
			l.wantRunsOn(l.h)
			for _, h := range l.Hosts() {
				l.Isolate(h, h == l.h)
				h.PowerOn()
			}
			l.Sleep(time.Minute)
			l.expect("haven vm start {vm}", cli.ExitRefused, "running or starting on {host}")
			repair(l)
			l.wantRunsOn(l.h)
			l.wantStarts(2)
		},
	})
}

func TestDeferredStartIsCancelled(t *testing.T) {
	keepsAutostart := func(l lifecycle) {
		if !l.infoOn(l.h).Autostart {
			l.Broken("its autostart is lost")
		}
	}
	playLifecycles(t, map[string]func(lifecycle){
		"by an operator": func(l lifecycle) {
			l.unprotectWithTemplate()
			l.h.PowerOff(false)
			l.h.Machine.Down(true)
			l.h.PowerOn()
			l.Sleep(time.Minute)
			l.expect("haven vms {vm}", cli.ExitOK) // The ledger has it, although its host lists no VM.
			l.h.Machine.Down(false)
			l.Until("its host to list it", time.Minute, func() bool { // Its host starts it within a second of that.
				_, out := l.haven("haven vms {vm}", false)
				return strings.Contains(out, "shutoff")
			})
			l.expect("haven vm shutdown {vm}", cli.ExitOK)
			l.Sleep(vms.DeferStartsFor)
			l.staysOff()
			keepsAutostart(l)
		},
		"by a user who starts and stops it": func(l lifecycle) {
			l.unprotectWithTemplate()
			l.cutAllPower()
			l.h.PowerOn()
			l.Sleep(time.Minute)
			l.h.Machine.UserStartDefined(l.vm())
			l.Sleep(10 * time.Second)
			l.h.Machine.UserStop(l.vm(), false)
			for _, h := range l.Hosts() {
				h.PowerOn()
			}
			l.Sleep(vms.DeferStartsFor + time.Minute)
			l.wantStarts(2)
			keepsAutostart(l)
		},
	})
}
