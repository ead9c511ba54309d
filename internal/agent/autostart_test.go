package agent

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/world"
)

const autostartVM haven.VMID = "00000000-0000-4000-8000-000000000001"

// hungAutostart is a libvirt that hangs when asked to change an autostart flag.
type hungAutostart struct {
	vms.Hypervisor
	asked chan struct{}
	once  *sync.Once
}

func (h hungAutostart) SetAutostart(ctx context.Context, _ haven.VMID, _ bool) error {
	h.once.Do(func() { close(h.asked) })
	<-ctx.Done()
	return ctx.Err()
}

// P8: a host whose libvirt hangs still reports, and is not suspected.
func TestReportsContinueWhileTheVMManagerHangs(t *testing.T) {
	d := newDepsWithHosts(t, 71, 1)
	w := world.New(func(string) {})
	machine := w.Add("kvm-01", 4096)
	machine.PowerOn()
	_, d.Boot = machine.On()
	id, err := machine.UserStart(world.XML("00000000-0000-4000-8000-000000000001", "vm1", 512))
	if err != nil {
		t.Fatal(err)
	}
	machine.Autostart(id, true)
	AttachFakeHost(&d, machine)
	h := hungAutostart{machine.Hypervisor(), make(chan struct{}), new(sync.Once)}
	d.Hypervisor.Libvirt = h
	a := run(t, d)
	<-h.asked
	deadline := time.After(vms.DefinitionTimeout - time.Second)
	seen := map[*evidence.HostReport]bool{}
	for len(seen) < 4 {
		rep := a.ev.ReportOf("kvm-01")
		seen[rep] = true
		select {
		case <-deadline:
			t.Fatalf("%d reports while libvirt hangs", len(seen))
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// refusingAutostart is a libvirt that refuses to change an autostart flag.
type refusingAutostart struct {
	vms.Hypervisor
	refused chan struct{}
}

func (s refusingAutostart) SetAutostart(context.Context, haven.VMID, bool) error {
	select {
	case s.refused <- struct{}{}:
	default:
	}
	return errors.New("no")
}

// P1: a VM is not protected while autostart is on. If its host crashed, autostart would start the VM there while
// another host runs it.
func TestVMIsNotProtectedWhileAutostartIsOn(t *testing.T) {
	for i, allowed := range []bool{true, false} {
		d := newDepsWithHosts(t, byte(81+i), 1)
		machine := world.New(func(string) {}).Add("kvm-01", 4096)
		d.Boot = machine.PowerOn()
		id, err := machine.UserStart(world.XML(autostartVM, "vm1", 512))
		if err != nil {
			t.Fatal(err)
		}
		machine.Autostart(id, true)
		AttachFakeHost(&d, machine)
		file := vms.AutostartFile(filepath.Join(t.TempDir(), vms.AutostartFileName))
		d.Taken = file
		refused := make(chan struct{})
		if !allowed {
			d.Hypervisor.Libvirt = refusingAutostart{machine.Hypervisor(), refused}
		}
		a := run(t, d)
		protected := func() (vm *ledger.VM) {
			a.ledger.View(func(s *ledger.State, _ ledger.Position) { vm = s.VMs[id] })
			return vm
		}
		if !allowed {
			for range 2 { // The agent retries, and the VM stays unprotected.
				<-refused
				if protected() != nil {
					t.Error("the VM is protected although autostart is still on")
				}
			}
			continue
		}
		must.Eventually(t, 30*time.Second, "a protected VM", func() bool { return protected() != nil })
		inv := a.vmWatcher.Refresh(t.Context())
		if info, _ := inv.Find(id); info.Autostart || !protected().Autostart {
			t.Errorf("autostart on the host %t, in the ledger %t; want false, true", info.Autostart, protected().Autostart)
		}
		if all, err := file.Load(); err != nil || all[id] != (vms.AutostartRecord{Name: "vm1", Autostart: true, Here: true, Boot: d.Boot}) {
			t.Errorf("on disk: %+v, %v", all, err)
		}
		if _, err := a.vms.Definitions.ServeDisableAutostart(t.Context(), "kvm-02", peer.DisableAutostartRequest{VM: id}); !errors.Is(err, haven.ErrNotMaster) {
			t.Errorf("a host that is not the master disabled autostart: %v", err)
		}
	}
}

func TestDisableAutostartOfUnknownVMFails(t *testing.T) {
	a := run(t, newDepsWithHosts(t, 80, 1))
	if _, err := a.vms.Definitions.ServeDisableAutostart(t.Context(), a.d.Host, peer.DisableAutostartRequest{VM: autostartVM}); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("got %v, want ErrNotFound", err)
	}
}
