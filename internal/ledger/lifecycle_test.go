package ledger

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

const operatedVM haven.VMID = "99999999-0000-4000-8000-000000000009"

// operatedHistory has a VM on host x that ignores one shutdown, follows the next, and then moves to y.
func operatedHistory() []Command {
	record := protect(operatedVM, "x", "x1")
	return []Command{
		RegisterHost{Host: "x", Boot: "x1", State: "sx", Incarnation: 1, Level: Newest},
		RegisterHost{Host: "y", Boot: "y1", State: "sy", Incarnation: 1, Level: Newest},
		RaiseLevel{Level: lifecycleLevel, At: stamp},
		record,
		StopVM{VM: operatedVM, Epoch: 1, By: "op", At: stamp},
		WithdrawStop{VM: operatedVM, At: stamp},
		StopVM{VM: operatedVM, Epoch: 1, By: "op", At: stamp.Add(time.Hour)},
		FreeVM{VM: operatedVM, Epoch: 1, Host: "x", Boot: "x1", At: stamp.Add(time.Hour)},
		RelocateVM{VM: operatedVM, Epoch: 1, DefinitionSHA: record.Definition.SHA, To: "y", ToBoot: "y1", At: stamp.Add(time.Hour)},
	}
}

func TestOperatorsStopMoveAndStartVMs(t *testing.T) {
	all := with([]Command{Found{Cluster: "c", Generation: 1}}, operatedHistory()...)
	running, asked, ignored, stopped := slices.Clip(all[:5]), slices.Clip(all[:6]), slices.Clip(all[:7]), slices.Clip(all[:9])
	stop, move := all[5], all[9]
	start := StartVM{VM: operatedVM, Epoch: 1, By: "op", At: stamp}
	reboot := RegisterHost{Host: "x", Boot: "x2", State: "sx", Incarnation: 2, Level: Newest}
	migrates := ObserveVM{VM: operatedVM, Epoch: 1, Host: "x", Boot: "x1", Desired: DesiredRunning, Migrating: true}
	edit := protect(operatedVM, "x", "x1")
	edit.Definition = def("edited")
	withDisks := protect(operatedVM, "x", "x1")
	withDisks.Facts.Source.DiskSum = 1
	retried := with(stopped, withDisks, start, RetryVM{VM: operatedVM, Epoch: 1, By: "op", DefinitionFrom: "y"})
	revise := ReviseVM{VM: operatedVM, Epoch: 1, From: "y", Definition: edit.Definition, Facts: withDisks.Facts}
	cut := with(asked, opened("i1", "x", "x1"), note("i1", haven.StepConfirmed), beginCut(1), NoteCut{Host: "x", N: 1, Device: "ceph", Verified: true})
	offWithStaleCopy := func(s *State) string {
		if !s.VMs[operatedVM].IsStopped() || !s.Hosts["x"].HasStaleCopy(operatedVM) {
			return "the VM is not stopped, or its stale copy is not recorded"
		}
		return ""
	}
	freed, offAtHome := phase(operatedVM, PhaseFreed, "x", 1), phase(operatedVM, PhaseOwned, "x", 1)
	for _, tt := range []struct {
		name     string
		before   []Command
		do       Command
		rejected string
		check    func(*State) string
	}{
		{"a reboot during the shutdown", asked, reboot, "", offAtHome},
		{"a reboot after an ignored shutdown", ignored, reboot, "", freed},
		{"a reboot while it may be elsewhere", with(asked, migrates), reboot, "", freed},
		{"a start on a live host", stopped, start, "", freed},
		{"a cancelled start", with(stopped, start), stop, "", offAtHome},
		{"a cancellation while a definition is awaited", retried, stop, "being started", nil},
		{"a cancellation after a corrected definition", with(retried, revise), stop, "being started", nil},
		{"a storage cut during the shutdown", cut, freeFenced("i1", "x", "x1", FencedVM{operatedVM, 1}), "", offWithStaleCopy},
		{"a shutdown during a failover", with(running, reboot), stop, "being started", nil},
		{"a move", stopped, move, "", phase(operatedVM, PhaseOwned, "y", 2)},
		{"a move while it runs", running, move, "started meanwhile", nil},
		{"a move after a claim", with(stopped, ClaimStart{Claim{VM: operatedVM, Host: "x", Boot: "x1"}}), move, "started meanwhile", nil},
		{"a move after an edit", with(stopped, edit), move, "changed meanwhile", nil},
		{"a move into a maintenance", with(stopped, SetMaintenance{Host: "y", On: true, By: "op"}), move, "in maintenance", nil},
	} {
		t.Run(tt.name, func(t *testing.T) { tryOne(t, tt.before, tt.do, tt.rejected, tt.check) })
	}
}

func TestShutdownCancelsARestart(t *testing.T) {
	running := with([]Command{Found{Cluster: "c", Generation: 1}}, operatedHistory()[:4]...)
	crash := FreeVM{VM: operatedVM, Epoch: 1, Host: "x", Boot: "x1", At: stamp}
	upgraded := slices.Clip(with(running, RaiseLevel{Level: stopWaitingLevel, At: stamp}))
	crashed := slices.Clip(with(upgraded, crash))
	reboot := RegisterHost{Host: "x", Boot: "x2", State: "sx", Incarnation: 2, Level: Newest, At: stamp}
	migrates := ObserveVM{VM: operatedVM, Epoch: 1, Host: "x", Boot: "x1", Desired: DesiredRunning, Migrating: true}
	giveUp := GiveUpVM{VM: operatedVM, Epoch: 1, Why: "it crashes", At: stamp}
	mayRunOutside := giveUp
	mayRunOutside.Restored = true
	staysOff := func(s *State) string {
		vm := s.VMs[operatedVM]
		if !vm.IsStopped() || vm.Owner != "x" || vm.OwnerBoot != s.Hosts["x"].Boot || vm.GaveUp != nil || vm.Incident != "" {
			return "the VM is not simply stopped on its last host"
		}
		if vm.InOutage() || !vm.Outages[0].EndedByStop() {
			return "its outage goes on"
		}
		return ""
	}
	for _, tt := range []struct {
		name     string
		before   []Command
		rejected string
	}{
		{"after a crash", crashed, ""},
		{"after Haven has given up", with(crashed, giveUp), ""},
		{"after its host's reboot", with(upgraded, reboot), ""},
		{"after its host's death", with(upgraded, opened("i1", "x", "x1"), note("i1", haven.StepConfirmed), proved("i1", "x", "x1")), ""},
		{"not below its level", with(running, crash), "being started"},
		{"not if it went down migrating", with(upgraded, migrates, reboot), "changed meanwhile"},
		{"not if it may run outside the cluster", with(crashed, mayRunOutside), "being started"},
	} {
		stop := StopVM{VM: operatedVM, Epoch: 1, By: "op", At: stamp.Add(time.Minute)}
		t.Run(tt.name, func(t *testing.T) { tryOne(t, tt.before, stop, tt.rejected, staysOff) })
	}
}
