package master

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestGuardListFollowsTheLedger(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, at, master := ledger.New("lab"), ledger.Position{}, new(guardLists)
		var hosts [3]peer.GuardList // Host 0 takes no partial lists.
		vm := rapid.SampledFrom([]haven.VMID{"a", "b", "c", "d"})
		t.Repeat(map[string]func(*rapid.T){
			"protect": func(t *rapid.T) {
				record := &ledger.VM{Unprotected: rapid.Bool().Draw(t, "unprotected")}
				record.Facts.Needs.Writes = []haven.WritableDisk{{Name: rapid.SampledFrom([]string{"/1", "/2"}).Draw(t, "disk")}}
				s.VMs[vm.Draw(t, "vm")] = record
				at.Index++
			},
			"forget":     func(t *rapid.T) { delete(s.VMs, vm.Draw(t, "vm")); at.Index++ },
			"new master": func(*rapid.T) { master = new(guardLists) },
			"fetch": func(t *rapid.T) {
				n := rapid.IntRange(0, len(hosts)-1).Draw(t, "host")
				h := &hosts[n]
				list := master.answer(s, at, peer.GuardReport{Sum: h.Sum, TakesPartial: n > 0})
				if list.Sum != h.Sum {
					h.VMs, h.Sum = list.Update(h.VMs), list.Sum
					h.Disks = list.UpdateDisks(h.Disks)
				}
				want := slices.DeleteFunc(s.VMIDs(), func(id haven.VMID) bool { return s.VMs[id].Unprotected })
				if !slices.Equal(h.VMs, want) || n == 0 && list.Partial {
					t.Fatalf("host %d has %v after %+v, want %v", n, h.VMs, list, want)
				}
				for _, id := range want {
					if len(h.Disks) != len(want) || !slices.Equal(h.Disks[id].Writes, s.VMs[id].Facts.Needs.Writes) {
						t.Fatalf("host %d has the disks %v after %+v", n, h.Disks, list)
					}
				}
			},
		})
	})
}

func TestGuardListHasOnlyWhatChanged(t *testing.T) {
	s, master := ledger.New("lab"), new(guardLists)
	var sums []string
	ask := func(sum string) peer.GuardList {
		return master.answer(s, ledger.Position{Index: uint64(len(s.VMs))}, peer.GuardReport{Sum: sum, TakesPartial: true})
	}
	for i := range maxGuardChanges + 2 {
		s.VMs[haven.VMID(fmt.Sprint(i))] = &ledger.VM{}
		sums = append(sums, ask("").Sum)
	}
	for missed, want := range map[int]int{0: 0, 1: 1, maxGuardChanges: maxGuardChanges, maxGuardChanges + 1: len(s.VMs)} {
		if got := len(ask(sums[len(sums)-1-missed]).VMs); got != want {
			t.Errorf("a host that missed %d changes gets %d VMs, want %d", missed, got, want)
		}
	}
}

func TestMigrationChangesTheGuardListOnlyForLocalDisks(t *testing.T) {
	for identity, changes := range map[string]bool{"f1:nfs4:8::i:j": false, "f1:local:8:b::": true} {
		s, master, vm := ledger.New("lab"), new(guardLists), &ledger.VM{LastHost: "a"}
		vm.Facts.Needs.Writes = []haven.WritableDisk{{Name: "/db.img", ID: identity}}
		s.VMs["db"] = vm
		before := master.checksum(s, ledger.Position{Index: 1})
		vm.LastHost = "b"
		if changed := master.checksum(s, ledger.Position{Index: 2}) != before; changed != changes {
			t.Errorf("%s: changed is %t", identity, changed)
		}
	}
}
