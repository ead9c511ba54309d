package sim_test

import (
	"bytes"
	"errors"
	"regexp"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

func (l lifecycle) defineTemplate(h *sim.Host, n int) {
	h.Machine.UserDefine(world.XML(sim.VMID(n), "template", 64))
	l.Sleep(2 * time.Second)
}

func (l lifecycle) cutAllPower() {
	for _, h := range l.Hosts() {
		h.PowerOff(false)
	}
	l.Sleep(20 * time.Second)
}

func TestStartAndShutdownWait(t *testing.T) {
	slowHook := func(takes time.Duration) func(lifecycle) {
		return func(l lifecycle) {
			for n := 4; n <= 6; n++ {
				l.UserStart(l.h, n)
			}
			l.defineTemplate(l.h, 7)
			l.Sleep(5 * time.Second)
			l.expect("haven vm shutdown {vm} vm4 vm5 vm6 --wait", cli.ExitOK)
			l.h.Machine.SlowHook(takes)
			for _, name := range []string{"{vm}", "vm4", "vm5", "vm6"} {
				l.expect("haven vm start "+name, cli.ExitOK)
				l.Sleep(700 * time.Millisecond)
				l.expect("haven vms", cli.ExitOK, name+" starting")
			}
			l.Sleep(2300 * time.Millisecond)
			l.expect("haven explain template", cli.ExitOK)
			l.expect("haven vm start template --wait", cli.ExitOK, "template runs on {host}")
			l.expect("haven vms", cli.ExitOK, "{vm} running {host}", "vm4 running {host}", "vm5 running {host}", "vm6 running {host}")
		}
	}
	playLifecycles(t, map[string]func(lifecycle){
		"with a hook of 3 s":  slowHook(3 * time.Second),
		"with a hook of 10 s": slowHook(10 * time.Second),
		"for several VMs": func(l lifecycle) {
			l.expect("haven vm shutdown vm1 vn2", cli.ExitFailed, "no VM was asked", `did you mean "vm2"`, "!vm1 was asked")
			l.expect("haven vm shutdown vm1 vm2 vm1 --wait", cli.ExitOK, "vm1 is shut off", "vm2 is shut off", "!vm1 was asked.*vm1 was asked")
			l.expect("haven vm start vm1 ''", cli.ExitUsage, "empty")
			l.expect("haven vm start vm1 vm3 vm2 --wait", cli.ExitOK, "vm3 is already running", "vm1 runs on", "vm2 runs on", "!could not")
			l.expect("haven vms", cli.ExitOK, "vm1 running", "vm2 running")
		},
		"while the master fails": func(l lifecycle) {
			l.shutDown()
			l.h.Machine.SlowHook(3 * time.Second)
			l.After(time.Second, func() { l.Master().PowerOff(false) })
			l.expect("haven vm start {vm} --wait", cli.ExitOK, "{vm} runs on")
		},
		"for a start that fails and is cancelled": func(l lifecycle) {
			l.shutDown()
			refuseStarts(l.desk, errors.New("no such network"))
			l.After(8*time.Second, func() { l.expect("haven vm shutdown {vm}", cli.ExitOK) })
			l.expect("haven vm start {vm} --wait", cli.ExitFailed, "no such network", "its start was cancelled")
		},
		"for a guest that ignores the first press": func(l lifecycle) {
			l.h.Machine.Deaf(true)
			l.After(time.Second, func() { l.h.Machine.Deaf(false) })
			l.expect("haven vm shutdown {vm} --wait", cli.ExitOK, "still running after 15 s; asked its guest again", "{vm} is shut off")
			l.h.Machine.UserStartDefined(l.vm())
			l.Sleep(3 * time.Second)
			l.Crash(l.h.N())
			l.Recovered(time.Minute, l.h.N())
		},
		"no longer than the timeout": func(l lifecycle) {
			l.h.Machine.Deaf(true)
			began := time.Now()
			l.expect("haven vm shutdown {vm} --wait --timeout 15s", cli.ExitFailed, "still running after 15 s", "--force")
			if took := time.Since(began); took < 15*time.Second || took > 18*time.Second {
				l.Broken("it gave up after %s", took)
			}
		},
		"until a start withdraws the shutdown": func(l lifecycle) {
			l.h.Machine.Deaf(true)
			l.After(3*time.Second, func() {
				l.expect("haven vms {vm}", cli.ExitOK, "asked to shut down.* haven vm start {vm}")
				l.expect("haven vm start {vm}", cli.ExitOK, "is still running", "is withdrawn", "!refused")
			})
			l.expect("haven vm shutdown {vm} --wait", cli.ExitFailed, "has ended")
			if l.Operate(l.fill("/v1/vms/{vm}/shutdown"), client.Act{Again: true}) == nil {
				l.Broken("a withdrawn request was repeated")
			}
			l.Crash(l.h.N())
			l.Recovered(time.Minute, l.h.N())
		},
	})
}

func TestStoppedVMAfterItsMove(t *testing.T) {
	undefine := func(l lifecycle, name string, n int) {
		if err := l.Operate(l.fill("/v1/vms/"+name+"/migrate"), client.Act{To: l.third.ID}); err != nil || !l.third.Machine.UserUndefine(sim.VMID(n)) {
			l.Broken("it has not moved: %v", err)
		}
		l.Sleep(30 * time.Second)
		l.expect("haven vms", cli.ExitOK, "!"+name)
	}
	playLifecycles(t, map[string]func(lifecycle){
		"is forgotten when it is undefined at once": func(l lifecycle) {
			l.shutDown()
			undefine(l, "{vm}", l.h.N())
			l.defineTemplate(l.h, 7)
			undefine(l, "template", 7)
		},
		"needs no optional CD image": func(l lifecycle) {
			const iso = "/shared/install.iso"
			for _, h := range l.Hosts() {
				h.Machine.Lack(iso)
			}
			l.shutDown()
			cd := "<disk type='file' device='cdrom'><source file='" + iso + "' startupPolicy='optional'/><target dev='hdc'/><readonly/></disk></devices>"
			l.h.Machine.UserDefine(bytes.Replace(world.XML(l.vm(), l.fill("{vm}"), 64), []byte("</devices>"), []byte(cd), 1))
			l.Sleep(10 * time.Second)
			l.move(l.third)
		},
	})
}

func TestDailyMessagesAreTrue(t *testing.T) {
	playLifecycles(t, map[string]func(lifecycle){
		"one host of three is up": func(l lifecycle) {
			l.expect("haven vm show {vm} --xml", cli.ExitOK, "^<domain.*</domain>$")
			if l.Ask(l.at, l.fill("/v1/vms/{vm}/definition"), new(client.VMDefinition)) == nil {
				l.Broken("a definition was sent over the network")
			}
			l.cutAllPower()
			l.at.PowerOn()
			l.Sleep(20 * time.Second)
			l.expect("haven vms {vm}", cli.ExitOK, "{vm} was last seen on {host}", "may be out of date", "haven vm show {vm} --xml", "!recover-quorum")
			l.expect("haven vms -o json", cli.ExitOK, `"stale": ?true`)
			l.expect("haven explain {vm}", cli.ExitOK, "last known state")
			l.expect("haven vm show {vm} --xml", cli.ExitOK, "<name>{vm}</name>", "last knew: {vm} was on {host}")
			l.expect("haven vm show template --xml", cli.ExitRefused, "has no definition of")
			l.expect("haven vm show template", cli.ExitUnreachable, "knows no VM")
		},
		"a disk is missing": func(l lifecycle) {
			for _, h := range l.Hosts() {
				h.Machine.Lack(l.fill("/shared/{vm}.img"))
			}
			l.Crash(l.h.N())
			l.Sleep(15 * time.Second)
			l.haven("haven status --check", false) // It has the hosts check the disks.
			for _, line := range []string{"haven vms", "haven vms {vm}", "haven explain {vm}"} {
				out := l.expect(line, cli.ExitOK, "{vm}.img does not exist .fix: restore it", "!does not exist.*does not exist", `!\([^)]*\(`)
				if regexp.MustCompile(`.{250}`).MatchString(out) {
					l.Broken("%s has a long line", line)
				}
			}
			l.expect("haven vms --verbose", cli.ExitOK, "could not be started on")
		},
		"the power fails again before the VMs restart": func(l lifecycle) {
			for _, refusal := range []error{errors.New("storage is not ready"), nil} {
				l.cutAllPower()
				refuseStarts(l.desk, refusal)
				for _, h := range l.Hosts() {
					h.PowerOn()
				}
				l.Sleep(20 * time.Second)
			}
			l.Recovered(2*time.Minute, 1, 2, 3)
			l.Sleep(5 * time.Second)
			l.expect("haven status", cli.ExitOK, `3 VMs \(vm1, vm2 and vm3\) restarted`, "!No VM was restarted|no record")
		},
		"a BMC that refused the password fences its host": func(l lifecycle) {
			changePassword(l.desk)
			l.await([]any{client.CauseFenceDevice}, true)
			l.h.BMC.SetPassword("old password")
			l.expect("haven hosts", cli.ExitOK, "fails, auth")
			l.h.Freeze(true)
			l.Recovered(time.Minute, l.h.N())
			l.expect("haven hosts", cli.ExitOK, "!fails, auth")
			l.Sleep(time.Minute)
			l.expect("haven status --verbose", cli.ExitOK, "3 of 3 healthy", "!password")
		},
		"a host loses power four times": func(l lifecycle) {
			for range 4 {
				l.h.PowerOff(true)
				l.Sleep(10 * time.Second)
				l.h.PowerOn()
				l.Sleep(15 * time.Second)
			}
			l.expect("haven status", cli.ExitOK, "went down 4 times", "power supply of {host}", "!cables")
		},
		"explain knows every stopped VM": func(l lifecycle) {
			l.defineTemplate(l.h, 7)
			l.h.HangLibvirt(true)
			l.Sleep(5 * time.Second)
			l.expect("haven explain template", cli.ExitOK, "last seen on {host}")
			l.h.HangLibvirt(false)
			l.defineTemplate(l.third, 8)
			l.expect("haven explain template", cli.ExitRefused, "2 VMs have the name template")
		},
		"a removal names what it would lose": func(l lifecycle) {
			const lost = "defined only on {host}.*: template"
			device := "<hostdev mode='subsystem' type='pci'><source><address domain='0' bus='1' slot='0' function='0'/></source></hostdev></devices>"
			l.h.Machine.UserDefine(bytes.Replace(world.XML(sim.VMID(7), "template", 64), []byte("</devices>"), []byte(device), 1))
			l.Sleep(10 * time.Second)
			l.expect("haven host remove {host}", cli.ExitRefused, "Add --drain", lost)
			l.shutDown()
			l.h.PowerOff(false)
			l.Sleep(30 * time.Second)
			l.expect("haven host remove {host}", cli.ExitRefused, "template, {vm}. Add --drain .* --forget")
			l.expect("haven host remove {host} --drain", cli.ExitRefused, "cannot move template", "repeat this command with --forget")
			l.expect("haven host remove {host} --forget", cli.ExitOK, "is removed")
			l.expect("haven vms {vm}", cli.ExitOK)
		},
	})
}
