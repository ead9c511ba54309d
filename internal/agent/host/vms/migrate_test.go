package vms

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// Only the source of a migration may reach the target's libvirt. A host certificate is not enough.
func TestOnlySourceAndTargetMayJoinAMigration(t *testing.T) {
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
		caller haven.HostID
		q      peer.ConfirmMigrationRequest
		valid  bool
	}{
		{"the source begins", "a", peer.ConfirmMigrationRequest{N: 2, Boot: "a1"}, true},
		{"the target admits the source", "b", peer.ConfirmMigrationRequest{N: 2, Boot: "b1", Peer: "a"}, true},
		{"the target resumes the VM", "b", peer.ConfirmMigrationRequest{N: 2, Boot: "b1"}, true},
		{"a third host connects to the target", "b", peer.ConfirmMigrationRequest{N: 2, Boot: "b1", Peer: "c"}, false},
		{"the target connects to the source", "a", peer.ConfirmMigrationRequest{N: 2, Boot: "a1", Peer: "b"}, false},
		{"the source connects to itself", "a", peer.ConfirmMigrationRequest{N: 2, Boot: "a1", Peer: "a"}, false},
		{"a third host admits the source", "c", peer.ConfirmMigrationRequest{N: 2, Boot: "c1", Peer: "a"}, false},
		{"an earlier migration", "b", peer.ConfirmMigrationRequest{N: 1, Boot: "b1", Peer: "a"}, false},
		{"an earlier boot", "b", peer.ConfirmMigrationRequest{N: 2, Boot: "b0", Peer: "a"}, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tt.q.VM = vm
			if why := MigrationRefusal(s, tt.caller, tt.q); (why == "") != tt.valid {
				t.Errorf("valid: %v (%s), want %v", why == "", why, tt.valid)
			}
		})
	}
}

// The count of a VM's migrations restarts when it is protected again, so an earlier result with the
// same number must not be returned.
func TestMigrationResultOfAnEarlierProtectionIsNotReturned(t *testing.T) {
	m := newOutgoing()
	first := peer.MigrateRequest{VM: "vm", Epoch: 3, N: 1, Boot: "a1"}
	l := &migration{request: first, Report: haven.MigrationReport{State: haven.MigrationOver, Arrived: true}, Cancel: func(error) {}}
	if !m.Add(l) {
		t.Fatal("the migration was not added")
	}
	l.EndedAt = time.Now()
	if r, known := m.Find(first); !known || !r.Arrived {
		t.Errorf("the finished migration: %+v, %t", r, known)
	}
	second := first
	second.Epoch = 5
	if r, known := m.Find(second); known {
		t.Errorf("a migration that never began: %+v", r)
	}
}

func TestStatusWaitsOnlyForCleanUp(t *testing.T) {
	const soon = cleanUpWait / 4
	for _, tt := range []struct {
		name                string
		handedOver, resume  bool
		endsAfter, wantWait time.Duration
	}{
		{"still copying", false, false, soon, 0},
		{"paused by its user", true, false, soon, 0},
		{"quick clean-up", true, true, soon, soon},
		{"slow hook", true, true, time.Minute, cleanUpWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, l := newOutgoing(), &migration{request: peer.MigrateRequest{VM: "vm"}}
			m.Add(l)
			if tt.handedOver {
				m.handOver(l, tt.resume)
			}
			defer time.AfterFunc(tt.endsAfter, func() { m.end(l, nil) }).Stop()
			began := time.Now()
			m.awaitCleanUp(t.Context(), "vm")
			report, _ := m.Find(l.request)
			if waited := time.Since(began); waited != tt.wantWait || report.Arrived != (waited == tt.endsAfter) {
				t.Errorf("%s: got %+v after %s, want an answer after %s", tt.name, report, waited, tt.wantWait)
			}
		})
	}
}
