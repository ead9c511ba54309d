package system

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/agent/host/startguard"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// openGuard sets up the start guard, which libvirt's hook asks over a socket before a protected VM starts.
// d.Hypervisor.Firmware and d.Hypervisor.Starts must be set. The agent starts even if the socket cannot be opened.
func (r Real) openGuard(d *agent.Deps, virt *libvirt.Client, closers *[]func() error) {
	files, store := hook.System(r.Config.File(), r.Config.DataDir), d.Hypervisor.Firmware
	socket := hook.SocketOf(r.Config)
	listener, deaf := listenLocal(socket)
	if deaf == nil {
		*closers = append(*closers, listener.Close)
	}
	saved, _ := files.Load() // If the saved list of protected VMs is lost, the master sends it again.
	var warnOnce sync.Once
	test := &hookTest{startTestVM: virt.TestHook, listenErr: deaf, watch: newHookWatch()}
	list := &scriptList{files: files, log: r.Log}
	d.Hypervisor.Starts = startsWithPass{d.Hypervisor.Starts, files, r.Log}
	d.Hypervisor.Guard = &startguard.Host{
		Saved: saved, Listener: listener, Drain: files.DrainRecords, HasSavedMemory: virt.HasSavedMemory, ManagedSaveTime: virt.ManagedSaveTime,
		Test: func(ctx context.Context, fresh bool) error {
			list.saveIfMissing()
			return test.run(ctx, fresh)
		},
		Save: func(s hook.GuardState) error {
			s.Socket = socket
			last, _ := files.Load() // If a file is unreadable for now, the clock still gives a higher serial than the file has.
			s.Serial = max(last.Serial+1, time.Now().UnixMilli())
			if err := files.SaveCopy(s); err != nil {
				warnOnce.Do(func() {
					r.Log.Warn("cannot save a copy of the list of protected VMs; losing the data directory would turn the start guard off", "error", err)
				})
			}
			list.save(s)
			return hook.DirIn(files.DataDir).Save(s)
		},
		PlaceFirmware: func(ctx context.Context, xml []byte, state firmware.State) error {
			state, err := stateToPlace(virt, xml, state)
			if err != nil {
				return err
			}
			return store.Restore(ctx, state, false)
		},
	}
}

// stateToPlace fits a copy of firmware state to a VM that a user starts by hand. It fails if the copy would replace
// another VM's files, because a hook cannot change the definition.
func stateToPlace(virt *libvirt.Client, xml []byte, state firmware.State) (firmware.State, error) {
	vm, err := libvirt.Parse(xml)
	if err != nil {
		return state, err
	}
	nvram, tpmDir, err := virt.FirmwarePathsIn(xml)
	if err != nil {
		return state, err
	}
	if state, err = state.For(vm.ID, firmware.Location{NVRAM: nvram, TPMDir: tpmDir}, xml); err != nil {
		return state, err
	}
	was := state.Location().NVRAM
	if other := virt.ReserveFirmwarePath(vm.ID, was); other != "" && was != firmware.OwnPath(was, vm.ID) {
		return state, fmt.Errorf("the VM %s on this host also keeps its UEFI variables at %s; run 'virsh edit %s', and set <nvram> to %s",
			other, was, vm.ID, firmware.OwnPath(was, vm.ID))
	}
	return state, state.Location().Reserve(virt, vm.ID)
}
