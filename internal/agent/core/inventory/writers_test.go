package inventory

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
)

func TestWritersFollowTheInventory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hung atomic.Bool
		var lookups atomic.Int32
		ws := NewWatcher(nil, "h", "b").TrackWriters(func(ctx context.Context, id haven.VMID) ([]haven.WritableDisk, error) {
			if lookups.Add(1); id == "a" && hung.Load() {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return []haven.WritableDisk{{Name: string(id)}}, nil
		})
		go ws.Run(t.Context())
		inv := haven.Inventory{VMs: []haven.VMInfo{{ID: "a", State: haven.VMRunning}, {ID: "b", State: haven.VMPaused}, {ID: "c", State: haven.VMShutOff}}}
		check := func(when, want string, wantLookups int32) {
			t.Helper()
			ws.updateVMs(inv, time.Now())
			got := ""
			for _, w := range ws.await(t.Context()) {
				got += w.Disk.Name
			}
			if n := lookups.Swap(0); got != want || n != wantLookups {
				t.Errorf("%s: disks %q after %d lookups, want %q after %d", when, got, n, want, wantLookups)
			}
		}
		hung.Store(true)
		check("one storage hangs", "b", 2)
		hung.Store(false)
		time.Sleep(3 * identifyRetry)
		check("it is back", "ab", 1)
		check("nothing changed", "ab", 0)
		hung.Store(true)
		inv.VMs[0].DefinitionSHA = "new"
		check("a change while it hangs", "ab", 1)
		inv = haven.Inventory{Processes: []haven.VMID{"b"}}
		check("only a process is left", "b", 0)
		inv = haven.Inventory{}
		check("the process table is late too", "b", 0)
		inv = haven.Inventory{Complete: true}
		check("it has stopped", "", 0)
	})
}

func TestFailedAttemptAddsNewFilesAndKeepsKnownOnes(t *testing.T) {
	known, added := haven.WritableDisk{Name: "base", ID: "identity"}, haven.WritableDisk{Name: "snap", ID: "path"}
	ws := newWriters(func(context.Context, haven.VMID) ([]haven.WritableDisk, error) {
		return []haven.WritableDisk{added, {Name: "base", ID: "path"}}, haven.ErrUnavailable
	})
	ws.vms["a"] = &writerRecord{disks: []haven.WritableDisk{known}}
	ws.identifyVM(t.Context(), "a", ws.vms["a"])
	if got := ws.current(); len(got) != 2 || got[0].Disk != known || got[1].Disk != added {
		t.Errorf("the files are %v", got)
	}
}

func TestVMIsMissingUntilItsPresentDisksAreIdentified(t *testing.T) {
	var failure error
	ws := newWriters(func(context.Context, haven.VMID) ([]haven.WritableDisk, error) { return nil, failure })
	for _, step := range []struct {
		name, source  string
		failure       error
		before, after int // how many VMs are missing before and after the attempt
	}{
		{"a new VM on hung storage", "first", haven.ErrUnavailable, 1, 1},
		{"the storage is back", "first", nil, 1, 0},
		{"it hangs again", "first", haven.ErrUnavailable, 0, 0},
		{"a snapshot", "second", nil, 1, 0},
	} {
		failure = step.failure
		ws.updateVMs(haven.Inventory{VMs: []haven.VMInfo{{ID: "a", State: haven.VMRunning, SourceSHA: step.source}}}, time.Now())
		_, before := ws.knownAndMissing()
		ws.identifyVM(t.Context(), "a", ws.vms["a"])
		if _, after := ws.knownAndMissing(); len(before) != step.before || len(after) != step.after {
			t.Errorf("%s: missing are %v, and then %v", step.name, before, after)
		}
	}
}

func TestVMThatStartsLaterDoesNotDelayAnAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		identified := map[haven.VMID]chan struct{}{"a": make(chan struct{}), "later": make(chan struct{})}
		defer close(identified["later"])
		ws := newWriters(func(_ context.Context, id haven.VMID) ([]haven.WritableDisk, error) {
			<-identified[id]
			return []haven.WritableDisk{{Name: string(id)}}, nil
		})
		go ws.Run(t.Context())
		vms := []haven.VMInfo{{ID: "a", State: haven.VMRunning}, {ID: "later", State: haven.VMRunning}}
		ws.updateVMs(haven.Inventory{VMs: vms[:1]}, time.Now())
		answer := make(chan []haven.DiskWriter, 1)
		go func() { answer <- ws.await(t.Context()) }()
		synctest.Wait()
		ws.updateVMs(haven.Inventory{VMs: vms}, time.Now())
		close(identified["a"])
		synctest.Wait()
		if len(answer) == 0 {
			t.Error("the answer still waits")
		}
		if disks := <-answer; len(disks) != 1 {
			t.Errorf("the disks are %v, want that of a", disks)
		}
	})
}
