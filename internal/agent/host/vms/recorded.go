package vms

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// An operator can start a recorded VM, an unprotected one that the ledger has a copy of, on another host while this one
// is off. libvirt must then not start it when this host boots (P1). So the boot gate defers the starts of such VMs, and
// this agent makes them once a master, or else the stores, show that the VM runs nowhere else; see deferral.

const (
	deferredEvery = time.Second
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
	stores := detect.NewStoreReader(df.d.Config.Current())
	deferrals := map[haven.VMID]*deferral{}
	for began := time.Now(); ; {
		deferred, err := df.takeovers.deferred(ctx)
		if err != nil {
			return
		}
		maps.DeleteFunc(deferrals, func(id haven.VMID, _ *deferral) bool { return !deferred[id].Deferred })
		for id := range deferred {
			if deferrals[id] == nil {
				deferrals[id] = &deferral{vm: id, host: df.d.Host, boot: df.d.Boot, began: began}
			}
		}
		df.stepDeferrals(ctx, stores, deferrals, deferred)
		if len(deferred) == 0 || !sleep.For(ctx, deferredEvery) {
			return
		}
	}
}

// stepDeferrals makes the starts that are allowed now, and announces those that are next.
func (df *Definitions) stepDeferrals(ctx context.Context, stores *detect.StoreReader, deferrals map[haven.VMID]*deferral, records map[haven.VMID]AutostartRecord) {
	var announced []haven.VMID
	in := df.readStores(stores)
	for _, id := range slices.Sorted(maps.Keys(deferrals)) {
		d, was := deferrals[id], records[id]
		in.Answer, in.EndedBoots = df.answerAbout(id), was.EndedBoots
		inv, _, _, _ := df.d.Inventory.Get()
		switch {
		case inv.Has(id) == haven.Yes: // Its user has started it, and it must stay off when they stop it.
			_, _ = df.endDeferredStart(ctx, id, was, true) // The next step repeats it.
		case d.step(time.Now(), in):
			df.startDeferred(ctx, id, was)
			in = df.readStores(stores) // A start takes time.
		case d.waitsFor.kind != noObstacle && !d.announced() && time.Since(d.began) >= DeferStartsFor:
			df.d.Throttle.Warn(ctx, df.d.Log, "deferred/"+string(id),
				"an unprotected VM that starts with its host waits for a master", "vm", was.Name, "why", d.waitsFor.String())
		}
		if d.announced() {
			announced = append(announced, id)
		}
	}
	df.announced.Store(&announced)
}

func (df *Definitions) readStores(stores *detect.StoreReader) deferralInput {
	cfg := df.d.Config.Current()
	hosts := stores.Read(time.Now(), cfg, df.d.Heartbeats.Snapshots(), df.d.Hosts.Hypervisors())
	return deferralInput{Storeless: cfg.ExpectedStores() == 0, Hosts: hosts}
}

func (df *Definitions) answerAbout(id haven.VMID) masterAnswer {
	switch at := df.instructedAt.Load(); {
	case df.ProtectedHere()(id):
		return notOursToStart
	case slices.ContainsFunc(df.recordedVMs(), func(vm peer.RecordedVM) bool { return vm.VM == id }):
		return stillOurs
	case at != nil && time.Since(*at) <= instructionsTTL:
		return notRecorded
	}
	return noAnswer
}

// AnnouncedStarts returns the VMs that this host is about to start without a master. Its heartbeats must list them. A VM
// leaves the list only after the inventory has it. The caller must not change the result.
func (df *Definitions) AnnouncedStarts() []haven.VMID {
	if announced := df.announced.Load(); announced != nil {
		return *announced
	}
	return nil
}

// startDeferred starts a VM through the start guard. Like libvirt, it tries that once.
func (df *Definitions) startDeferred(ctx context.Context, id haven.VMID, was AutostartRecord) {
	ctx, cancel := context.WithTimeout(ctx, deferredStartTimeout)
	defer cancel()
	inv := df.d.Inventory.Refresh(ctx)
	if !inv.Complete {
		return
	}
	df.deferredStart.Store(&id)
	defer df.deferredStart.Store(nil)
	_, listed := inv.Find(id)
	// This comes first, so that the VM is not started again after its user has stopped it.
	ended, _ := df.endDeferredStart(ctx, id, was, listed) // After an error, the next step tries again.
	if !ended || !listed || inv.Has(id) != haven.No {
		return
	}
	err := df.d.Hypervisor.StartDefined(ctx, id)
	df.d.Inventory.Refresh(ctx)
	if err != nil {
		df.d.Log.Error("cannot start an unprotected VM that starts with its host", "vm", was.Name, "error", err)
		return
	}
	df.d.Log.Info("started an unprotected VM that starts with its host", "vm", was.Name)
}

// cancelDeferredStart keeps a VM off until this host's next boot. It refuses if the start has begun.
func (df *Definitions) cancelDeferredStart(ctx context.Context, id haven.VMID) error {
	deferred, err := df.takeovers.deferred(ctx)
	if was := deferred[id]; was.Deferred {
		_, err = df.endDeferredStart(ctx, id, was, true)
	}
	if err != nil {
		return err
	}
	// The order matters: a start is marked before it ends its deferral, and until the inventory has the VM.
	starting := df.deferredStart.Load()
	if (starting != nil && *starting == id) || df.d.Inventory.Refresh(ctx).Has(id) != haven.No {
		return refuseAsBusy("the VM may be starting there")
	}
	return nil
}

// endDeferredStart gives a VM's autostart back to libvirt, if the VM is defined. ended is true for only one caller.
func (df *Definitions) endDeferredStart(ctx context.Context, id haven.VMID, was AutostartRecord, defined bool) (ended bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, DefinitionTimeout)
	defer cancel()
	if defined && was.Autostart {
		err = df.d.Hypervisor.SetAutostart(ctx, id, true)
	}
	if err == nil {
		ended, err = df.takeovers.endDeferral(ctx, id)
	}
	if err != nil {
		df.d.Throttle.Warn(ctx, df.d.Log, "give-back/"+string(id), "cannot restore autostart of an unprotected VM", "vm", was.Name, "error", err)
	}
	return ended, err
}

// addRecorded adds or updates the record of each VM that may run elsewhere, unless Haven has taken over its autostart.
func (t *takeovers) addRecorded(ctx context.Context, recorded []peer.RecordedVM) error {
	return t.locked(ctx, func() error {
		changed := map[haven.VMID]AutostartRecord{}
		for _, vm := range recorded {
			was, known := t.all[vm.VM]
			switch {
			case !vm.MayRunElsewhere:
			case !known:
				changed[vm.VM] = AutostartRecord{Name: vm.Name, Here: true, Recorded: true, EndedBoots: vm.EndedBoots}
			case was.Recorded && was.EndedBoots != vm.EndedBoots:
				was.EndedBoots = vm.EndedBoots
				changed[vm.VM] = was
			}
		}
		if len(changed) == 0 {
			return nil
		}
		return t.save(func(all map[haven.VMID]AutostartRecord) { maps.Copy(all, changed) })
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

// endDeferral records that libvirt has a VM's autostart back, and reports whether its start was still deferred. If that
// cannot be saved, it still holds for this agent.
func (t *takeovers) endDeferral(ctx context.Context, id haven.VMID) (ended bool, err error) {
	err = t.locked(ctx, func() error {
		was := t.all[id]
		if !was.Deferred {
			return nil
		}
		ended = true
		was.Deferred, was.Autostart = false, false
		t.all[id] = was
		return t.store.Save(maps.Clone(t.all))
	})
	return ended, err
}
