package system

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/hook"
	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// BootGate keeps libvirt and libvirt-guests from starting protected VMs, which may have been restarted on
// another host while this one was down. It runs before those services at each boot. It needs no
// configuration, network or agent: it reads only the list of VMs whose autostart the agent has taken over,
// from the data directory. It also defers the start of the unprotected VMs on that list.
func BootGate(dataDir string, files libvirt.BootFiles, out io.Writer) error {
	store := vms.AutostartFile(filepath.Join(dataDir, vms.AutostartFileName))
	all, err := store.Load()
	if err != nil {
		return fmt.Errorf("read the list of VMs whose autostart Haven manages: %w", err)
	}
	if len(all) == 0 {
		return nil
	}
	links, err := files.Autostarted()
	errs := []error{err}
	for id, paths := range links {
		was, taken := all[id]
		if !taken || !was.Protected() {
			continue
		}
		// Someone has switched autostart on again. Record that, so that it is restored when the VM's protection
		// ends.
		if !was.Autostart {
			was.Autostart = true
			all[id] = was
			errs = append(errs, store.Save(all))
		}
		if err := files.HoldBack(paths); err != nil {
			errs = append(errs, fmt.Errorf("disable autostart of %s: %w", was.Name, err))
			continue
		}
		_, _ = fmt.Fprintf(out, "%s is protected: disabled its autostart again, because Haven starts it\n", was.Name)
	}
	off, err := files.TakeOffGuests(func(id haven.VMID) bool { was, taken := all[id]; return taken && was.Protected() })
	for _, id := range off {
		_, _ = fmt.Fprintf(out, "%s is protected: Haven starts it instead of libvirt-guests\n", all[id].Name)
	}
	return errors.Join(append(errs, err, deferRecorded(store, all, links, files, out))...)
}

// deferRecorded leaves the start of the recorded VMs in all to the agent, which first asks whether an operator has
// started them elsewhere. If that cannot be saved, nothing would start them, so they stay with libvirt (P12).
func deferRecorded(store vms.AutostartStore, all map[haven.VMID]vms.AutostartRecord, links map[haven.VMID][]string, files libvirt.BootFiles, out io.Writer) error {
	resumed, err := files.GuestsToStart()
	errs := []error{err}
	var deferred []haven.VMID
	for _, id := range slices.Sorted(maps.Keys(all)) {
		was, autostarts := all[id], len(links[id]) > 0
		if was.Recorded && (autostarts || slices.Contains(resumed, id)) {
			was.Deferred, was.Autostart = true, was.Autostart || autostarts
			all[id] = was
			deferred = append(deferred, id)
		}
	}
	if len(deferred) == 0 {
		return err
	}
	if err := store.Save(all); err != nil {
		return fmt.Errorf("cannot defer the start of unprotected VMs: %w", err)
	}
	for _, id := range deferred {
		if len(links[id]) > 0 {
			errs = append(errs, files.HoldBack(links[id]))
		}
		_, _ = fmt.Fprintf(out, "%s may have been started on another host: the agent checks that, and then starts it\n", all[id].Name)
	}
	_, err = files.TakeOffGuests(func(id haven.VMID) bool { return slices.Contains(deferred, id) })
	return errors.Join(append(errs, err)...)
}

// BootGateBlocks reports whether the boot gate keeps a VM from starting on this host. It also returns true if
// the gate's list of VMs cannot be read. After a host is drained and removed, the VMs that stay on it are
// no longer held back.
func BootGateBlocks(dataDir string, id haven.VMID) bool {
	all, err := vms.AutostartFile(filepath.Join(dataDir, vms.AutostartFileName)).Load()
	was, taken := all[id]
	return err != nil || (taken && was.Protected())
}

// RestoreAutostart restores the autostart flags that Haven switched off. Use it only on a host that leaves
// Haven permanently: while other hosts protect these VMs, they would run twice after its next boot. The
// agent must be stopped.
func RestoreAutostart(ctx context.Context, cfg *config.Config, out io.Writer) (err error) {
	unlock, err := lockDir(cfg.DataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	boot, err := service.BootID("")
	if err != nil {
		return err
	}
	if err := hook.DirIn(cfg.DataDir).Save(hook.GuardState{Mode: config.GuardOff}); err != nil {
		return fmt.Errorf("turn the start guard off: %w", err)
	}
	files := hook.System(cfg.File(), cfg.DataDir)
	_ = files.SaveCopy(hook.GuardState{Mode: config.GuardOff}) // A read-only directory has neither the copy nor the list.
	_ = files.SaveScriptList(hook.GuardState{Mode: config.GuardOff})
	virt := libvirt.New(libvirt.Options{Socket: cfg.Libvirt.Socket, Net: netx.Real{}})
	defer virt.Close()
	return restoreAllAutostart(ctx, vms.AutostartFile(filepath.Join(cfg.DataDir, vms.AutostartFileName)), boot, virt.SetAutostart, out)
}

func restoreAllAutostart(ctx context.Context, store vms.AutostartStore, boot haven.BootID, set func(context.Context, haven.VMID, bool) error, out io.Writer) error {
	all, err := store.Load()
	if err != nil {
		return err
	}
	var errs []error
	for _, id := range slices.Sorted(maps.Keys(all)) {
		was := all[id]
		switch {
		case !was.Here && !was.Lost:
			_, _ = fmt.Fprintf(out, "%s belongs to another host: its autostart stays off here\n", was.Name)
		case was.Autostart && !was.OwnedInBoot(boot):
			_, _ = fmt.Fprintf(out, "%s may have moved to another host since this one rebooted, so its autostart stays off here; if it has not, run: virsh autostart %s\n", was.Name, was.Name)
		case was.Autostart:
			if err := restoreVMAutostart(ctx, id, set); err != nil {
				errs = append(errs, fmt.Errorf("restore autostart of %s: %w", was.Name, err))
				continue
			}
			_, _ = fmt.Fprintf(out, "%s: autostart restored\n", was.Name)
		}
		delete(all, id)
	}
	return errors.Join(append(errs, store.Save(all))...)
}

func restoreVMAutostart(ctx context.Context, id haven.VMID, set func(context.Context, haven.VMID, bool) error) error {
	ctx, cancel := context.WithTimeout(ctx, vms.DefinitionTimeout)
	defer cancel()
	return set(ctx, id, true)
}
