package vms

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// churnedHost is the host a, which has vm1. The ledger has only the VMs in owners.
type churnedHost struct {
	*Parts
	dir       string
	inventory haven.Inventory
	owners    map[haven.VMID]haven.HostID
	noMaster  bool
	calls     int
}

func newChurnedHost(t *testing.T) *churnedHost {
	h := &churnedHost{dir: t.TempDir(), inventory: haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: vm1}}}}
	cfg := config.Default(config.ProfileNormal)
	cfg.DataDir = h.dir
	virt := libvirt.New(libvirt.Options{SaveDir: t.TempDir()})
	t.Cleanup(virt.Close)
	h.Parts = newParts(Deps{
		Host: "a", AsideFiles: libvirt.Hypervisor{Client: virt, AsideDir: SetAsideDir(cfg)}.AsideFiles,
		Owners: func(context.Context, peer.OwnersRequest) (peer.Owners, error) {
			h.calls++
			if h.noMaster {
				return peer.Owners{}, haven.ErrNotMaster
			}
			return peer.Owners{Hosts: h.owners}, nil
		},
	})
	h.Orders.d.Config = config.NewLive(cfg)
	return h
}

func jobID(n int) haven.VMID { return haven.VMID(fmt.Sprintf("11111111-0000-4000-8000-%012d", n)) }

func TestJournalKeepsOnlyTheVMsThatMayBeHere(t *testing.T) {
	h := newChurnedHost(t)
	journal := vmrestart.FileJournal{Path: filepath.Join(h.dir, "orders.json")}
	state := vmrestart.JournalState{VMs: map[haven.VMID]vmrestart.OrderRecord{}, Released: map[haven.VMID]haven.BootID{}}
	add := func(id haven.VMID, status haven.OrderStatus) {
		order := haven.Order{ID: haven.OrderID(id + ".2"), VM: id, Epoch: 2, TargetBoot: "b1", TargetState: "s1"}
		state.VMs[id] = vmrestart.OrderRecord{Order: order, Status: status}
	}
	for n := range 2500 {
		add(jobID(n), haven.OrderStarted)
		state.Released[jobID(n)] = "b1"
	}
	refused, unknown, movedAway := jobID(0), jobID(1), jobID(2)
	add(vm1, haven.OrderStarted)
	add(refused, haven.OrderRefused) // The ledger does not have this result yet.
	add(unknown, haven.OrderUnknown)
	h.owners = map[haven.VMID]haven.HostID{refused: "a", movedAway: "b"}
	must.NoError(t, journal.Save(state))
	h.Orders.d.Executor = must.Value(vmrestart.NewExecutor(vmrestart.ExecutorConfig{Boot: "b1", State: "s1", Journal: journal}))(t)

	h.noMaster = true
	if err := h.Orders.cleanJournal(t.Context(), h.inventory); !errors.Is(err, haven.ErrNotMaster) {
		t.Errorf("without a master: %v", err)
	}
	if left := must.Value(journal.Load())(t); len(left.VMs) != len(state.VMs) {
		t.Errorf("without a master, %d orders are left", len(left.VMs))
	}

	h.noMaster = false
	must.NoError(t, h.Orders.cleanJournal(t.Context(), h.inventory))
	left := must.Value(journal.Load())(t)
	for _, id := range []haven.VMID{vm1, refused, unknown} {
		if left.VMs[id] != state.VMs[id] {
			t.Errorf("the order of %s is lost", id)
		}
	}
	if len(left.VMs) != 3 || len(left.Released) != 1 {
		t.Errorf("%d orders and %d stop marks are left", len(left.VMs), len(left.Released))
	}

	h.owners = nil
	must.NoError(t, h.Orders.cleanJournal(t.Context(), h.inventory))
	h.calls = 0
	must.NoError(t, h.Orders.cleanJournal(t.Context(), h.inventory))
	if h.calls > 0 {
		t.Error("it asks the master although no VM has left")
	}
}

func TestFilesThatWereSetAsideExpire(t *testing.T) {
	h := newChurnedHost(t)
	dir, now := filepath.Join(h.dir, "set-aside"), time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	must.NoError(t, os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "mine.xml"), nil, 0o600))
	path := func(id haven.VMID, version int) string {
		return filepath.Join(dir, fmt.Sprintf("vm-%s-%012d.xml", id, version))
	}
	setAside := func(id haven.VMID, version int, age time.Duration) {
		must.NoError(t, os.WriteFile(path(id, version), nil, 0o600), os.Chtimes(path(id, version), time.Time{}, now.Add(-age)))
	}
	after := func(d time.Duration, want int, why string) {
		t.Helper()
		now = now.Add(d)
		if err := h.Definitions.cleanAside(t.Context(), h.inventory, now); (err != nil) != h.noMaster {
			t.Fatal(err)
		}
		if left := must.Value(os.ReadDir(dir))(t); len(left) != want {
			t.Fatalf("%s: %d files are left, want %d", why, len(left), want)
		}
	}
	const year, jobs = 365 * 24 * time.Hour, recovery.MaxDeletedVMs + 50
	for n := range jobs {
		setAside(jobID(n), 0, year-time.Duration(n)*time.Second)
	}
	for version := range asideFilesKept + 5 {
		setAside(vm1, version, year-time.Duration(version)*time.Second)
		setAside(vm2, version, 0)
	}
	h.owners = map[haven.VMID]haven.HostID{vm2: "b"}
	const ofExistingVMs = 2*asideFilesKept + 1 // with the user's file

	h.noMaster = true
	after(0, jobs+ofExistingVMs+10, "without a master")
	h.noMaster = false
	after(0, jobs+ofExistingVMs+5, "only old surplus files go at once")
	after(time.Hour, recovery.MaxDeletedVMs+ofExistingVMs+5, "too many deleted VMs")
	for _, newest := range []string{path(jobID(50), 0), path(vm1, 5)} {
		must.Value(os.Stat(newest))(t)
	}

	h.owners[jobID(50)] = "b"
	after(recovery.KeepDeletedFor-2*time.Hour, recovery.MaxDeletedVMs+ofExistingVMs+5, "just before the end")
	delete(h.owners, jobID(50))
	after(time.Hour, ofExistingVMs+1, "one VM was defined again for a while")
	after(recovery.KeepDeletedFor, ofExistingVMs, "at last")
	after(time.Hour, ofExistingVMs, "later")
	if info := must.Value(os.Stat(dir + ".json"))(t); info.Size() > 100 {
		t.Errorf("the list of missing VMs still has %d bytes", info.Size())
	}
}
