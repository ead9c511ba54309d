package sim_test

import (
	"slices"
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
