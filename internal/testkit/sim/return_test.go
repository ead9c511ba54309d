package sim_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// startBallooned starts a VM that has 55 % of a host's memory.
func (d *desk) startBallooned(h *sim.Host, n int) {
	d.UserStart(h, n)
	h.Machine.UserStop(sim.VMID(n), false)
	h.Machine.UserDefine(world.XML(sim.VMID(n), fmt.Sprint("vm", n), 9000))
	if err := d.StartDefined(h, n); err != nil {
		d.Broken("start vm%d: %v", n, err)
	}
}

// untilOn waits until each of the VMs runs on the host, and nowhere else.
func (d *desk) untilOn(h *sim.Host, vms ...int) {
	d.Until(fmt.Sprintf("VMs %v on %s", vms, h.ID), 4*time.Minute, func() bool {
		return !slices.ContainsFunc(vms, func(n int) bool { return !slices.Equal(d.World.RunsOn(sim.VMID(n)), []haven.HostID{h.ID}) })
	})
}

func (d *desk) cutMains() {
	for _, h := range d.Hosts() {
		h.PowerOff(true)
	}
	d.Sleep(time.Minute)
}

// Host n runs the ballooned VMs n and n+3. Each must be back there after the script.
func TestOvercommittedVMsReturn(t *testing.T) {
	for name, script := range map[string]func(*desk){
		"blackout": func(d *desk) {
			d.await([]any{client.CauseOvercommitted}, true)
			d.expect("haven status", cli.ExitOK, `restart\.memory_percent`)
			d.cutMains()
			for _, h := range d.Hosts() {
				h.PowerOn()
			}
		},
		"hosts return minutes apart": func(d *desk) {
			d.cutMains()
			for _, h := range d.Hosts() {
				d.Sleep(2 * time.Minute)
				h.PowerOn()
			}
		},
		"room is kept from the VMs of a host that stays off": func(d *desk) {
			d.expect("haven vm set vm3 priority=highest", cli.ExitOK)
			d.expect("haven vm set vm1 start_after=vm2/delay:60", cli.ExitOK)
			d.expect("haven vm set vm4 start_after=vm1", cli.ExitOK)
			for _, h := range d.Hosts() {
				h.PowerOff(false)
			}
			d.At(1).PowerOn()
			d.At(2).PowerOn()
			d.untilOn(d.At(2), 2, 5)
			d.at = d.At(1)
			d.Sleep(30 * time.Second)
			d.expect("haven vms vm3", cli.ExitOK, "2 VMs waiting to start there again")
			d.untilOn(d.At(1), 1, 4)
			d.At(3).PowerOn()
		},
		"one host is off for a while": func(d *desk) {
			d.h.PowerOff(false)
			d.await([]any{haven.HoldCapacity}, true)
			d.h.PowerOn()
		},
		"cluster shutdown": func(d *desk) {
			d.expect("haven cluster shutdown", cli.ExitOK)
			d.blackout(d.Hosts()...)
			d.powerReturns(d.Hosts()...)
		},
		"crash": func(d *desk) { d.Crash(1) },
		"operator's start": func(d *desk) {
			d.expect("haven vm shutdown vm1 --wait", cli.ExitOK)
			d.UserStop(4)
			d.Sleep(5 * time.Second)
			d.expect("haven vm start vm1", cli.ExitOK)
			d.expect("haven vm start vm4", cli.ExitOK)
		},
		"a stopped VM's room was given away": func(d *desk) {
			d.expect("haven vm shutdown vm1 --wait", cli.ExitOK)
			d.startBallooned(d.At(1), 7)
			d.Sleep(10 * time.Second)
			d.expect("haven vm start vm1", cli.ExitRefused, "0 MiB free")
			d.expect("haven vm shutdown vm7 --wait", cli.ExitOK)
			d.expect("haven vm start vm1", cli.ExitOK)
		},
		"the policy forbids the last host": func(d *desk) {
			d.expect("haven vm set vm1 allowed_hosts="+string(d.At(2).ID), cli.ExitOK)
			d.Crash(1)
			d.await([]any{haven.HoldCapacity}, true)
			d.expect("haven vm unset vm1 allowed_hosts", cli.ExitOK)
		},
	} {
		t.Run(name, func(t *testing.T) {
			whenReady(t, func(s *sim.Scenario) { s.VMs, s.Init = 0, &setup.Plan{} }, func(d *desk) {
				for _, h := range d.Hosts() {
					d.startBallooned(h, h.N())
					d.startBallooned(h, h.N()+3)
				}
				d.Sleep(15 * time.Second)
				script(d)
				for _, h := range d.Hosts() {
					d.untilOn(h, h.N(), h.N()+3)
				}
			})
		})
	}
}
