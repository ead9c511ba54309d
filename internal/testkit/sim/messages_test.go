package sim_test

import (
	"regexp"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// TestMessagesAreTrue compares what the commands say with what has happened.
func TestMessagesAreTrue(t *testing.T) {
	for name, script := range map[string]func(*desk){
		"a terminal asks, and placeholders are refused": func(d *desk) {
			unplugHost(d)
			d.Sleep(15 * time.Second)
			d.expect("haven fence confirm {host} --yes --reason WHY --by maria", cli.ExitUsage, `--reason "WHY" is a placeholder`)
			d.expect("haven fence confirm {host} --yes --reason unplugged --by NAME", cli.ExitUsage, `--by "NAME" is a placeholder`)
			d.expect("haven fence confirm {host} --yes --reason unplugged", cli.ExitFailed, "add --by")
			d.follow(confirmHost, true)
			d.expect("haven fence log", 0, "confirm {host} maria as root .* reason: maria")
		},
		"a host that has booted is not off": func(d *desk) {
			d.h.KillAgent()
			switchHostOff(d)
			d.Recovered(time.Minute, d.h.N())
			d.expect("haven fence confirm {host} --reason again", cli.ExitFailed, `{host} is down\. Confirmed off; has not rejoined`)
			d.expect("haven fence on {host}", 0)
			d.Sleep(30 * time.Second)
			d.expect("haven hosts", 0, "On again; has not rejoined", "!(?i)confirmed off")
			if state := onMap(d.Cluster, d.at, d.h).State; state != client.HostOnAgain {
				d.Broken("the map shows it as %s", state)
			}
		},
		"the start of a held VM": func(d *desk) {
			operate(d.Cluster, "/v1/disarm")
			d.Crash(d.h.N())
			d.Sleep(5 * time.Second)
			d.expect("haven vm start {vm}", cli.ExitRefused, "{vm} is on hold: recovery is disarmed.* haven explain {vm}$")
			d.expect("haven explain {vm}", 0, "haven arm")
		},
		"an operator's power commands": func(d *desk) {
			d.expect("haven fence off {host} --force --by maria --reason smoke", 0)
			d.Recovered(time.Minute, d.h.N())
			d.expect("haven status", 0, "maria .* powered {host} off", "!lost power|Find out why")
			sim.Kill(d.h.BMC)
			d.expect("haven fence on {host}", cli.ExitFailed, "Powering on {host} failed")
			d.After(20*time.Second, func() { sim.Revive(d.h.BMC) })
			d.expect("haven fence on {host}", 0, "Waiting .* is done")
		},
		"a new password is tested at once": func(d *desk) {
			d.Adopt()
			for _, d.h = range []*sim.Host{d.h, d.at} {
				changePassword(d)
				d.await([]any{client.CauseFenceDevice}, true)
				d.Sleep(30 * time.Second)
				d.follow("haven config set-password --host {host}", true)
				d.Sleep(3 * time.Second)
				d.expect("haven status", 0, "!refuses")
				d.expect("haven hosts {host}", 0, "!password")
			}
		},
		"the doctor's setting is accepted": func(d *desk) {
			d.Adopt()
			_, report := d.haven("haven doctor", false)
			d.expect("haven "+regexp.MustCompile(`config set '.*'`).FindString(report), 0, `fencing\.watchdog\.device`)
		},
		"a VM that was left saved": func(d *desk) {
			d.h.Machine.UserSave(d.vm())
			d.Sleep(5 * time.Second)
			adviceCase{fault: switchHostOff, run: "haven vm start {vm}"}.play(d, false)
			d.Recovered(time.Minute, d.h.N())
		},
		"a changed address": func(d *desk) {
			d.Adopt()
			d.h.KillAgent()
			d.Sleep(15 * time.Second)
			const remove = "haven host remove {host} --drain"
			d.expect("haven config set hosts.{host}.address=10.0.0.99", cli.ExitRefused, "configure the host's network first", "!host remove")
			d.expect(remove, cli.ExitRefused, "Start the agent", "!fence confirm")
			d.h.StartAgent()
			d.Sleep(15 * time.Second)
			d.expect(remove, 0, "is removed")
		},
		"a host that is gone is removed": func(d *desk) {
			d.Adopt()
			unplugHost(d)
			d.Sleep(15 * time.Second)
			d.expect("haven host remove {host}", cli.ExitRefused, confirmHost+"$")
			d.follow(confirmHost, true)
			d.Sleep(15 * time.Second)
			d.expect("haven host remove {host}", 0, "is removed")
		},
	} {
		t.Run(name, func(t *testing.T) { atDesk(t, nil, script) })
	}
}

func TestFailedVMStorageHasItsOwnTitle(t *testing.T) {
	atDesk(t, withDatastore, func(d *desk) {
		d.BreakDatastore(d.h, 1, sim.StoreFails)
		d.Sleep(90 * time.Second)
		if sent := d.mail.take(notify.KindNotReady); len(sent) != 1 || sent[0].Title != "VM storage has failed" {
			d.Broken("%+v", sent)
		}
	})
}

func TestFirstHostAddIsNoError(t *testing.T) {
	atDesk(t, func(s *sim.Scenario) { s.Founders, s.VMs = 1, 0 }, func(d *desk) {
		d.expect("haven status", 0, "Add a second host", "!missing voters")
		d.expect("haven host add {host} --bmc "+d.h.BMCAddress(1).String(), 0, `^{host} is invited\.`, "!haven: |two hosts")
	})
}
