package recovery

import (
	"fmt"
	"reflect"
	"regexp"
	"runtime"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

func (w *recordingWorld) setPolicy(id haven.VMID, protect ledger.Protection) {
	w.t.Helper()
	policy := haven.Policy{Priority: haven.PriorityHigh}
	w.mustApply(w.t, ledger.SetOverride{VM: id, Protect: protect, Set: policy, By: "op", At: w.now})
}

// addStopped returns a protected VM that its user has stopped.
func (w *recordingWorld) addStopped(name string, h *host) haven.VMID {
	id := w.addVM(name, h, 8)
	w.setPolicy(id, ledger.ProtectYes)
	w.run(2 * time.Second)
	w.set(h, id, haven.VMShutOff, "shutdown")
	w.run(2 * time.Second)
	return id
}

// skip lets a long time pass without the steps in it.
func (w *recordingWorld) skip(d time.Duration) {
	w.now = w.now.Add(d)
	w.run(2 * sweepEvery)
}

// runJobs creates 100 VMs with policies, protects half of them, restarts and migrates some, and stops all.
func (w *recordingWorld) runJobs(wave int) (ids []haven.VMID) {
	hosts := w.sortedHosts()
	for i := range 100 {
		id := w.addVM(fmt.Sprintf("job-%d-%d", wave, i), hosts[i%len(hosts)], 8)
		w.setPolicy(id, []ledger.Protection{ledger.ProtectYes, ""}[i%2])
		ids = append(ids, id)
	}
	w.run(6 * time.Second)
	if len(w.state.VMs) != 50 || len(w.state.Recorded) < 50 {
		w.t.Fatalf("wave %d: %d VMs are protected, and %d recorded", wave, len(w.state.VMs), len(w.state.Recorded))
	}
	crashed, moved := w.state.VMs[ids[0]], w.state.VMs[ids[2]]
	epoch, source := crashed.Epoch, moved.Owner
	w.set(w.hosts[crashed.Owner], crashed.ID, haven.VMShutOff, "crashed")
	w.mustApply(w.t, ledger.AskMove{VM: moved.ID, Request: ledger.MoveRequest{By: "op", At: w.now}})
	w.run(10 * time.Second)
	if crashed.Epoch == epoch || moved.Owner == source {
		w.t.Fatalf("wave %d: no restart or no migration: %+v, %+v", wave, crashed, moved)
	}
	for _, id := range ids {
		w.set(w.hosts[w.runsOn(id)[0]], id, haven.VMShutOff, "shutdown")
	}
	w.run(2 * time.Second)
	return ids
}

// countVMIDs returns how often the strings that can be reached from v name a VM.
func countVMIDs(v reflect.Value, uuid *regexp.Regexp, visited map[uintptr]bool) (n int) {
	switch v.Kind() {
	case reflect.String:
		return len(uuid.FindAllString(v.String(), -1))
	case reflect.Pointer:
		if v.IsNil() || visited[v.Pointer()] {
			return 0
		}
		visited[v.Pointer()] = true
		return countVMIDs(v.Elem(), uuid, visited)
	case reflect.Interface:
		return countVMIDs(v.Elem(), uuid, visited)
	case reflect.Struct:
		for _, field := range v.Fields() {
			n += countVMIDs(field, uuid, visited)
		}
	case reflect.Map, reflect.Slice, reflect.Array:
		for key, element := range v.Seq2() {
			n += countVMIDs(key, uuid, visited) + countVMIDs(element, uuid, visited)
		}
	default:
	}
	return n
}

func TestNothingIsLeftOfVMsThatCameAndWent(t *testing.T) {
	w := newRecordingWorld(t)
	editView := w.editView
	w.editView = func(id haven.HostID, view HostView) HostView {
		view.Capabilities.BlockDevicesSHA = "devices"
		return editView(id, view)
	}
	const waves = 12
	for wave := range waves {
		for _, id := range w.runJobs(wave) {
			for _, h := range w.hosts {
				delete(h.vms, id)
				delete(h.orders, id)
			}
		}
		if wave == 3 || wave == 7 {
			w.newMaster()
		}
		w.run(2 * time.Second)
	}
	w.run(2 * sweepEvery)
	if s := w.state; len(s.VMs)+len(s.Recorded) > 0 || len(s.Overrides) != 100*waves {
		t.Fatalf("at first, %d VMs, %d records and %d policies are left", len(s.VMs), len(s.Recorded), len(s.Overrides))
	}

	w.skip(KeepDeletedAtLeast)
	if n := len(w.state.Overrides); n != MaxDeletedVMs || w.state.Overrides[vmID("job-1-99")] != nil {
		t.Errorf("%d policies are left, want the latest %d", n, MaxDeletedVMs)
	}
	commands := w.commands
	w.skip(KeepDeletedFor - time.Hour)
	if w.commands != commands {
		t.Errorf("the kept policies have cost %d commands", w.commands-commands)
	}

	w.skip(time.Hour)
	clear(w.m.inventories.replies) // It has one old inventory of each host.
	uuid := regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-`)
	for name, kept := range map[string]any{"ledger": w.state, "master": w.m} {
		if n := countVMIDs(reflect.ValueOf(kept), uuid, map[uintptr]bool{}); n > 0 {
			t.Errorf("the %s still names a VM %d times", name, n)
		}
	}
}

func TestNewMasterForgetsADeletedVMButNotALostOne(t *testing.T) {
	reboot := func(w *recordingWorld) {
		w.bootHost(w.a)
		w.run(2 * time.Second)
	}
	// Before level 8, the ledger knows only in which boot it has seen a VM's disks.
	asInAnOlderLedger := func(w *recordingWorld, vm *ledger.VM) {
		vm.ListedInBoot, vm.Revision.Seen = "", ledger.SeenDisks{Host: "a", Boot: w.a.boot}
	}
	for name, tt := range map[string]struct {
		before, after func(*recordingWorld, *ledger.VM)
		forgotten     bool
	}{
		"deleted":                 {forgotten: true},
		"deleted after a reboot":  {before: func(w *recordingWorld, _ *ledger.VM) { reboot(w) }, forgotten: true},
		"deleted under level 7":   {before: asInAnOlderLedger, forgotten: true},
		"lost with a system disk": {after: func(w *recordingWorld, _ *ledger.VM) { w.bootHost(w.a) }},
		"moved to a host that is dead": {before: func(w *recordingWorld, vm *ledger.VM) {
			w.b.vms[vm.ID] = w.a.vms[vm.ID]
			w.kill("b")
		}},
	} {
		w := newRecordingWorld(t)
		vm := w.state.VMs[w.addStopped("db", w.a)]
		if tt.before != nil {
			tt.before(w, vm)
		}
		delete(w.a.vms, vm.ID)
		if tt.after != nil {
			tt.after(w, vm)
		}
		w.newMaster()
		w.run(10 * time.Second)
		if forgotten := w.state.VMs[vm.ID] == nil; forgotten != tt.forgotten {
			t.Errorf("%s: forgotten is %t", name, forgotten)
		}
	}
}

func TestPolicyOutlastsAnAbsenceOfItsVM(t *testing.T) {
	w := newRecordingWorld(t)
	edited := w.addStopped("edited", w.a)
	transient := w.addVM("transient", w.b, 8) // The ledger has no record of it.
	info := w.b.vms[transient]
	info.Persistent = false
	w.b.vms[transient] = info
	w.setPolicy(transient, "")

	delete(w.a.vms, edited)
	w.run(2 * sweepEvery)
	if !w.state.Overrides[edited].Missing() || w.state.Overrides[transient].Missing() {
		t.Fatalf("the policies are %+v and %+v", w.state.Overrides[edited], w.state.Overrides[transient])
	}
	w.skip(KeepDeletedFor - time.Hour)
	w.define("edited", w.a)
	w.b.network = false
	w.newMaster()
	w.run(2 * sweepEvery)

	job := vmID("job")
	w.setPolicy(job, "")
	w.run(2 * sweepEvery)
	w.skip(2 * KeepDeletedFor)
	if all := w.state.Overrides; all[edited] == nil || all[transient] == nil || all[job] != nil {
		t.Errorf("the policies are %+v, %+v and, of a VM that came and went meanwhile, %+v", all[edited], all[transient], all[job])
	}
}

// newCrowdedWorld has recorded some stopped VMs on one host.
func newCrowdedWorld(t *testing.T, definitions int) *recordingWorld {
	w := newRecordingWorld(t)
	for i := range definitions {
		id := w.define(fmt.Sprint("template", i), w.a)
		w.mustApply(t, ledger.RecordVM{
			VM: id, Name: w.names[id], Host: "a", Boot: w.a.boot, Definition: w.definitionOf(id), Facts: w.factsOf(id), Stopped: true,
		})
	}
	w.run(time.Second)
	return w
}

func TestRecordedVMsAddNoGarbageToAStep(t *testing.T) {
	allocated := func(definitions int) uint64 {
		w := newCrowdedWorld(t, definitions)
		in := w.input()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range 10 {
			in.Now = in.Now.Add(time.Second)
			w.m.Step(w.state, in)
		}
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	if few, many := allocated(10), allocated(1000); many > 2*few {
		t.Errorf("ten steps allocate %d bytes with 10 recorded VMs, and %d with 1000", few, many)
	}
}

func TestChurnCostsTwoCommandsForEachVMAndWaitsForAFailover(t *testing.T) {
	w := newCrowdedWorld(t, 100)
	commands := w.commands
	const jobs = 60
	for i := range jobs + 15 {
		if i < jobs {
			w.define(fmt.Sprint("job", i), w.a)
		}
		delete(w.a.vms, vmID(fmt.Sprint("job", i-15)))
		w.run(time.Second / 3)
	}
	w.run(10 * time.Second)
	if w.copies != jobs || w.commands-commands != 2*jobs {
		t.Errorf("%d VMs took %d copies and %d commands", jobs, w.copies, w.commands-commands)
	}

	w.b.network = false
	id := w.define("late", w.a)
	w.run(restartsFirstFor - time.Second)
	w.wantOwner("while another host is suspect", id, "")
	w.run(5 * time.Second)
	w.wantOwner("later", id, "a")
}
