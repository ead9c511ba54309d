package vms

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// restoreResult is a libvirt that answers every restore of snapshot metadata with err.
type restoreResult struct {
	Histories
	err error
}

func (r restoreResult) RestoreHistory(context.Context, haven.VMID, vmrestart.History, bool) error {
	return r.err
}

func TestFailedMoveLeavesNoDefinition(t *testing.T) {
	full := errors.New("no space left on device")
	for name, tt := range map[string]struct {
		restore       error
		stuck, listed bool
	}{
		"restored":              {listed: true},
		"not restored":          {restore: full},
		"the removal fails too": {restore: full, stuck: true, listed: true},
	} {
		t.Run(name, func(t *testing.T) {
			machine := world.New(func(string) {}).Add("kvm-01", 4096)
			machine.PowerOn()
			machine.KeepDefinition(vm1, tt.stuck)
			st := newParts(Deps{Hypervisor: machine.Hypervisor(), Histories: restoreResult{err: tt.restore}}).Stopped
			err := st.define(t.Context(), peer.ReceiveRequest{
				VM:      vm1,
				XML:     world.XML(vm1, "vm1", 512),
				History: vmrestart.History{Snapshots: []vmrestart.HistoryEntry{{Name: "daily"}}},
			})
			if !errors.Is(err, tt.restore) || err != nil && strings.Contains(err.Error(), "definition stays") != tt.stuck {
				t.Errorf("got the error %v", err)
			}
			inv, err := machine.Hypervisor().Inventory(t.Context())
			if _, listed := inv.Find(vm1); err != nil || listed != tt.listed {
				t.Errorf("the VM is defined: %t, %v", listed, err)
			}
		})
	}
}

func TestMoveOntoAKeptDefinitionSaysWhy(t *testing.T) {
	cause := errors.New("/etc/libvirt/qemu is on shared storage")
	st := newParts(Deps{Hypervisor: setAsideResult{err: &libvirt.Error{Op: "set VM aside", Kind: libvirt.ErrKept, Err: cause}}}).Stopped
	err := st.define(t.Context(), peer.ReceiveRequest{VM: vm1, XML: world.XML(vm1, "vm1", 512)})
	if !errors.Is(err, cause) || !strings.Contains(err.Error(), "cannot be replaced safely: "+cause.Error()+". Repeat the move") {
		t.Errorf("got the error %v", err)
	}
}

// setAsideResult is a libvirt that answers every SetAside with err.
type setAsideResult struct {
	Hypervisor
	err error
}

func (r setAsideResult) SetAside(context.Context, haven.VMID) error { return r.err }
