package sim_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// replug pulls the plug of the desk's host, and puts it back.
func (d *desk) replug() {
	d.h.PowerOff(true)
	d.Sleep(time.Second)
	d.h.PowerOn()
}

func TestAdviceForTiedVMKeepsItStarting(t *testing.T) {
	followAdvice := func(l lifecycle) {
		const advice = "haven vm set {vm} allowed_hosts={host}"
		l.h.Machine.Autostart(l.vm(), true)
		l.await([]any{client.CauseNoSuitableHost}, true)
		l.expect("haven status", cli.ExitOK, advice, "!priority=off")
		l.expect("haven vms", cli.ExitOK, "!priority=off")
		l.expect(advice, cli.ExitOK)
		l.untilReady()
		l.expect("haven status --check", cli.ExitOK)
		l.replug()
		l.untilOn(l.h, l.h.N())
	}
	playLifecycles(t, map[string]func(lifecycle){
		"local disk": func(l lifecycle) {
			definition := bytes.Replace(l.Definition(l.h.N()), []byte(sim.Pool+"/"), []byte(sim.LocalImages), 1)
			disks, err := world.DiskPaths(definition)
			if err != nil {
				l.Broken("%v", err)
			}
			for _, h := range l.allBut(l.h) {
				h.Machine.Lack(disks...)
			}
			l.shutDown()
			l.h.Machine.UserDefine(definition)
			l.start(l.h)
			l.haven("haven plan --fail {host}", false) // It checks the other hosts at once.
			followAdvice(l)
		},
		"network card of the host": func(l lifecycle) {
			const card = "<hostdev mode='subsystem' type='pci'><source><address domain='0' bus='3' slot='0' function='0'/></source></hostdev>"
			l.shutDown()
			l.h.Machine.UserDefine(bytes.Replace(l.Definition(l.h.N()), []byte("</devices>"), []byte(card+"</devices>"), 1))
			l.start(l.h)
			followAdvice(l)
		},
		"the headline names the priority off": func(l lifecycle) {
			l.expect("haven vm set {vm} priority=off", cli.ExitOK)
			l.replug()
			l.Sleep(time.Minute)
			l.expect("haven status", cli.ExitOK, "^[^.]*1 VM is down: {vm} has the priority off", "allowed_hosts", "!recovery is turned off")
		},
	})
}

// unprotectAndReplug pulls the plug just before the host would restore the VM's autostart.
func unprotectAndReplug(d *desk) {
	d.h.Machine.Autostart(d.vm(), true)
	d.Sleep(5 * time.Second)
	d.expect("haven vm unprotect {vm}", cli.ExitOK, "Protected no", "restores that in about 10 s")
	d.Sleep(9 * time.Second)
	d.replug()
}

func TestUnprotectRestoresAutostartOrWarns(t *testing.T) {
	lost := []any{client.CauseAutostartLost}
	playLifecycles(t, map[string]func(lifecycle){
		"the plug is pulled afterwards": func(l lifecycle) {
			unprotectAndReplug(l.desk)
			l.await(lost, true)
			l.replug()
			l.Sleep(time.Minute)
			l.expect("haven status", cli.ExitOK, "{vm} is not protected and no longer starts with its host", "virsh autostart {vm}")
			l.h.Machine.Autostart(l.vm(), true)
			l.await(lost, false)
		},
		"the plug was pulled before": func(l lifecycle) {
			l.h.Machine.Autostart(l.vm(), true)
			l.Sleep(5 * time.Second)
			l.h.PowerOff(true)
			l.Sleep(10 * time.Second)
			l.expect("haven vm unprotect {vm}", cli.ExitOK, "Protected ending", "its autostart stays off until")
			l.h.PowerOn()
			l.poll("the autostart", 2*time.Minute, func() bool { return l.infoOn(l.h).Autostart })
		},
	})
}
