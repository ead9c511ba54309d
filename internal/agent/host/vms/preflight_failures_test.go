package vms

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

func TestRefusalsLastUntilSomethingChanges(t *testing.T) {
	var log failureLog
	now := time.Now()
	end := func(vm haven.VMID, err error) { log.record(peer.MigrateRequest{VM: vm, To: "h2"}, "old", err, now) }
	want := func(when, definition string, age time.Duration, n int) {
		t.Helper()
		if got := log.of(haven.VMInfo{ID: "a", DefinitionSHA: definition}, now.Add(age)); len(got) != n {
			t.Errorf("%s: %+v, want %d", when, got, n)
		}
	}
	for _, vm := range []haven.VMID{"a", "a", "b"} {
		end(vm, libvirt.ErrUnsuitable)
	}
	want("after an hour", "old", time.Hour, 1)
	want("after a day", "old", keepFailures, 0)
	want("with another definition", "new", 0, 0)
	end("c", nil)
	want("after an unrelated migration", "old", 0, 1)
	end("b", nil)
	want("after the target was fixed", "old", 0, 0)
}
