package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// recordingWorld has three hosts, protects no VM unless it opts in, and counts the copies and commands.
type recordingWorld struct {
	*world
	t        *testing.T
	a, b     *host
	copies   int
	commands int
}

func newRecordingWorld(t *testing.T) *recordingWorld {
	w := &recordingWorld{world: newWorld(), t: t}
	w.cfg.ProtectAll = false
	w.a, w.b = w.addHost("a", haven.RoleHypervisor), w.addHost("b", haven.RoleHypervisor)
	w.addHost("c", haven.RoleHypervisor)
	w.mustApply(t, ledger.RaiseLevel{Level: ledger.Newest, At: w.now})
	w.newMaster()
	w.delay = func(a Action) time.Duration {
		if _, isCopy := a.(CopyDefinition); isCopy {
			w.copies++
		}
		return 20 * time.Millisecond
	}
	w.editView = func(_ haven.HostID, view HostView) HostView {
		if view.Connected {
			view.Observed.ReportAt = w.now
		}
		return view
	}
	w.commit = func(commands []ledger.Command) bool {
		w.commands += len(commands)
		return true
	}
	t.Cleanup(func() {
		if len(w.violations) > 0 {
			t.Error(w.violations)
		}
	})
	return w
}

func (w *recordingWorld) define(name string, h *host) haven.VMID {
	id := w.addVM(name, h, 512)
	w.set(h, id, haven.VMShutOff, "unknown")
	return id
}

func (w *recordingWorld) wantOwner(when string, id haven.VMID, want haven.HostID) {
	w.t.Helper()
	var got haven.HostID
	if vm := w.state.Recorded[id]; vm != nil {
		got = vm.Owner
	}
	if got != want {
		w.t.Fatalf("%s: %s is recorded on %q, want %q", when, w.names[id], got, want)
	}
}

func (w *recordingWorld) runsOn(id haven.VMID) (hosts []haven.HostID) {
	for _, h := range w.sortedHosts() {
		if h.vms[id].State == haven.VMRunning {
			hosts = append(hosts, h.id)
		}
	}
	return hosts
}

func (w *recordingWorld) operatorStarts(id haven.VMID) {
	w.t.Helper()
	w.mustApply(w.t, ledger.StartVM{VM: id, Epoch: w.state.RecordOf(id).Epoch, By: "op", At: w.now})
}

func TestRecordFollowsTheDefinition(t *testing.T) {
	w := newRecordingWorld(t)
	id := w.define("template", w.a)
	w.run(5 * time.Second)
	w.wantOwner("once defined", id, "a")

	info := w.a.vms[id]
	w.definitionTexts[id] = "edited"
	info.DefinitionSHA, info.Autostart, info.State = w.definitionOf(id).SHA, true, haven.VMRunning
	w.a.vms[id] = info
	w.run(3 * time.Second)
	if vm := w.state.Recorded[id]; vm.Definition.SHA != info.DefinitionSHA || !vm.Autostart || !vm.Runs() || !w.a.vms[id].Autostart {
		t.Errorf("after an edit and a start: %+v", vm)
	}

	commands := w.commands
	w.run(3 * time.Hour)
	if w.commands != commands || w.copies > 5 {
		t.Errorf("three idle hours took %d commands, and %d copies in all", w.commands-commands, w.copies)
	}

	delete(w.a.vms, id)
	w.newMaster()
	w.run(10 * time.Second)
	w.wantOwner("once undefined", id, "")
}

func TestOnlyPersistentVMsOfNoManagerAreRecorded(t *testing.T) {
	w := newRecordingWorld(t)
	for name, edit := range map[string]func(*haven.VMInfo){
		"transient": func(info *haven.VMInfo) { info.Persistent = false },
		"managed":   func(info *haven.VMInfo) { info.Manager = "nova" },
		"protected": func(info *haven.VMInfo) { info.HasPolicy = true },
	} {
		id := w.addVM(name, w.a, 512)
		info := w.a.vms[id]
		edit(&info)
		w.a.vms[id] = info
	}
	job := w.define("job", w.a)
	w.run(time.Second)
	delete(w.a.vms, job)
	w.run(time.Minute)
	if len(w.state.Recorded) > 0 || w.copies > 0 {
		t.Errorf("%d copies recorded %v", w.copies, w.state.RecordedIDs())
	}

	w.state.Level = ledger.MinLevel
	w.define("template", w.a)
	w.run(time.Minute)
	if w.copies > 0 {
		t.Errorf("%d copies during an upgrade", w.copies)
	}
}

func TestRecordOutlivesItsHostAndItsSystemDisk(t *testing.T) {
	w := newRecordingWorld(t)
	id := w.addVM("lab", w.a, 512)
	w.run(5 * time.Second)
	w.kill("a")
	w.newMaster()
	w.run(time.Minute)
	w.wantOwner("after the death of its host", id, "a")

	clear(w.a.vms)
	w.a.state = "reinstalled"
	w.bootHost(w.a)
	w.run(time.Minute)
	w.wantOwner("after a new installation", id, "a")
	if at := w.runsOn(id); len(at) > 0 {
		t.Fatalf("Haven started it on %v", at)
	}

	w.operatorStarts(id)
	w.run(5 * time.Second)
	if at := w.runsOn(id); len(at) != 1 {
		t.Errorf("it runs on %v", at)
	}
}

func TestRecordedVMStartsElsewhereAndItsLeftoverIsSetAside(t *testing.T) {
	w := newRecordingWorld(t)
	id := w.addVM("lab", w.a, 512)
	w.run(5 * time.Second)
	w.kill("a")
	w.operatorStarts(id)
	w.newMaster()
	w.run(time.Minute)
	at := w.runsOn(id)
	if len(at) != 1 || len(w.state.VMs) > 0 {
		t.Fatalf("it runs on %v, and %v are protected or tracked", at, w.state.VMIDs())
	}
	w.wantOwner("after its start", id, at[0])

	w.bootHost(w.a)
	w.run(10 * time.Second)
	latest := func(host haven.HostID) haven.Inventory { return w.inventory(w.hosts[host]) }
	old := Instruct(w.state, "a", latest("a"), latest)
	if !slices.Equal(old.SetAside, []haven.VMID{id}) || len(old.Protected) != 1 || old.Protected[0].Here {
		t.Errorf("its old host gets the instruction %+v", old)
	}
	if now := Instruct(w.state, at[0], latest(at[0]), latest); len(now.Protected)+len(now.SetAside) > 0 {
		t.Errorf("its new host gets the instruction %+v", now)
	}

	delete(w.a.vms, id)
	w.set(w.hosts[at[0]], id, haven.VMCrashed, "crashed")
	w.run(time.Minute)
	if vm := w.state.Recorded[id]; len(vm.LeftoverDefinitionHosts) > 0 || len(w.runsOn(id)) > 0 {
		t.Errorf("after a crash it runs on %v: %+v", w.runsOn(id), vm)
	}
}

func TestStartedRecordedVMStaysTrackedUntilItsGuestWorks(t *testing.T) {
	for fault, hasClient := range map[string]bool{"undecided": false, "hangs": true} {
		t.Run(fault, func(t *testing.T) {
			w := newRecordingWorld(t)
			id := w.addVM("lab", w.a, 512)
			guests := w.guestTraffic()
			guests.hasClient[id] = hasClient
			w.run(30 * time.Second)
			if b := w.state.Recorded[id].Baseline; !b.Sends || b.InUse() != hasClient {
				t.Fatalf("its baseline is %+v", b)
			}

			guests.faults["b"], guests.faults["c"] = fault, fault
			w.kill("a")
			w.operatorStarts(id)
			w.run(2 * time.Minute)
			if vm := w.state.VMs[id]; vm == nil || !mayChange(vm.CurrentVerification()) {
				t.Fatalf("it is not being verified: %+v", w.state.RecordOf(id))
			}

			clear(guests.faults)
			w.run(time.Minute)
			if w.state.Recorded[id] == nil {
				t.Errorf("it is still tracked: %+v", w.state.VMs[id])
			}
		})
	}
}

// P1: the order waits for a host that may have started the VM by hand.
func TestRequestedStartWaitsForEveryHost(t *testing.T) {
	w := newRecordingWorld(t)
	id := w.addVM("lab", w.a, 512)
	w.run(5 * time.Second)
	w.kill("a")
	w.b.partial = true
	w.operatorStarts(id)
	w.run(time.Minute)
	if vm := w.state.VMs[id]; vm.Hold.Reason != haven.HoldMaybeElsewhere || len(w.runsOn(id)) > 0 {
		t.Fatalf("it runs on %v, with the hold %+v", w.runsOn(id), vm.Hold)
	}
	w.b.partial = false
	w.run(10 * time.Second)
	if at := w.runsOn(id); len(at) != 1 {
		t.Errorf("it runs on %v", at)
	}
}

func TestVMWithThePriorityOffStartsOnRequest(t *testing.T) {
	w := newRecordingWorld(t)
	id := w.addVM("batch", w.a, 512)
	w.mustApply(t, ledger.SetOverride{VM: id, Protect: ledger.ProtectYes, Set: haven.Policy{Priority: haven.PriorityOff}, By: "op", At: w.now})
	w.run(5 * time.Second)
	w.kill("a")
	if !OnlyPriorityKeepsOff(w.state, w.state.VMs[id]) || len(w.runsOn(id)) > 0 {
		t.Fatalf("it runs on %v: %+v", w.runsOn(id), w.state.VMs[id])
	}
	w.operatorStarts(id)
	w.run(10 * time.Second)
	at := w.runsOn(id)
	if len(at) != 1 {
		t.Fatalf("it runs on %v", at)
	}
	w.kill(at[0])
	w.run(time.Minute)
	if at := w.runsOn(id); len(at) > 0 {
		t.Errorf("after the next failure it runs on %v", at)
	}
}

func TestVMOnSeveralHostsIsRecordedWhereItRanLast(t *testing.T) {
	w := newRecordingWorld(t)
	id := w.define("twice", w.a)
	w.define("twice", w.b)
	w.run(time.Minute)
	w.wantOwner("at first", id, "a")
	w.set(w.b, id, haven.VMRunning, "booted")
	w.run(5 * time.Second)
	w.wantOwner("while it runs", id, "b")
	w.kill("b")
	w.run(time.Minute)
	w.wantOwner("after it went down there", id, "b")

	w.bootHost(w.b)
	w.run(5 * time.Second)
	delete(w.b.vms, id)
	w.run(10 * time.Second)
	w.wantOwner("after it was undefined there", id, "a")
	if w.copies > 5 {
		t.Errorf("%d copies", w.copies)
	}
}

func TestManyDefinitionsWaitForAFailover(t *testing.T) {
	w := newRecordingWorld(t)
	web := w.addVM("web", w.a, 512)
	w.mustApply(t, ledger.SetOverride{VM: web, Protect: ledger.ProtectYes, By: "op", At: w.now})
	w.run(5 * time.Second)
	for _, h := range w.sortedHosts() {
		h.startTakes = 10 * time.Second
	}
	for i := range 500 {
		w.define(fmt.Sprint("template", i), w.b)
	}
	w.kill("a")
	if w.copies > 0 || w.state.VMs[web].Phase != ledger.PhaseOrdered {
		t.Fatalf("%d copies, and web is %s", w.copies, w.state.VMs[web].Phase)
	}
	for range 3000 {
		w.run(20 * time.Millisecond)
		if _, total := w.m.countInFlight(copyKeyPrefix); total > copiesPerHost {
			t.Fatalf("%d copies at once", total)
		}
	}
	if len(w.state.Recorded) != 500 || w.copies != 500 {
		t.Errorf("%d copies recorded %d VMs", w.copies, len(w.state.Recorded))
	}
}

func TestCopiesThatFailAreNotRepeatedOften(t *testing.T) {
	w := newRecordingWorld(t)
	id := w.define("huge", w.a)
	w.run(5 * time.Second)
	info := w.a.vms[id]
	info.DefinitionSHA = "huge"
	w.a.vms[id] = info
	w.copyError = ledger.ErrTooLarge
	w.run(time.Hour)
	w.wantOwner("with a definition that is too large", id, "")
	if w.copies != 2 {
		t.Errorf("%d copies of a definition that is too large", w.copies-1)
	}

	w.copies, w.copyError = 0, haven.ErrUnavailable
	w.define("unreadable", w.a)
	w.run(time.Hour)
	if w.copies < 5 || w.copies > 15 {
		t.Errorf("%d copies in an hour", w.copies)
	}
}

// P10: only heartbeats show what a VM did while its host could not report.
func TestHeartbeatOutdatesARecord(t *testing.T) {
	w := newRecordingWorld(t)
	facts := haven.VMFacts{Source: haven.DefinitionSource{DiskSum: 1, Uptime: time.Second}}
	id := vmID("lab")
	w.mustApply(t, ledger.RecordVM{VM: id, Name: "lab", Host: "a", Boot: w.a.boot, Definition: definition("lab"), Facts: facts})
	sums := haven.DiskSums{Uptime: time.Minute, VMs: map[haven.VMID]haven.DiskSum{id: 2}}
	for _, c := range w.m.Step(w.state, Input{Now: w.now, DiskSums: map[HostBoot]haven.DiskSums{{"a", w.a.boot}: sums}}).Commands {
		w.mustApply(t, c)
	}
	if !w.state.Recorded[id].Revision.BlocksStart() {
		t.Errorf("got %+v", w.state.Recorded[id].Revision)
	}
}

func TestUnprotectedVMIsRecordedInTheSameCommit(t *testing.T) {
	for name, tt := range map[string]struct {
		then func(*recordingWorld, haven.VMID)
		want haven.HostID
	}{
		"its host dies":         {func(w *recordingWorld, _ haven.VMID) { w.kill("a") }, "a"},
		"its user undefines it": {func(w *recordingWorld, id haven.VMID) { delete(w.a.vms, id) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRecordingWorld(t)
			id := w.addVM("lab", w.a, 512)
			w.mustApply(t, ledger.SetOverride{VM: id, Protect: ledger.ProtectYes, By: "op", At: w.now})
			w.run(10 * time.Second)
			if w.state.VMs[id] == nil {
				t.Fatal("it is not protected")
			}
			w.mustApply(t, ledger.SetOverride{VM: id, Protect: ledger.ProtectNo, By: "op", At: w.now})
			for _, c := range w.m.Step(w.state, w.input()).Commands {
				w.mustApply(t, c)
			}
			w.wantOwner("at once", id, "a")
			tt.then(w, id)
			w.run(time.Minute)
			w.wantOwner("later", id, tt.want)
		})
	}
}

func TestCheckStranded(t *testing.T) {
	id := vmID("lab")
	for name, tt := range map[string]struct {
		change func(*recordingWorld, *ledger.VM)
		want   string
	}{
		"powered off":                  {func(*recordingWorld, *ledger.VM) {}, ""},
		"a host does not list its VMs": {func(w *recordingWorld, _ *ledger.VM) { w.b.partial = true }, "may be running on b"},
		"only a lease, and a block device": {func(w *recordingWorld, _ *ledger.VM) {
			w.state.Hosts["a"].Proof.Kind = haven.ProofLease
		}, "may still be writing to /dev/sdb"},
		"only a lease, and shut off": {func(w *recordingWorld, vm *ledger.VM) {
			w.state.Hosts["a"].Proof.Kind, vm.Desired = haven.ProofLease, ledger.DesiredStopped
		}, ""},
		"shut off, and defined differently elsewhere": {func(w *recordingWorld, vm *ledger.VM) {
			vm.Desired = ledger.DesiredStopped
			w.b.vms[id] = haven.VMInfo{ID: id, State: haven.VMShutOff, Persistent: true, DefinitionSHA: "other"}
		}, "b has another definition"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRecordingWorld(t)
			w.cfg.WriteTargets = func(*ledger.VM) []haven.WriteTarget { return []haven.WriteTarget{{Path: "/dev/sdb"}} }
			w.addVM("lab", w.a, 512)
			w.run(5 * time.Second)
			w.kill("a")
			tt.change(w, w.state.Recorded[id])
			in := Input{Now: w.now, Hosts: map[haven.HostID]HostView{}}
			for _, h := range w.sortedHosts() {
				in.Hosts[h.id] = w.view(h)
			}
			err := CheckStranded(w.state, in, w.cfg, id)
			if (err == nil) != (tt.want == "") || !strings.Contains(fmt.Sprint(err), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}

// P1: the old host has booted, reaches no master, and has announced the VM's deferred start. Only its agent lists that.
func TestDeferredStartExcludesAllOthers(t *testing.T) {
	w := newRecordingWorld(t)
	id := w.addVM("lab", w.a, 512)
	w.run(5 * time.Second)
	w.kill("a")
	w.run(time.Minute)
	announce := func(vms ...haven.VMID) Input {
		in := w.input()
		view := in.Hosts["a"]
		view.Observed.Heartbeats = []knowledge.Heartbeat{
			{Boot: "new", ByAgent: true, Advancing: true, Complete: true, VMs: vms, Listed: knowledge.Span{Earliest: w.now.Add(-2 * time.Second)}},
			{Boot: "new", Advancing: true, Complete: true, Listed: knowledge.Span{Earliest: w.now.Add(-time.Second)}},
		}
		in.Hosts["a"] = view
		return in
	}
	byHand := ledger.Claim{VM: id, Name: "lab", Host: "b", Boot: w.b.boot}
	for name, check := range map[string]func(Input) error{
		"an operator's request": func(in Input) error { return CheckStranded(w.state, in, w.cfg, id) },
		"the start guard":       func(in Input) error { return CheckClaim(w.state, in, w.cfg, byHand, false) },
	} {
		if err := check(announce()); err != nil {
			t.Errorf("%s without an announcement: %v", name, err)
		}
		if err := check(announce(id)); !strings.Contains(fmt.Sprint(err), " on a, which ") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestVMThatNeverRanNeedsNoFirmwareCopy(t *testing.T) {
	d := Done{FirmwareBlank: true}
	d.Facts.Needs.FirmwareState = true
	d.Facts.Obstacles = []haven.Obstacle{{Reason: haven.ObstacleTPMState, Device: "tpm emulator"}}
	if vm := (&ledger.VM{Facts: FactsOfCopy(nil, d)}); vm.LacksFirmware() || len(vm.Obstacles()) > 0 {
		t.Errorf("a template has the facts %+v", vm.Facts)
	}
	ran := &ledger.VM{Firmware: ledger.FirmwareCopy{Data: []byte("sealed")}}
	if !FactsOfCopy(ran, d).Needs.FirmwareState {
		t.Error("a VM that has run loses its firmware state")
	}
}
