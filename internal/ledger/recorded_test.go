package ledger

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

// withRecorded is a cluster of three hosts at the newest level, of which a runs the unprotected vm1.
func withRecorded() []Command {
	cmds := []Command{Found{Cluster: "c", Generation: 1, By: "op", At: stamp}}
	for _, host := range []haven.HostID{"a", "b", "c"} {
		cmds = append(cmds, newestAgent(host, "1", "s"+string(host)))
	}
	return with(cmds, RaiseLevel{Level: Newest, At: stamp}, recordOn("a"), save("a", "", "d1"))
}

func newestAgent(host haven.HostID, boot, state string) RegisterHost {
	r := register(host, haven.BootID(string(host)+boot), haven.StateID(state), haven.Incarnation(boot[0]-'0'))
	r.Level = Newest
	return r
}

func recordOn(host haven.HostID) RecordVM {
	facts := sourced(1, 10).Facts
	facts.Needs = haven.VMNeeds{Listed: true, FirmwareState: true, Writes: []haven.WritableDisk{{Name: "/srv/web", ID: diskid.Remote("/srv/web")}}}
	return RecordVM{
		VM: vm1, Name: "web", Host: host, Boot: haven.BootID(host + "1"), MemoryMiB: 1024, VCPUs: 2,
		Definition: def("x"), Facts: facts, Autostart: true,
	}
}

func lossOfA() []Command {
	return []Command{opened("i1", "a", "a1"), note("i1", haven.StepConfirmed), proved("i1", "a", "a1"), CloseIncident{ID: "i1", Entry: line("closed")}}
}

func startByOperator() StartVM { return StartVM{VM: vm1, Epoch: 1, By: "op", At: stamp} }

func orderToB() CommitOrder { return order(vm1, 2, "b", "b1", not("b", "b1"), not("c", "c1")) }

func moveToB() RelocateVM {
	return RelocateVM{VM: vm1, Epoch: 1, DefinitionSHA: def("x").SHA, FirmwareDigest: "d1", To: "b", ToBoot: "b1", At: stamp}
}

// recordedHistory starts a recorded VM after the death of its host, and forgets it later.
func recordedHistory() (all []happened) {
	stopped := recordOn("b")
	stopped.Stopped = true
	start := startByOperator()
	start.Host = "b"
	cmds := with(with(withRecorded(), lossOfA()...), start, orderToB(), report(vm1, 2, "b", "b1", haven.OrderStarted))
	cmds = with(cmds, UnprotectVM{VM: vm1, Epoch: 2, Host: "b", Boot: "b1"}, ClearStale{VM: vm1, Host: "a", Epoch: 2}, stopped)
	cmds = with(cmds, protect(vm2, "c", "c1"), UnprotectVM{VM: vm2, Epoch: 3, Host: "c", Boot: "c1", Record: true})
	for i, c := range with(cmds, DropRecordedVM{VM: vm1, Host: "b", DefinitionSHA: def("x").SHA}) {
		all = append(all, happened{c, Position{Index: uint64(i + 1), Term: pos.Term}})
	}
	return all
}

func wantRejection(t *testing.T, s *State, c Command, why string) {
	t.Helper()
	before := text(t, s)
	if err := s.Apply(logged(t, c), pos); !errors.Is(err, ErrRejected) || !strings.Contains(err.Error(), why) {
		t.Errorf("%s: got %v, want a rejection with %q", Kind(c), err, why)
	}
	if text(t, s) != before {
		t.Errorf("%s changed the ledger", Kind(c))
	}
}

func TestRecordedVMStartsOnlyForAnOperatorAfterItsHostIsLost(t *testing.T) {
	alive := build(t, withRecorded()...)
	wantRejection(t, alive, startByOperator(), "not protected")
	wantRejection(t, alive, moveToB(), "not protected")

	dead := with(withRecorded(), lossOfA()...)
	s := build(t, dead...)
	if len(s.VMs) != 0 || len(s.Incidents["i1"].VMs) != 0 || s.Recorded[vm1] == nil {
		t.Fatalf("the death of its host changed a recorded VM: %s", text(t, s))
	}
	wantRejection(t, s, orderToB(), "not protected")

	s = build(t, with(dead, startByOperator(), startByOperator())...)
	if vm := s.VMs[vm1]; s.Recorded != nil || !vm.Unprotected || vm.Firmware.Digest != "d1" || s.CountProtected() != 0 {
		t.Fatalf("after the request: %s", text(t, s))
	}
	wantRejection(t, s, order(vm1, 2, "b", "b1", not("b", "b1")), "host c")
	wantRejection(t, s, UnprotectVM{VM: vm1, Epoch: 1, Host: "b", Boot: "b1"}, "about to be started")

	started := with(dead, startByOperator(), orderToB(), report(vm1, 2, "b", "b1", haven.OrderStarted))
	s = build(t, with(started, FreeVM{VM: vm1, Epoch: 2, Host: "b", Boot: "b1", At: stamp})...)
	wantRejection(t, s, order(vm1, 3, "b", "b1", not("b", "b1"), not("c", "c1")), "not started by Haven")

	s = build(t, with(started, UnprotectVM{VM: vm1, Epoch: 2, Host: "b", Boot: "b1"})...)
	vm := s.Recorded[vm1]
	if vm.Owner != "b" || !vm.Autostart || vm.Firmware.Digest != "d1" || !slices.Equal(vm.LeftoverDefinitionHosts, []haven.HostID{"a"}) {
		t.Errorf("recorded again as %+v", vm)
	}
}

// P10: memory that was saved before that start is outdated.
func TestRecordedVMKeepsItsLastStart(t *testing.T) {
	claimed := with(withRecorded(), ClaimStart{Claim{VM: vm1, Host: "b", Boot: "b1", At: stamp}})
	if s := build(t, with(claimed, EndClaim{VM: vm1, Index: pos.Index})...); s.Recorded[vm1].HandStart.Host != "" {
		t.Errorf("a start that failed is kept: %+v", s.Recorded[vm1].HandStart)
	}
	ran := with(claimed, EndClaim{VM: vm1, Index: pos.Index, Ran: true}, recordOn("b"))
	protected := with(ran, protect(vm1, "b", "b1"))
	for name, commands := range map[string][]Command{
		"recorded":       ran,
		"protected":      protected,
		"recorded again": with(protected, UnprotectVM{VM: vm1, Epoch: build(t, protected...).VMs[vm1].Epoch, Host: "b", Boot: "b1", Record: true}),
	} {
		vm := build(t, commands...).RecordOf(vm1)
		if vm.HandStart.Host != "b" || !vm.LastBegan().Equal(stamp) {
			t.Errorf("%s: the last start is %+v", name, vm.HandStart)
		}
	}
}

func TestCancelledStartOfRecordedVMAllowsNoOrder(t *testing.T) {
	stop := StopVM{VM: vm1, Epoch: 1, By: "op", At: stamp}
	for name, before := range map[string][]Command{"current": nil, "outdated": {noteDisks(2, 20)}} {
		t.Run(name, func(t *testing.T) {
			s := build(t, slices.Concat(withRecorded(), before, lossOfA(), []Command{startByOperator(), stop, stop})...)
			if s.VMs[vm1].StartRequested {
				t.Error("the request lasts")
			}
			wantRejection(t, s, orderToB(), "VM "+string(vm1))
		})
	}
}

// P10: the signs of newer disks count for a recorded VM too.
func TestOutdatedRecordedVMNeitherStartsNorMoves(t *testing.T) {
	outdated := with(with(withRecorded(), noteDisks(2, 20)), lossOfA()...)
	wantRejection(t, build(t, outdated...), moveToB(), "outdated")
	wantRejection(t, build(t, with(outdated, startByOperator())...), orderToB(), "outdated")
}

func TestOperatorStartsVMWithThePriorityOffOnce(t *testing.T) {
	never := SetOverride{VM: vm1, Set: haven.Policy{Priority: haven.PriorityOff}, By: "op", At: stamp}
	down := with(with(withRecorded(), protect(vm1, "a", "a1"), never), lossOfA()...)
	wantRejection(t, build(t, down...), orderToB(), "priority is off")

	s := build(t, with(down, startByOperator(), orderToB(), report(vm1, 2, "b", "b1", haven.OrderRefused))...)
	vm := s.VMs[vm1]
	if s.PolicyOf(vm).Priority == haven.PriorityOff || s.ConfiguredPolicy(vm).Priority != haven.PriorityOff {
		t.Errorf("after a refusal the priority is %s, and is shown as %s", s.PolicyOf(vm).Priority, s.ConfiguredPolicy(vm).Priority)
	}
	s = build(t, with(down, startByOperator(), orderToB(), report(vm1, 2, "b", "b1", haven.OrderStarted))...)
	if got := s.PolicyOf(s.VMs[vm1]).Priority; got != haven.PriorityOff {
		t.Errorf("after its start the priority is %s", got)
	}
}

func TestRemovalLosesNoRecordedVMUnasked(t *testing.T) {
	remove := RemoveHost{Host: "a", Boot: "a1", By: "op", At: stamp}
	dead := with(withRecorded(), lossOfA()...)
	wantRejection(t, build(t, dead...), remove, "would be lost with their definitions: web")

	s := build(t, with(dead, moveToB(), moveToB(), remove)...)
	if vm := s.VMs[vm1]; !vm.IsStopped() || vm.Owner != "b" || !vm.Unprotected {
		t.Errorf("after its move: %+v", vm)
	}
	remove.ForgetStoppedVMs = true
	if s := build(t, with(dead, remove)...); s.Recorded != nil {
		t.Errorf("after --forget: %+v", s.Recorded)
	}

	template, local := recordOn("a"), recordOn("a")
	template.Stopped, local.Stopped = true, true
	local.Facts.Needs.Writes[0].ID = ""
	for name, tt := range map[string]struct {
		record RecordVM
		atRisk int
	}{"running": {recordOn("a"), 0}, "template": {template, 1}, "on a local disk": {local, 0}} {
		s := build(t, with(withRecorded(), tt.record)...)
		if got := s.RecordedAtRisk(s.Hosts["a"]); len(got) != tt.atRisk {
			t.Errorf("%s on a live host: %v at risk", name, got)
		}
	}
}

func TestProtectionTakesOverTheRecord(t *testing.T) {
	p := protect(vm1, "a", "a1")
	p.Facts = recordOn("a").Facts
	s := build(t, with(withRecorded(), p, recordOn("a"))...)
	if s.Recorded != nil || s.VMs[vm1].Unprotected || s.VMs[vm1].Firmware.Digest != "d1" {
		t.Errorf("got %s", text(t, s))
	}
}

func TestRecordedFirmwareHasItsOwnLimit(t *testing.T) {
	s := build(t, withRecorded()...)
	s.Recorded[vm2] = &VM{Firmware: FirmwareCopy{Data: make([]byte, MaxRecordedFirmware)}}
	if err := s.Apply(save("a", "d1", "d2"), pos); err != nil {
		t.Fatal(err)
	}
	if got := s.Recorded[vm1].Firmware; got.Current() || got.Problem != noFirmwareRoom || s.firmwareBytes() != 0 {
		t.Errorf("got %+v", got)
	}
}

func TestRestoreKeepsRecordedVMs(t *testing.T) {
	backup, err := writeSnapshot(build(t, withRecorded()...), pos)
	if err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct {
		present *State
		owner   haven.HostID // empty if it is not recorded
	}{
		"into a new cluster": {nil, "a"},
		"moved since":        {build(t, with(withRecorded(), recordOn("b"))...), "b"},
		"protected since":    {build(t, with(withRecorded(), protect(vm1, "a", "a1"))...), ""},
	} {
		_, s, err := Renew(backup, Renewal{By: "op", At: stamp, CurrentLedger: tt.present})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		var owner haven.HostID
		if vm := s.Recorded[vm1]; vm != nil {
			owner = vm.Owner
		}
		if owner != tt.owner || s.RecordOf(vm1).Epoch < FirstEpoch(2) {
			t.Errorf("%s: %+v", name, s.RecordOf(vm1))
		}
	}
}

func TestRequestedHostLastsUntilTheFirstAttempt(t *testing.T) {
	onB := startByOperator()
	onB.Host = "b"
	asked := slices.Clip(with(with(withRecorded(), lossOfA()...), onB))
	for name, tt := range map[string]struct {
		then []Command
		want haven.HostID
	}{
		"the request":              {nil, "b"},
		"a request without a host": {[]Command{startByOperator()}, "b"},
		"a failed start":           {[]Command{orderToB(), report(vm1, 2, "b", "b1", haven.OrderFailed)}, ""},
		"a cancelled request":      {[]Command{StopVM{VM: vm1, Epoch: 1, By: "op", At: stamp}, startByOperator()}, ""},
	} {
		if got := build(t, with(asked, tt.then...)...).VMs[vm1].Freed.StartOn; got != tt.want {
			t.Errorf("after %s, it starts on %q, want %q", name, got, tt.want)
		}
	}
}
