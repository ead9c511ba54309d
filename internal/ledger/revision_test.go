package ledger

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

func sourced(sum haven.DiskSum, uptime time.Duration) ProtectVM {
	p := protect(vm1, "a", "a1")
	p.Facts.Source = haven.DefinitionSource{DiskSum: sum, SHA: "source", StoredSHA: "stored", Uptime: uptime}
	return p
}

// withSource is a cluster in which a runs vm1, whose disks had the checksum 1 at uptime 10.
func withSource() []Command { return withSourceAt(revisionLevel) }

func withSourceAt(level int) []Command {
	all := []Command{Found{Cluster: "c", Generation: 1, By: "op", At: stamp}}
	for _, h := range []haven.HostID{"a", "b", "c"} {
		r := register(h, haven.BootID(h+"1"), haven.StateID("s"+h), 1)
		r.Level = level
		all = append(all, r)
	}
	return append(all, RaiseLevel{Level: level, At: stamp}, sourced(1, 10))
}

func noteDisks(sum haven.DiskSum, uptime time.Duration) NoteDisks {
	return NoteDisks{VM: vm1, Seen: SeenDisks{Host: "a", Boot: "a1", Uptime: uptime, Sum: sum}}
}

func revise(sum haven.DiskSum, from haven.HostID) ReviseVM {
	p := sourced(sum, 10)
	return ReviseVM{VM: vm1, Epoch: 1, From: from, Name: p.Name, MemoryMiB: p.MemoryMiB, VCPUs: p.VCPUs, Definition: p.Definition, Facts: p.Facts}
}

// diedAfter is withSource after these commands and the death of a.
func diedAfter(cmds ...Command) []Command {
	return with(with(withSource(), cmds...), opened("i1", "a", "a1"), note("i1", haven.StepConfirmed), proved("i1", "a", "a1"))
}

// TestOutdatedDefinitions guards P10: the ledger takes no order for a definition that it knows to be outdated.
func TestOutdatedDefinitions(t *testing.T) {
	start, again := order(vm1, 2, "b", "b1", not("b", "b1"), not("c", "c1")), order(vm1, 3, "b", "b1", not("b", "b1"), not("c", "c1"))
	changed := diedAfter(noteDisks(2, 20))
	refusal := report(vm1, 2, "b", "b1", haven.OrderRefused)
	refusal.Report.Superseded, refusal.Report.Detail = true, "an overlay"
	fromB := RetryVM{VM: vm1, Epoch: 1, By: "op", DefinitionFrom: "b"}
	onB := NoteDisks{VM: vm1, Seen: SeenDisks{Host: "b", Boot: "b1", Uptime: 1, Sum: 2}}
	for _, tt := range []struct {
		name     string
		before   []Command
		do       Command
		rejected string
	}{
		{"unchanged", diedAfter(), start, ""},
		{"changed", changed, start, "outdated"},
		{"read after the proof", with(diedAfter(), noteDisks(2, 20)), start, "outdated"},
		{"changed back", diedAfter(noteDisks(2, 20), noteDisks(1, 30)), start, ""},
		{"fetched since", diedAfter(noteDisks(2, 20), sourced(3, 30)), start, ""},
		{"a fetch that arrives late", diedAfter(noteDisks(2, 20), sourced(3, 15)), start, "outdated"},
		{"a heartbeat from before the fetch", withSource(), noteDisks(2, 9), "not known to have changed"},
		{"another host's heartbeat", withSource(), onB, "not known to have changed"},
		{"the heartbeat of an order's target", with(diedAfter(), start), onB, ""},
		{"revised", with(changed, revise(2, "")), start, ""},
		{"revised to still other disks", with(changed, revise(3, "")), start, "outdated"},
		{"the last heartbeat does not undo a revision", with(diedAfter(), revise(2, "")), noteDisks(1, 20), "not known to have changed"},
		{"revised while it runs", withSource(), revise(2, ""), "is not waiting"},
		{"a plain retry", with(changed, RetryVM{VM: vm1, Epoch: 1, By: "op", AcceptChangedDisks: true}), start, "outdated"},
		{"old disks accepted", with(changed, RetryVM{VM: vm1, Epoch: 1, By: "op", AcceptOldDisks: true}), start, ""},
		{"an operator's definition is on its way", with(diedAfter(), fromB), start, "outdated"},
		{"an operator's definition", with(changed, fromB, revise(3, "b")), start, ""},
		{"superseded", with(diedAfter(), start, refusal), again, "outdated"},
		{"superseded, and retried", with(diedAfter(), start, refusal, RetryVM{VM: vm1, Epoch: 2, By: "op"}), again, ""},
	} {
		t.Run(tt.name, func(t *testing.T) { tryOne(t, tt.before, tt.do, tt.rejected, func(*State) string { return "" }) })
	}
}

func arrivalOnB(sum haven.DiskSum) NoteArrival {
	return NoteArrival{VM: vm1, Epoch: 1, Seen: SeenDisks{Host: "b", Boot: "b1", Uptime: 5, Sum: sum}}
}

// diedAfterArrival is withSource after a migration to b, these commands and the death of a.
func diedAfterArrival(cmds ...Command) []Command {
	arrived := with(withSourceAt(arrivalLevel), arrivalOnB(1))
	return with(with(arrived, cmds...), opened("i1", "a", "a1"), note("i1", haven.StepConfirmed), proved("i1", "a", "a1"))
}

// TestDisksOnTheTargetOfAMigration guards P10 for a VM whose target never became its owner.
func TestDisksOnTheTargetOfAMigration(t *testing.T) {
	owned, start := withSourceAt(arrivalLevel), order(vm1, 2, "c", "c1", not("b", "b1"), not("c", "c1"))
	changedOnB := NoteDisks{VM: vm1, Seen: SeenDisks{Host: "b", Boot: "b1", Uptime: 6, Sum: 2}}
	onOwner, oldEpoch := arrivalOnB(2), arrivalOnB(2)
	onOwner.Seen.Host, onOwner.Seen.Boot, oldEpoch.Epoch = "a", "a1", 0
	leftOnB := func(vm *VM) bool { return slices.Contains(vm.LeftoverDefinitionHosts, "b") }
	for _, tt := range []struct {
		name     string
		before   []Command
		do       Command
		rejected string
		holds    func(*VM) bool
	}{
		{"it arrives with other disks", owned, arrivalOnB(2), "", func(vm *VM) bool { return vm.Revision.BlocksStart() && vm.Owner == "a" }},
		{"unchanged", diedAfterArrival(), start, "", leftOnB},
		{"changed there", diedAfterArrival(changedOnB), start, "outdated", nil},
		{"a repeated arrival undoes no change", diedAfterArrival(changedOnB, arrivalOnB(1)), start, "outdated", nil},
		{"revised", with(diedAfterArrival(changedOnB), revise(2, "")), start, "", leftOnB},
		{"the source's heartbeat no longer counts", diedAfterArrival(), noteDisks(2, 20), "not known to have changed", nil},
		{"it returns to its owner", with(owned, arrivalOnB(2)), sourced(3, 30), "", func(vm *VM) bool { return !vm.Revision.Arrived && !vm.Revision.Outdated }},
		{"on its owner", owned, onOwner, "already owns", nil},
		{"in an earlier epoch", owned, oldEpoch, "epoch 1", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tryOne(t, tt.before, tt.do, tt.rejected, func(s *State) string {
				if vm := s.VMs[vm1]; tt.holds != nil && !tt.holds(vm) {
					return fmt.Sprintf("revision %+v, leftover definitions on %v", vm.Revision, vm.LeftoverDefinitionHosts)
				}
				return ""
			})
		})
	}
}

// arrivalHistory is for the corpus: a VM ends on the target of a migration, and restarts on a third host.
func arrivalHistory() (all []happened) {
	for i, c := range with(diedAfterArrival(), order(vm1, 2, "c", "c1", not("b", "b1"), not("c", "c1")), report(vm1, 2, "c", "c1", haven.OrderStarted)) {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}

// revisionHistory is for the corpus: a VM fails over with the disks that only a heartbeat showed, and
// another machine then claims to be its new host.
func revisionHistory() (all []happened) {
	for i, c := range with(diedAfter(noteDisks(2, 20)), revise(2, ""),
		order(vm1, 2, "b", "b1", not("b", "b1"), not("c", "c1")), report(vm1, 2, "b", "b1", haven.OrderStarted),
		SetLockTests{Host: "b", Tests: LockTests{Boot: "b1", Owners: []string{"b"}, Mounts: []NFSMount{{Point: "/srv", Server: "10.0.0.9:2049", Address: "10.0.0.2", Minor: 2, Owner: "b", Problem: "no answer"}}, Steps: []StepTest{{Name: "nfs1", Passed: true}}}},
		BeginRebalance{N: 1, By: "op", At: stamp, Moves: []RebalanceMove{{VM: vm1, Name: "one", MemoryMiB: 512, From: "a", To: "b", Goal: "load", Why: "why"}}},
		ApproveRebalance{N: 1, Term: haven.Term{Generation: 1, Term: 2}, At: stamp},
		StopRebalance{N: 1, Why: "why", At: stamp},
		ReportGuard{Host: "b", Guard: Guard{Boot: "b1", Enforced: true, Problem: "none"}},
		ClaimStart{Claim{VM: vm1, Name: "db", Host: "b", Boot: "b1", MemoryMiB: 64, VCPUs: 1, Writes: []haven.WritableDisk{{Name: "/d", ID: "d"}}, Firmware: true, Index: 1}},
		LearnPower{Host: "b", Distrust: "its GUID changed", WrongTarget: "t"},
		UpdateOutage{VM: vm1, Noticed: stamp, From: stamp, Dated: true, Due: DueEnd},
		RecordClusterOutage{ClusterOutage{ID: "o1", From: stamp, BackAt: stamp, By: "b", ClosedAt: stamp, Boots: []HostBoot{{"a", "a1"}}, Due: DueBoth}},
		RecordSent{Incident: "o1", Due: DueEnd, Alarms: []SentAlarm{{"action-required/a", stamp}}},
		RestoreTrust{Host: "b", WrongTarget: "t"},
		EndClaim{VM: vm1, Index: 1},
		RefuseBoot{Host: "b", Impostor: Impostor{Boot: "x1", Concurrent: true}, Why: "it is a clone", At: stamp}) {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}
