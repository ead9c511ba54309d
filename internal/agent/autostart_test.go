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
	"github.com/haven-ha/haven/internal/testkit/world"
)

const autostartVM haven.VMID = "00000000-0000-4000-8000-000000000001"

// hungKeeper is a VM manager that hangs when it is to change a flag.
type hungKeeper struct {
	vms.Hypervisor
	asked chan struct{}
	once  *sync.Once
}

func (h hungKeeper) SetAutostart(ctx context.Context, _ haven.VMID, _ bool) error {
	h.once.Do(func() { close(h.asked) })
	<-ctx.Done()
	return ctx.Err()
}

// TestReportsGoOnWhileTheVMManagerHangs guards P8: a host whose VM manager hangs
// still reports, and is not suspected.
func TestReportsGoOnWhileTheVMManagerHangs(t *testing.T) {
	d := partsWith(t, 71, 1)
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
	h := hungKeeper{machine.Hypervisor(), make(chan struct{}), new(sync.Once)}
	d.Hypervisor.Libvirt = h
	a := run(t, d)
	<-h.asked
	guard := time.After(vms.DefinitionTimeout - time.Second)
	seen := map[*evidence.HostReport]bool{}
	for len(seen) < 4 {
		rep := a.ev.ReportOf("kvm-01")
		seen[rep] = true
		select {
		case <-guard:
			t.Fatalf("%d reports while the VM manager hangs", len(seen))
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// stubborn is a VM manager that does not let go of autostart.
type stubborn struct {
	vms.Hypervisor
	refused chan struct{}
}

func (s stubborn) SetAutostart(context.Context, haven.VMID, bool) error {
	select {
	case s.refused <- struct{}{}:
	default:
	}
	return errors.New("no")
}

// P1: a VM whose host would start it by itself is not protected. A crash of the host
// before autostart is off would start it there while another host runs it.
func TestNotProtectedBeforeItsStartIsTakenOver(t *testing.T) {
	for i, lets := range []bool{true, false} {
		d := partsWith(t, byte(81+i), 1)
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
		if !lets {
			d.Hypervisor.Libvirt = stubborn{machine.Hypervisor(), refused}
		}
		a := run(t, d)
		protected := func() (vm *ledger.VM) {
			a.ledger.View(func(s *ledger.State, _ ledger.Position) { vm = s.VMs[id] })
			return vm
		}
		if !lets {
			for range 2 { // asked again, and protected neither before nor after
				<-refused
				if protected() != nil {
					t.Error("it is protected, and its host starts it by itself")
				}
			}
			continue
		}
		eventually(t, "a protected VM", func() bool { return protected() != nil })
		inv := a.vmWatcher.Refresh(t.Context())
		if info, _ := inv.Find(id); info.Autostart || !protected().Autostart {
			t.Errorf("on the host %t, in the ledger %t: want off, and remembered", info.Autostart, protected().Autostart)
		}
		if all, err := file.Load(); err != nil || all[id] != (vms.AutostartRecord{Name: "vm1", Autostart: true, Here: true, Boot: d.Boot}) {
			t.Errorf("on disk: %+v, %v", all, err)
		}
		if _, err := a.vms.Definitions.ServeDisableAutostart(t.Context(), "kvm-02", peer.DisableAutostartRequest{VM: id}); !errors.Is(err, haven.ErrNotMaster) {
			t.Errorf("a host that does not lead took a VM's start over: %v", err)
		}
	}
}

// A witness has no VMs, and a VM that is not here cannot be taken over.
func TestTakeOverOfNothing(t *testing.T) {
	a := run(t, partsWith(t, 80, 1))
	if _, err := a.vms.Definitions.ServeDisableAutostart(t.Context(), a.d.Host, peer.DisableAutostartRequest{VM: autostartVM}); !errors.Is(err, haven.ErrNotFound) {
		t.Errorf("%v", err)
	}
}
