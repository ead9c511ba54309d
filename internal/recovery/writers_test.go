package recovery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

var (
	diskOnNFS = haven.WritableDisk{Name: "/srv/db.img", ID: "f1:nfs4:7::g:h"}
	localDisk = haven.WritableDisk{Name: "/var/db.img", ID: "f1:local:7:b:l:"}
)

// writersOn lists the writable disks of a host's active VMs.
func (w *world) writersOn(vms []haven.VMInfo) (all []haven.DiskWriter) {
	for _, info := range vms {
		for _, disk := range w.needs[info.ID].Writes {
			if info.State.Present() {
				all = append(all, haven.DiskWriter{VM: info.ID, Disk: disk})
			}
		}
	}
	return all
}

// writerWorld has three hosts, of which a runs web. web was protected before the ledger recorded
// writable disks.
type writerWorld struct {
	*world
	t      *testing.T
	web    *ledger.VM
	alarms int
	last   map[haven.HostID]haven.Inventory // the master keeps the last report of a silent host
}

func newWriterWorld(t *testing.T, disk haven.WritableDisk) *writerWorld {
	w := &writerWorld{t: t, last: map[haven.HostID]haven.Inventory{}}
	w.world, w.web = needsWorld(t, haven.VMNeeds{})
	w.needs[w.web.ID] = haven.VMNeeds{Listed: true, Writes: []haven.WritableDisk{disk}}
	w.log = func(format string, args ...any) {
		w.alarms += strings.Count(fmt.Sprintf(format, args...), "alarm runs-twice")
	}
	w.editView = func(id haven.HostID, v HostView) HostView {
		if v.Connected {
			w.last[id] = v.RawInventory
		}
		v.RawInventory = w.last[id]
		return v
	}
	w.run(time.Minute)
	return w
}

func (w *writerWorld) addWriter(name string, host haven.HostID, disk haven.WritableDisk, persistent bool) haven.VMID {
	h := w.hosts[host]
	id := w.addVM(name, h, 512)
	info := h.vms[id]
	info.Persistent = persistent
	h.vms[id], w.needs[id] = info, haven.VMNeeds{Listed: true, Writes: []haven.WritableDisk{disk}}
	return id
}

// wantHold runs the world, and checks web's hold and the advice for it.
func (w *writerWorld) wantHold(reason string, writer haven.VMID) {
	w.t.Helper()
	w.run(8 * time.Second)
	runs := len(w.running(w.web.ID)) == 1
	if h := w.web.Hold; h.Reason != reason || h.Writer != writer || runs == (reason == haven.HoldDiskInUse) {
		w.t.Fatalf("web runs: %t, with hold %+v; want %q for %q", runs, h, reason, writer)
	}
	if ivs := Interventions(w.state, w.input(), w.cfg); writer != "" && (len(ivs) != 1 || ivs[0].Advice.Command != "havend --destroy-copy "+string(writer)) {
		w.t.Fatalf("interventions: %+v", ivs)
	}
}

func TestTwoWritersRaiseRunsTwice(t *testing.T) {
	for name, tt := range map[string]struct {
		host       haven.HostID
		disk       haven.WritableDisk
		persistent bool
	}{
		"protected": {"b", diskOnNFS, true},
		"transient": {"b", diskOnNFS, false},
		"same host": {"a", localDisk, true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriterWorld(t, tt.disk)
			other := w.addWriter("copy", tt.host, tt.disk, tt.persistent)
			w.wantHold(haven.HoldRunsTwice, other)
			since := w.web.Hold.Since

			// A new master has no report of the other host, whose agent then restarts.
			w.hosts[tt.host].network = false
			clear(w.last)
			w.newMaster()
			w.wantHold(haven.HoldRunsTwice, other)
			needs := w.needs[other]
			w.hosts[tt.host].network, w.needs[other] = true, haven.VMNeeds{}
			w.run(time.Second)
			w.needs[other] = needs
			w.wantHold(haven.HoldRunsTwice, other)
			if w.alarms != 1 || !w.web.Hold.Since.Equal(since) {
				t.Errorf("%d alarms; the hold of %s began again at %s", w.alarms, since, w.web.Hold.Since)
			}

			w.set(w.hosts[tt.host], other, haven.VMShutOff, "destroyed")
			w.wantHold("", "")
			if held := Holds(w.state, nil); len(held) > 0 {
				t.Errorf("still held: %+v", held)
			}
		})
	}
}

func TestTwoUnprotectedWritersRaiseOneAlarm(t *testing.T) {
	w := newWriterWorld(t, localDisk)
	w.addWriter("one", "b", diskOnNFS, false)
	w.addWriter("two", "c", diskOnNFS, false)
	if w.wantHold("", ""); w.alarms != 1 {
		t.Errorf("%d alarms", w.alarms)
	}
	if ivs := w.m.Step(w.state, w.input()).Unrecorded; len(ivs) != 1 || len(ivs[0].VMs) != 2 {
		t.Errorf("the status would show %+v", ivs)
	}
}

func TestNoFalseSecondWriter(t *testing.T) {
	shareable := diskOnNFS
	shareable.Shareable = true
	for name, tt := range map[string]struct {
		disk haven.WritableDisk
		then func(*writerWorld, haven.VMID)
	}{
		"local disks":  {localDisk, func(*writerWorld, haven.VMID) {}},
		"shareable":    {shareable, func(*writerWorld, haven.VMID) {}},
		"dead host":    {diskOnNFS, func(w *writerWorld, _ haven.VMID) { w.kill("c") }},
		"for a moment": {diskOnNFS, func(w *writerWorld, id haven.VMID) { w.set(w.hosts["c"], id, haven.VMShutOff, "shutdown") }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriterWorld(t, tt.disk)
			other := w.addWriter("other", "c", tt.disk, false)
			w.run(time.Second)
			tt.then(w, other)
			w.wantHold("", "")
			w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, "crashed")
			if w.wantHold("", ""); w.alarms > 0 {
				t.Errorf("%d alarms", w.alarms)
			}
		})
	}
}

func TestStaleCopyIsNoWriter(t *testing.T) {
	w := newWriterWorld(t, diskOnNFS)
	other := w.addWriter("other", "b", diskOnNFS, false)
	if err := checkDisksFree(w.state, w.input(), w.cfg, w.web); err == nil {
		t.Fatal("the writer is not found")
	}
	w.state.Hosts["b"].StaleCopies = []ledger.FencedVM{{VM: other}}
	if err := checkDisksFree(w.state, w.input(), w.cfg, w.web); err != nil {
		t.Error(err)
	}
}

func TestNoStartWhileDiskInUse(t *testing.T) {
	crash := func(w *writerWorld) { w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, "crashed") }
	for name, tt := range map[string]struct {
		disk haven.WritableDisk
		fail func(*writerWorld)
	}{
		"failover":       {diskOnNFS, func(w *writerWorld) { w.kill("a") }},
		"in place":       {diskOnNFS, crash},
		"after an alarm": {diskOnNFS, func(w *writerWorld) { w.run(5 * time.Second); crash(w) }},
		"replaced image": {haven.WritableDisk{Name: diskOnNFS.Name, ID: "f1:nfs4:8::i:j"}, crash},
		"not reported yet": {diskOnNFS, func(w *writerWorld) {
			w.hosts["c"].frozenReport = &HostView{RawInventory: w.last["c"]}
			crash(w)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWriterWorld(t, diskOnNFS)
			other := w.addWriter("copy", "c", tt.disk, false)
			tt.fail(w)
			w.wantHold(haven.HoldDiskInUse, other)
			w.set(w.hosts["c"], other, haven.VMShutOff, "destroyed")
			w.wantHold("", "")
		})
	}
}

func TestOneOfTwoWaitingWritersStarts(t *testing.T) {
	w := newWriterWorld(t, diskOnNFS)
	other := w.addWriter("copy", "a", diskOnNFS, true)
	w.wantHold(haven.HoldRunsTwice, other)
	w.kill("a")
	holds := w.web.Hold.Reason + w.state.VMs[other].Hold.Reason
	if n := len(w.running(w.web.ID)) + len(w.running(other)); n != 1 || holds != haven.HoldDiskInUse {
		t.Errorf("%d VMs run; holds: %q", n, holds)
	}
}

func TestOperatorStartIsRefusedWhileDiskInUse(t *testing.T) {
	w := newWriterWorld(t, diskOnNFS)
	w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, "shutdown")
	other := w.addWriter("copy", "c", diskOnNFS, true)
	w.run(5 * time.Second)
	w.kill("a")
	for _, reports := range []bool{true, false} {
		w.hosts["c"].network = reports
		if err := CheckStart(w.state, w.input(), w.cfg, w.web, ""); err == nil || !strings.HasSuffix(err.Error(), "run on c: havend --destroy-copy "+string(other)) {
			t.Errorf("its host reports: %t; got %v", reports, err)
		}
	}
}

func TestSavedVMIsRecordedWithItsHostsFailure(t *testing.T) {
	for _, reason := range []string{"saved", "shutdown"} {
		w := newWriterWorld(t, diskOnNFS)
		w.set(w.hosts["a"], w.web.ID, haven.VMShutOff, reason)
		w.run(5 * time.Second)
		w.kill("a")
		var stopped []ledger.StoppedVM
		for _, in := range w.state.Incidents {
			stopped = append(stopped, in.Stopped...)
		}
		want := ledger.StoppedVM{VM: w.web.ID, Saved: reason == "saved"}
		if len(stopped) != 1 || stopped[0] != want || w.web.Save.HostLost.IsZero() == want.Saved {
			t.Errorf("%s: the incident has %v, the VM %+v", reason, stopped, w.web.Save)
		}
		w.mustApply(t, ledger.StartVM{VM: w.web.ID, Epoch: w.web.Epoch, By: "op", At: w.now})
		w.wantHold("", "")
		w.set(w.hosts[w.web.Owner], w.web.ID, haven.VMShutOff, "shutdown")
		if w.run(5 * time.Second); w.web.Saved() {
			t.Errorf("%s: a later shutdown counts as a save", reason)
		}
	}
}

// BenchmarkWriters has 1 000 cloned hosts with 25 VMs each. Every VM has a shared disk, and a local
// one with the same path and inode on all hosts.
func BenchmarkWriters(b *testing.B) {
	l := newLargeCluster(b, 1000, 0)
	for id, view := range l.in.Hosts {
		for k := range 25 {
			name := fmt.Sprintf("%s-%d", id, k)
			view.RawInventory.Writers = append(view.RawInventory.Writers,
				haven.DiskWriter{VM: vmID(name), Disk: haven.WritableDisk{Name: "/srv/" + name, ID: "f1:nfs4:" + name + ":::"}},
				haven.DiskWriter{VM: vmID(name), Disk: haven.WritableDisk{Name: fmt.Sprint("/var/", k), ID: fmt.Sprintf("f1:local:%d:b::", k)}})
		}
		l.in.Hosts[id] = view
	}
	l.store.View(func(s *ledger.State, _ ledger.Position) {
		m := dryRun(s, l.in, Config{})
		m.writers.step(s)
		b.Run("steady", func(b *testing.B) {
			for b.Loop() {
				m.writers.step(s)
			}
		})
		b.Run("new master", func(b *testing.B) {
			for b.Loop() {
				dryRun(s, l.in, Config{}).writers.step(s)
			}
		})
	})
}
