package vms

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// The way to a host's VM manager is open to the source of a migration to it, and to
// nobody else, whatever certificate he has.
func TestMigrationStands(t *testing.T) {
	const vm = haven.VMID("11111111-2222-4333-8444-555555555555")
	s := ledger.New("c")
	for _, id := range []haven.HostID{"a", "b", "c"} {
		s.Hosts[id] = &ledger.Host{ID: id, Boot: haven.BootID(id + "1")}
	}
	s.VMs[vm] = &ledger.VM{
		ID: vm, Phase: ledger.PhaseOwned, Owner: "a", OwnerBoot: "a1",
		Migration: &ledger.Migration{N: 2, From: "a", FromBoot: "a1", To: "b", ToBoot: "b1"},
	}
	tests := []struct {
		name   string
		asks   haven.HostID
		q      peer.StandsRequest
		stands bool
	}{
		{"the source begins", "a", peer.StandsRequest{N: 2, Boot: "a1"}, true},
		{"the target lets it in", "b", peer.StandsRequest{N: 2, Boot: "b1", Peer: "a"}, true},
		{"the target lets it run", "b", peer.StandsRequest{N: 2, Boot: "b1"}, true},
		{"a third host knocks at the target", "b", peer.StandsRequest{N: 2, Boot: "b1", Peer: "c"}, false},
		{"the target knocks at the source", "a", peer.StandsRequest{N: 2, Boot: "a1", Peer: "b"}, false},
		{"the source knocks at itself", "a", peer.StandsRequest{N: 2, Boot: "a1", Peer: "a"}, false},
		{"a third host lets it in", "c", peer.StandsRequest{N: 2, Boot: "c1", Peer: "a"}, false},
		{"an earlier migration", "b", peer.StandsRequest{N: 1, Boot: "b1", Peer: "a"}, false},
		{"an earlier boot", "b", peer.StandsRequest{N: 2, Boot: "b0", Peer: "a"}, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tt.q.VM = vm
			if why := MigrationRefusal(s, tt.asks, tt.q); (why == "") != tt.stands {
				t.Errorf("it stands: %v (%s), want %v", why == "", why, tt.stands)
			}
		})
	}
}

// A VM that is protected anew counts its migrations anew: what became of an earlier one
// is no answer for it.
func TestMigrationOfAnEarlierProtection(t *testing.T) {
	m := newOutgoing()
	first := peer.MigrateRequest{VM: "vm", Epoch: 3, N: 1, Boot: "a1"}
	l := &migration{request: first, Report: haven.MigrationReport{State: haven.MigrationOver, Arrived: true}, Cancel: func(error) {}}
	if !m.Add(l) {
		t.Fatal("it is not taken")
	}
	l.Over = time.Now()
	if r, known := m.Find(first); !known || !r.Arrived {
		t.Errorf("the one that was carried out: %+v, %t", r, known)
	}
	second := first
	second.Epoch = 5
	if r, known := m.Find(second); known {
		t.Errorf("one that never began: %+v", r)
	}
}
