package sim_test

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

func TestClusterShutdownOnATerminalWaitsForGuests(t *testing.T) {
	for name, endWait := range map[string]func(*desk){
		"the guest finishes":   func(d *desk) { d.h.Machine.UserStop(d.vm(), false) },
		"the battery runs low": func(d *desk) { d.expect("haven cluster shutdown --yes", 0, "powering off") },
		"the operator forces":  func(d *desk) { d.expect("haven cluster shutdown --guest-timeout 1s", 0, "powering off") },
	} {
		t.Run(name, func(t *testing.T) {
			whenReady(t, nil, func(d *desk) {
				d.h.Machine.Deaf(true)
				output := make(chan string, 1)
				d.After(0, func() {
					code, out := d.haven("haven cluster shutdown --yes", true)
					if code != 0 {
						d.Broken("the command exits with %d", code)
					}
					output <- out
				})
				d.Sleep(6 * time.Minute)
				d.wantOnlyOn(d.h)
				d.expect("haven status", 0, "waiting for {vm} to stop", "--guest-timeout 1s")
				endWait(d)
				d.blackout(d.Hosts()...)
				if out := <-output; !strings.Contains(out, d.fill("waiting for {vm} to stop")) {
					d.Broken("the command does not name the guest: %s", out)
				}
				d.powerReturns(d.Hosts()...)
				d.wantHome(3)
			})
		})
	}
}

func TestGuestThatShutsDownAfterPlannedWork(t *testing.T) {
	endMaintenance := func(d *desk) {
		d.expect("haven maintenance on {host} --shutdown", 0)
		d.Sleep(20 * time.Second)
		d.expect("haven maintenance off {host}", 0, "asked to shut down: {vm}", "powers off within 1 h")
	}
	for name, tt := range map[string]struct {
		script  func(*desk)
		returns bool
	}{
		"maintenance": {endMaintenance, true},
		"the agent restarts": {func(d *desk) {
			endMaintenance(d)
			d.h.KillAgent()
			d.h.StartAgent()
			d.restartMaster()
		}, true},
		"a cluster shutdown is called off": {func(d *desk) {
			operate(d.Cluster, "/v1/cluster/shutdown")
			d.Sleep(20 * time.Second)
			d.expect("haven cluster start", 0)
		}, true},
		"an operator wants it off": {func(d *desk) {
			endMaintenance(d)
			d.expect("haven vm shutdown {vm}", 0)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			whenReady(t, nil, func(d *desk) {
				d.h.Machine.Deaf(true)
				tt.script(d)
				d.Sleep(7 * time.Minute)
				d.h.Machine.UserStop(d.vm(), false)
				d.Sleep(20 * time.Second)
				if runs := len(d.World.RunsOn(d.vm())) == 1; runs != tt.returns {
					d.Broken("the VM runs: %t", runs)
				}
				if !tt.returns {
					return
				}
				d.h.Machine.UserStop(d.vm(), false) // This time its user does.
				d.Calm(20 * time.Second)
				d.Ledger(func(s *ledger.State) {
					if !s.VMs[sim.VMID(d.h.N())].IsStopped() {
						d.Broken("the second stop is not its user's")
					}
				})
			})
		})
	}
}
