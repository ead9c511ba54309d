package master

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// The last check before a start finds a VM that was started manually while the order was in transit.
func TestManuallyStartedVMIsSeenBeforeAStart(t *testing.T) {
	const vm1 haven.VMID = "00000000-0000-4000-8000-000000000001"
	hosts := members.New(members.Deps{Config: config.NewLive(config.Default(config.ProfileNormal))})

	s := ledger.New("")
	for i, c := range []ledger.Command{
		ledger.Found{Cluster: "prod-a", Generation: 1, By: "op", At: time.Now()},
		ledger.RegisterHost{Host: "kvm-02", Role: haven.RoleHypervisor, Boot: "b1", State: "s2", Incarnation: 1, At: time.Now()},
	} {
		if err := s.Apply(c, ledger.Position{Index: uint64(i + 1), Term: 1}); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		state  haven.VMState
		boot   haven.BootID
		except haven.HostID
		want   haven.HostID
	}{
		{haven.VMShutOff, "b1", "kvm-01", ""},
		{haven.VMRunning, "b1", "kvm-01", "kvm-02"},
		{haven.VMRunning, "b1", "kvm-02", ""}, // the asking host is skipped
		{haven.VMRunning, "b0", "kvm-01", ""}, // a report of an earlier boot does not count
	} {
		ev := evidence.NewStore()
		server := New(Deps{Evidence: ev, Hosts: hosts}).Server

		ev.AddReport(&peer.Report{
			Host: "kvm-02", Boot: tt.boot, State: "s2", Incarnation: 1,
			Inventory: &haven.Inventory{Complete: true, VMs: []haven.VMInfo{{ID: vm1, State: tt.state}}},
		}, time.Now())
		if got := server.seenRunning(s, vm1, tt.except); got != tt.want {
			t.Errorf("%+v: seen on %q", tt, got)
		}
	}
}
