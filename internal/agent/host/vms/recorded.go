package vms

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// An operator can start a recorded VM, an unprotected one that the ledger has a copy of, on another host while this one
// is off. libvirt must then not start it when this host boots (P1). So the boot gate defers the starts of such VMs, and
// this agent makes them once a master confirms that the VM is still this host's.

const (
	// DeferStartsFor is how long a deferred start waits for a master. The VM may be what the cluster needs to elect
	// one, and would have started on plain libvirt (P12).
	DeferStartsFor = 2 * time.Minute
	deferredEvery  = time.Second
	// deferredStartTimeout is as long as an ordered start may take.
	deferredStartTimeout = time.Minute
)

// ServeCopyDefinition reads the definition of a VM that stays unprotected.
func (od *Orders) ServeCopyDefinition(ctx context.Context, _ haven.HostID, id haven.VMID) (peer.DefinitionAnswer, error) {
	answer, err := od.readDefinition(ctx, id)
	if err == nil && answer.Facts.Needs.FirmwareState && !answer.Info.State.Present() {
		answer.FirmwareBlank = od.hasBlankFirmware(ctx, answer.XML)
	}
	return answer, err
}

// hasBlankFirmware reports whether libvirt has created neither the UEFI variables nor the TPM state of a VM yet.
func (od *Orders) hasBlankFirmware(ctx context.Context, xml []byte) bool {
	at, err := od.d.Firmware.Locate(ctx, xml)
	if err != nil {
		return false
	}
	exists := func(part firmware.Location) bool {
		if part == (firmware.Location{}) {
			return false
		}
		_, err := od.d.Firmware.Capture(ctx, part)
		return !errors.Is(err, firmware.ErrNotYet)
	}
	return !exists(firmware.Location{NVRAM: at.NVRAM}) && !exists(firmware.Location{TPMDir: at.TPMDir})
}

// recordedVMs returns the recorded VMs that the master last reported as this host's.
func (df *Definitions) recordedVMs() []peer.RecordedVM {
	if recorded := df.recorded.Load(); recorded != nil {
		return *recorded
	}
	return nil
}

// gateRecorded puts the recorded VMs that could be started elsewhere on the boot gate's list.
func (df *Definitions) gateRecorded(ctx context.Context, w instructions) {
	ctx, cancel := context.WithTimeout(ctx, DefinitionTimeout)
	defer cancel()
	if err := df.takeovers.addRecorded(ctx, w.recorded); err != nil {
		df.d.Throttle.Warn(ctx, df.d.Log, "gate-recorded", "cannot save the list of unprotected VMs for the boot gate", "error", err)
	}
}

// RunDeferredStarts starts the VMs that the boot gate has kept libvirt from starting. It returns when none is left.
func (df *Definitions) RunDeferredStarts(ctx context.Context) {
	for began := time.Now(); ; {
		deferred, err := df.takeovers.deferred(ctx)
		if err != nil || len(deferred) == 0 {
			return
		}
		for _, id := range slices.Sorted(maps.Keys(deferred)) {
			confirmed := slices.ContainsFunc(df.recordedVMs(), func(vm peer.RecordedVM) bool { return vm.VM == id })
			waited := time.Since(began) >= DeferStartsFor && !df.ProtectedHere()(id)
			if confirmed || waited {
				df.startDeferred(ctx, id, deferred[id])
			}
		}
		if !sleep.For(ctx, deferredEvery) {
			return
		}
	}
}

// startDeferred restores a VM's autostart, and starts the VM through the start guard. Like libvirt, it tries that once.
func (df *Definitions) startDeferred(ctx context.Context, id haven.VMID, was AutostartRecord) {
	ctx, cancel := context.WithTimeout(ctx, deferredStartTimeout)
	defer cancel()
	inv := df.d.Inventory.Refresh(ctx)
	if !inv.Complete {
		return
	}
	_, listed := inv.Find(id)
	if listed && was.Autostart {
		if err := df.d.Hypervisor.SetAutostart(ctx, id, true); err != nil {
			df.d.Throttle.Warn(ctx, df.d.Log, "give-back/"+string(id), "cannot restore autostart of an unprotected VM", "vm", was.Name, "error", err)
			return
		}
	}
	// This comes first, so that the VM is not started again after its user has stopped it.
	if err := df.takeovers.endDeferral(ctx, id); err != nil {
		df.d.Log.Warn("cannot save that an unprotected VM was started", "vm", was.Name, "error", err)
	}
	if !listed || inv.Has(id) != haven.No {
		return
	}
	if err := df.d.Hypervisor.StartDefined(ctx, id); err != nil {
		df.d.Log.Error("cannot start an unprotected VM that starts with its host", "vm", was.Name, "error", err)
		return
	}
	df.d.Log.Info("started an unprotected VM that starts with its host", "vm", was.Name)
}

// addRecorded adds a record for each VM that may run elsewhere and has none.
func (t *takeovers) addRecorded(ctx context.Context, recorded []peer.RecordedVM) error {
	return t.locked(ctx, func() error {
		added := map[haven.VMID]AutostartRecord{}
		for _, vm := range recorded {
			if _, known := t.all[vm.VM]; vm.MayRunElsewhere && !known {
				added[vm.VM] = AutostartRecord{Name: vm.Name, Here: true, Recorded: true}
			}
		}
		if len(added) == 0 {
			return nil
		}
		return t.save(func(all map[haven.VMID]AutostartRecord) { maps.Copy(all, added) })
	})
}

// deferred returns the records of the VMs whose start is deferred.
func (t *takeovers) deferred(ctx context.Context) (all map[haven.VMID]AutostartRecord, err error) {
	err = t.locked(ctx, func() error {
		all = maps.Clone(t.all)
		return nil
	})
	maps.DeleteFunc(all, func(_ haven.VMID, was AutostartRecord) bool { return !was.Deferred })
	return all, err
}

// endDeferral records that libvirt has a VM's autostart back. If that cannot be saved, it still holds for this agent.
func (t *takeovers) endDeferral(ctx context.Context, id haven.VMID) error {
	return t.locked(ctx, func() error {
		was := t.all[id]
		if !was.Deferred {
			return nil
		}
		t.all[id] = AutostartRecord{Name: was.Name, Here: true, Recorded: true}
		return t.store.Save(maps.Clone(t.all))
	})
}
