package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

const startAllowed = "<nil>"

func (s diskSite) wantStart(err error, want string) {
	if !strings.Contains(fmt.Sprint(err), want) {
		s.Broken("the start by hand gave %v, want %q", err, want)
	}
	s.Sleep(3 * time.Second)
}

// defineOnMaster leaves the running VM's present definition on the master.
func (s diskSite) defineOnMaster() *sim.Host {
	s.wantStart(s.GuardedStart(s.Master(), s.home.N()), "running or starting")
	return s.Master()
}

func (s diskSite) unprotectVM() {
	s.wantStart(s.Operate(client.PathVM(string(s.vm))+"/policy", client.VMAct{By: "op", Protect: "no"}), startAllowed)
	s.Sleep(20 * time.Second)
}

func (s diskSite) shutDownVM() {
	for _, id := range s.World.RunsOn(s.vm) {
		s.Host(id).Machine.UserStop(s.vm, false)
	}
	s.Sleep(3 * time.Second)
}

// P10 holds for starts by hand, and the right start passes afterwards.
func TestStartsFromOldStateAreRefused(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]func(s diskSite, n int){
		"definition on another host": func(s diskSite, n int) {
			other := s.defineOnMaster()
			s.change(world.Copy)
			s.shutDownVM()
			s.wantStart(s.StartDefined(other, n), "run: virsh define")
			s.wantStart(s.GuardedStart(other, n), startAllowed)
		},
		"definition on the old host after a failover": func(s diskSite, n int) {
			s.home.PowerOff(false)
			s.expect("")
			s.ChangeDisk(n, world.Snapshot)
			s.shutDownVM()
			s.home.PowerOn()
			s.Sleep(time.Minute)
			s.wantStart(s.StartDefined(s.home, n), "run: virsh define")
			s.wantStart(s.GuardedStart(s.home, n), startAllowed)
		},
		"snapshot that only the storage shows": func(s diskSite, n int) {
			other := s.defineOnMaster()
			s.change(world.Snapshot)
			s.home.PowerOff(false)
			s.expect("is an overlay of")
			s.wantStart(s.StartDefined(other, n), "may be outdated")
			s.wantStart(s.GuardedStart(other, n), startAllowed)
		},
		"saved memory": func(s diskSite, n int) {
			s.home.Machine.UserSave(s.vm)
			s.Sleep(3 * time.Second)
			s.wantStart(s.StartDefined(s.home, n), startAllowed)
			s.home.Machine.UserSave(s.vm)
			s.Sleep(3 * time.Second)
			s.home.PowerOff(false)
			s.Sleep(time.Minute)
			s.wantStart(s.Operate(client.PathVM(string(s.vm))+"/start", client.Act{}), startAllowed)
			s.expect("")
			s.shutDownVM()
			s.home.PowerOn()
			s.Sleep(time.Minute)
			s.wantStart(s.StartDefined(s.home, n), "--force-boot")
			s.wantStart(s.GuardedStart(s.home, n), startAllowed)
		},
		"definition of an unprotected VM": func(s diskSite, n int) {
			s.unprotectVM()
			other := s.defineOnMaster()
			s.ChangeDisk(n, world.Snapshot)
			s.Sleep(10 * time.Second)
			s.shutDownVM()
			s.wantStart(s.StartDefined(other, n), "is the backing file of a snapshot")
			s.wantStart(s.GuardedStart(other, n), startAllowed)
		},
		"saved memory of an unprotected VM": func(s diskSite, n int) {
			s.unprotectVM()
			s.home.Machine.UserSave(s.vm)
			s.Sleep(3 * time.Second)
			s.wantStart(s.GuardedStart(s.Master(), n), startAllowed)
			s.shutDownVM()
			s.wantStart(s.StartDefined(s.home, n), "--force-boot")
			s.wantStart(s.StartDefined(s.Master(), n), startAllowed)
		},
		"template of a clone that is shut off": func(s diskSite, n int) {
			base := s.home.Machine.BackingFiles(s.vm)[0]
			s.shutDownVM()
			s.wantStart(s.AskToStartTemplate(s.Master(), base), "is a backing file of")
			s.home.KillAgent()
			s.wantStart(s.AskToStartTemplate(s.home, base), "is a backing file of the protected VM")
			s.home.StartAgent()
			s.Sleep(10 * time.Second)
			s.wantStart(s.StartDefined(s.home, n), startAllowed)
		},
		"template": func(s diskSite, _ int) {
			base := s.home.Machine.BackingFiles(s.vm)[0]
			s.wantStart(s.AskToStartTemplate(s.Master(), base), "is a backing file of")
			s.change(world.Copy)
			s.Sleep(5 * time.Second)
			s.wantStart(s.AskToStartTemplate(s.Master(), base), startAllowed)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runOnOverlay(t, sim.Scenario{Guard: true, HandStarts: true, PlainHelpers: true}, func(s diskSite) { script(s, s.home.N()) })
		})
	}
}

// P10: if no guard stops a start from the base image, the definition with the overlay stays.
func TestUnguardedStartKeepsTheRightDefinition(t *testing.T) {
	t.Parallel()
	runOnOverlay(t, sim.Scenario{PlainHelpers: true}, func(s diskSite) {
		s.shutDownVM()
		other := s.Master()
		_, err := other.Machine.UserStart(world.XML(s.vm, fmt.Sprint("vm", s.home.N()), 512))
		s.wantStart(err, startAllowed)
		s.expect("")
		var vm ledger.VM
		s.Ledger(func(l *ledger.State) { vm = *l.VMs[s.vm] })
		if vm.Owner != other.ID || slices.Contains(vm.LeftoverDefinitionHosts, s.home.ID) || !s.home.Machine.UserUndefine(s.vm) {
			s.Broken("the VM is on %s, and its definition on %s was not kept", vm.Owner, s.home.ID)
		}
	})
}
