package sim_test

import (
	"errors"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// withTwoLargeVMs runs a script on a cluster in which the hosts home and other have room for one large VM each,
// and run vm1 and vm2. The master has room for none.
func withTwoLargeVMs(t *testing.T, script func(d *desk, home, other *sim.Host)) {
	t.Helper()
	whenReady(t, func(s *sim.Scenario) { s.VMs, s.Init = 0, &setup.Plan{} }, func(d *desk) {
		hosts := d.allBut(d.at)
		d.at.Machine.Memory(4096)
		d.startBallooned(hosts[0], 1)
		d.startBallooned(hosts[1], 2)
		d.Sleep(20 * time.Second)
		script(d, hosts[0], hosts[1])
	})
}

// crashWithoutRestart crashes vm1 while it has the priority off, so that no room is kept for it.
func (d *desk) crashWithoutRestart() {
	d.expect("haven vm set vm1 priority=off", cli.ExitOK)
	d.Crash(1)
	d.Sleep(20 * time.Second)
}

func TestGivenUpVMStartsOnTheHostThatRejoins(t *testing.T) {
	withTwoLargeVMs(t, func(d *desk, home, other *sim.Host) {
		refuseStarts(d, errors.New("never"))
		d.Crash(1)
		d.poll("Haven to give vm1 up", 30*time.Minute, func() (gaveUp bool) {
			d.Ledger(func(s *ledger.State) { gaveUp = s.VMs[sim.VMID(1)].GaveUp != nil })
			return gaveUp
		})
		refuseStarts(d, nil)
		other.Freeze(true)
		d.untilOn(home, 2)
		d.untilOn(other, 1)
	})
}

func TestVMThatLostItsRoomNeedsFreeMemory(t *testing.T) {
	for name, takeRoom := range map[string]func(d *desk, home, other *sim.Host){
		"to a failover": func(d *desk, home, other *sim.Host) {
			other.PowerOff(false)
			d.untilOn(home, 2)
		},
		"to a migration": func(d *desk, home, other *sim.Host) {
			d.expect("haven vm migrate vm2 "+string(home.ID), cli.ExitOK)
			d.untilOn(home, 2)
			d.Sleep(5 * time.Second)
			other.PowerOff(false)
		},
		"to a failover, and then the host reboots": func(d *desk, home, other *sim.Host) {
			other.PowerOff(false)
			d.untilOn(home, 2)
			d.Sleep(5 * time.Second)
			home.Panic()
			d.untilOn(home, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withTwoLargeVMs(t, func(d *desk, home, other *sim.Host) {
				d.crashWithoutRestart()
				takeRoom(d, home, other)
				d.Sleep(30 * time.Second)
				d.expect("haven vm unset vm1 priority", cli.ExitOK)
				d.await([]any{haven.HoldCapacity}, true)
				other.PowerOn()
				d.untilOn(other, 1)
				d.untilOn(home, 2)
			})
		})
	}
}

func TestVMThatLostItsRoomToAnOperatorsStartNeedsFreeMemory(t *testing.T) {
	withTwoLargeVMs(t, func(d *desk, home, other *sim.Host) {
		d.expect("haven vm shutdown vm2 --wait", cli.ExitOK)
		d.crashWithoutRestart()
		d.expect("haven vm set vm2 allowed_hosts="+string(home.ID), cli.ExitOK)
		d.expect("haven vm start vm2", cli.ExitOK)
		d.untilOn(home, 2)
		d.expect("haven vm unset vm1 priority", cli.ExitOK)
		d.untilOn(other, 1)
	})
}

// P12: vm1 and vm3 overcommit their host, and the other host has room.
func TestVMReturnsIfNobodyTookItsRoom(t *testing.T) {
	withTwoLargeVMs(t, func(d *desk, home, _ *sim.Host) {
		d.expect("haven vm shutdown vm2 --wait", cli.ExitOK)
		d.startBallooned(home, 3)
		d.Sleep(20 * time.Second)
		d.crashWithoutRestart()
		d.Crash(3)
		d.untilOn(home, 3)
		d.expect("haven vm unset vm1 priority", cli.ExitOK)
		d.untilOn(home, 1, 3)
	})
}

// The standing check fails this script if vm1 goes to the host that it prefers.
func TestFailoverOverfillsNoHost(t *testing.T) {
	withTwoLargeVMs(t, func(d *desk, home, other *sim.Host) {
		d.at.Machine.Memory(16384)
		d.expect("haven vm set vm1 preferred_hosts="+string(other.ID), cli.ExitOK)
		home.PowerOff(false)
		d.Recovered(time.Minute, 1)
	})
}
