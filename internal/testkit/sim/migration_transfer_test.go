package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/cli/setup"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// withQuirks plays a script in which the migrations from d.h have these quirks.
func withQuirks(t *testing.T, quirks world.MigrationQuirks, script func(d *desk, vm func() client.VMDetail)) {
	whenReady(t, installed(3, setup.Plan{}), func(d *desk) {
		d.h.Machine.MoveTakes(4 * time.Second)
		d.h.Machine.SetMigrationQuirks(quirks)
		script(d, func() client.VMDetail { return get[client.VMDetail](d.Cluster, d.fill("/v1/vms/{vm}")) })
		d.h.Machine.SetMigrationQuirks(world.MigrationQuirks{})
	})
}

func TestSourceResumesAfterLostAnswer(t *testing.T) {
	withQuirks(t, world.MigrationQuirks{AnswerLost: true}, func(d *desk, vm func() client.VMDetail) {
		d.expect("haven vm migrate {vm} --wait", 1, "last answer was lost")
		d.Sleep(2 * time.Second)
		if v := vm(); v.State != haven.VMRunning || v.Owner != d.h.ID {
			d.Broken("the VM is %s on %s", v.State, v.Owner)
		}
	})
}

func TestGuestRunsDuringSourceCleanUp(t *testing.T) {
	withQuirks(t, world.MigrationQuirks{CleanUp: 30 * time.Second}, func(d *desk, vm func() client.VMDetail) {
		target := d.Master().ID
		d.expect("haven vm migrate {vm} "+string(target), cli.ExitOK)
		d.Until("the VM on its target", 10*time.Second, func() bool { return slices.Equal(d.World.RunsOn(d.vm()), []haven.HostID{target}) })
		d.h.PowerOff(false)
		d.Until("the new owner", time.Minute, func() bool { return vm().Owner == target })
		d.h.PowerOn()
	})
}

func TestVMPausedDuringMigrationStaysPaused(t *testing.T) {
	withQuirks(t, world.MigrationQuirks{UserPauses: true}, func(d *desk, vm func() client.VMDetail) {
		target := d.Master()
		d.expect("haven vm migrate {vm} --wait "+string(target.ID), cli.ExitOK, "stays paused")
		d.Sleep(time.Minute)
		if v := vm(); v.State != haven.VMPaused || v.Owner != target.ID {
			d.Broken("the VM is %s on %s", v.State, v.Owner)
		}
		id := d.vm()
		d.h = target
		d.virsh("resume", string(id))
	})
}

func TestEndlessMigrationIsGivenUpEarly(t *testing.T) {
	withQuirks(t, world.MigrationQuirks{BusyGuest: true}, func(d *desk, vm func() client.VMDetail) {
		d.expect("haven maintenance on {host} --migrate", cli.ExitOK)
		d.Sleep(20 * time.Second)
		d.expect("haven vms {vm}", cli.ExitOK, `pass \d+; the guest changes its memory too fast, and is slowed by \d+ %`)
		d.Until("the end of the migration", time.Minute, func() bool { return vm().Migration.Result != "" })
		d.expect("haven vms {vm}", cli.ExitOK, "faster than the network copies it", "slowed by 99 %", "less busy")
		d.Sleep(10 * time.Minute)
		if tries := vm().Migration.Tries; tries != 1 {
			d.Broken("the migration was tried %d times", tries)
		}
		d.expect("haven maintenance off {host}", cli.ExitOK)
	})
}
