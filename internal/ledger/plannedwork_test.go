package ledger

import (
	"errors"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// registerNewest registers a boot whose agent supports every level.
func registerNewest(host haven.HostID, boot haven.BootID, inc haven.Incarnation) RegisterHost {
	c := register(host, boot, haven.StateID("s"+host), inc)
	c.Level = Newest
	return c
}

// threeAtLevel is like three, at a given level.
func threeAtLevel(level int, more ...Command) []Command {
	return with([]Command{
		Found{Cluster: "c", Generation: 1, By: "op", At: stamp},
		registerNewest("a", "a1", 1), registerNewest("b", "b1", 1), registerNewest("c", "c1", 1),
		RaiseLevel{Level: level, At: stamp},
		protect(vm1, "a", "a1"),
	}, more...)
}

func maintain(vms MaintenanceVMs) SetMaintenance {
	return SetMaintenance{Host: "a", On: true, VMs: vms, By: "op", At: stamp}
}

func TestOnlyADrainingHostIsFencedInMaintenance(t *testing.T) {
	stopped := ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredStopped}
	for name, tt := range map[string]struct {
		before []Command
		fenced bool
	}{
		"its VM is to migrate":   {threeAtLevel(DrainLevel, maintain(MaintenanceMigrate)), true},
		"at the level before":    {threeAtLevel(DrainLevel-1, maintain(MaintenanceMigrate)), false},
		"its VM is stopped":      {threeAtLevel(DrainLevel, maintain(MaintenanceMigrate), stopped), false},
		"its VM stays":           {threeAtLevel(DrainLevel, maintain(MaintenanceLeave)), false},
		"the cluster shuts down": {threeAtLevel(DrainLevel, maintain(MaintenanceMigrate), BeginShutdown{By: "op", At: stamp}), false},
	} {
		t.Run(name, func(t *testing.T) {
			failed := with(tt.before, opened("i1", "a", "a1"), note("i1", haven.StepConfirmed))
			if err := build(t, failed...).Apply(beginFence("i1", 1), pos); errors.Is(err, ErrRejected) == tt.fenced {
				t.Errorf("fencing: %v", err)
			}
			s := build(t, with(failed, proved("i1", "a", "a1"))...)
			if vm := s.VMs[vm1]; vm.Phase == PhaseFreed && s.HeldForMaintenance(vm) == tt.fenced {
				t.Errorf("found off, its VM is held: %t", tt.fenced)
			}
		})
	}
}

func TestMemoryIsCurrentUntilAnotherHostMayStartTheVM(t *testing.T) {
	reboot, all := registerNewest("a", "a2", 2), []Absence{not("a", "a2"), not("b", "b1"), not("c", "c1")}
	migrating := ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredRunning, Migrating: true}
	for name, tt := range map[string]struct {
		cmds    []Command
		current bool
	}{
		"its host reboots": {[]Command{reboot}, true},
		"its host refuses an order": {[]Command{
			reboot, order(vm1, 2, "a", "a2", all...), report(vm1, 2, "a", "a2", haven.OrderRefused), order(vm1, 3, "a", "a2", all...),
		}, true},
		"another host fails with an order": {[]Command{
			reboot, order(vm1, 2, "b", "b1", all...), opened("i1", "b", "b1"), proved("i1", "b", "b1"), order(vm1, 3, "a", "a2", all[0], all[2]),
		}, false},
		"another host claims it": {[]Command{reboot, ClaimStart{Claim{VM: vm1, Host: "b", Boot: "b1"}}}, false},
		"it was migrating":       {[]Command{migrating, reboot}, false},
		"the ledger is restored": {[]Command{Found{Cluster: "c", Generation: 2, By: "op", At: stamp}, reboot}, false},
	} {
		t.Run(name, func(t *testing.T) {
			vm := build(t, threeAtLevel(savedMemoryLevel, tt.cmds...)...).VMs[vm1]
			if vm.MemoryCurrentOn("a") != tt.current || vm.MemoryCurrentOn("b") {
				t.Errorf("current on a: %t, on b: %t", vm.MemoryCurrentOn("a"), vm.MemoryCurrentOn("b"))
			}
		})
	}
}

func TestLateShutdownCountsForALimitedTime(t *testing.T) {
	vm := build(t, threeAtLevel(lateShutdownLevel, maintain(MaintenanceShutdown), SetMaintenance{Host: "a", By: "op", At: stamp})...).VMs[vm1]
	if !vm.MayShutDownLate(stamp.Add(LateShutdownWindow-time.Second)) || vm.MayShutDownLate(stamp.Add(LateShutdownWindow)) {
		t.Errorf("its guest was asked until %s", vm.ShutdownAskedUntil)
	}
}

// plannedWorkHistory has what level 8 changed about maintenance and shutdowns.
func plannedWorkHistory() (all []happened) {
	later := stamp.Add(time.Minute)
	for i, c := range threeAtLevel(DrainLevel,
		maintain(MaintenanceShutdown), SetMaintenance{Host: "a", By: "op", At: stamp},
		BeginShutdown{By: "op", At: stamp, GuestTimeout: time.Minute, WaitForGuests: true},
		BeginShutdown{By: "ups", At: later, GuestTimeout: time.Minute},
		AdvanceShutdown{Begun: stamp, From: ShutdownStopping, To: ShutdownOver, At: later},
		FreeVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", By: FreedByHostShutdown, At: later},
		order(vm1, 2, "b", "b1", not("a", "a1"), not("b", "b1"), not("c", "c1")), report(vm1, 2, "b", "b1", haven.OrderStarted),
		SetMaintenance{Host: "b", On: true, VMs: MaintenanceMigrate, By: "op", At: later},
		opened("i1", "b", "b1"), note("i1", haven.StepConfirmed), beginFence("i1", 1), proved("i1", "b", "b1"),
	) {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}
