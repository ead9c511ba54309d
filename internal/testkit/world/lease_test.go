package world_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart"
)

func TestAStartTakesOverTheLocksOfADeadMachine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "00000000-0000-4000-8000-000000000001"
		xml := world.XML(id, "vm1", 512)
		w := world.New(func(string) {})
		w.Leases(time.Hour)
		dead, survivor := w.Add("kvm-1", 4096), w.Add("kvm-2", 4096)
		dead.PowerOn()
		survivor.PowerOn()
		if _, err := dead.UserStart(xml); err != nil {
			t.Fatal(err)
		}
		dead.PowerOff()
		if got, err := survivor.Hypervisor().Start(t.Context(), id, xml); got != vmrestart.Locked {
			t.Fatalf("a start during the lease: got %v, %v; want it locked", got, err)
		}

		if _, err := survivor.UserStart(xml); err != nil {
			t.Fatal(err)
		}
		survivor.UserStop(id, false)
		if _, err := survivor.Hypervisor().Start(t.Context(), id, xml); err != nil {
			t.Fatalf("a start after the VM has run again: %v", err)
		}
	})
}
