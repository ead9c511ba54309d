package libvirt

import (
	"context"
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

// HistoryStamp returns modification times that change with the named VM's snapshots,
// checkpoints or QEMU process. It reads them from libvirt's local files, because libvirt has
// no events for snapshots and checkpoints.
func (c *Client) HistoryStamp(name string) vmrestart.HistoryStamp {
	var stamp vmrestart.HistoryStamp
	if info, err := os.Stat(filepath.Join(c.opts.StateDir, name+".pid")); err == nil {
		stamp.Process = info.ModTime().UnixNano()
	}
	modified := func(kind string) int64 {
		info, err := os.Stat(filepath.Join(filepath.Dir(c.opts.SaveDir), kind, name))
		switch {
		case err != nil:
			return 0
		case time.Since(info.ModTime()).Abs() < mtimeResolution:
			return time.Now().UnixNano() // A second change could get the same time.
		}
		return info.ModTime().UnixNano()
	}
	stamp.Snapshots, stamp.Checkpoints = modified("snapshot"), modified("checkpoint")
	return stamp
}

// History returns the metadata of a VM's snapshots and checkpoints.
func (c *Client) History(ctx context.Context, id haven.VMID) (vmrestart.History, error) {
	return callOncePerVM(ctx, c, "read snapshots and checkpoints", id, readHistory)
}

func readHistory(l *lv.Libvirt, d lv.Domain) (h vmrestart.History, err error) {
	if h.Snapshots, err = readSnapshots(l, d); err != nil {
		return h, err
	}
	h.Checkpoints, err = readCheckpoints(l, d)
	return h, err
}

// DetachSnapshots saves the metadata of these snapshots in AsideDir and removes it from libvirt,
// which migrates no VM that has any. No disk changes, and RestoreHistory undoes it.
func (h Hypervisor) DetachSnapshots(ctx context.Context, id haven.VMID, snapshots []vmrestart.HistoryEntry) error {
	_, err := callOncePerVM(ctx, h.Client, "detach snapshots", id, func(l *lv.Libvirt, d lv.Domain) (struct{}, error) {
		return struct{}{}, h.detachSnapshots(ctx, l, d, snapshots)
	})
	return err
}

func (h Hypervisor) detachSnapshots(ctx context.Context, l *lv.Libvirt, d lv.Domain, snapshots []vmrestart.HistoryEntry) error {
	if err := h.backUpEntries(d, h.AsideDir, "snapshots", snapshots); err != nil {
		return err
	}
	for _, s := range slices.Backward(snapshots) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := l.DomainSnapshotDelete(lv.DomainSnapshot{Name: s.Name, Dom: d}, lv.DomainSnapshotDeleteMetadataOnly); err != nil {
			return fmt.Errorf("snapshot %q: %w", s.Name, err)
		}
	}
	return nil
}

// RestoreHistory adds the snapshots and checkpoints that a VM had on another host to those that it
// has here. Of two with the same name, the newer stays. It may be repeated.
//
// It then detaches the snapshots whose data is gone from the disks of an active VM. With upToDate,
// those in saved are not checked. Checkpoints are left to RepairCheckpoints.
func (h Hypervisor) RestoreHistory(ctx context.Context, id haven.VMID, saved vmrestart.History, upToDate bool) error {
	_, err := callOncePerVM(ctx, h.Client, "restore snapshots and checkpoints", id, func(l *lv.Libvirt, d lv.Domain) (none struct{}, _ error) {
		local, err := readHistory(l, d)
		if err != nil {
			return none, err
		}
		if err := h.redefine(ctx, d, "snapshots", missingEntries(saved.Snapshots, local.Snapshots), func(e vmrestart.HistoryEntry) error {
			flags := lv.DomainSnapshotCreateRedefine
			if e.Current {
				flags |= lv.DomainSnapshotCreateCurrent
			}
			_, err := l.DomainSnapshotCreateXML(d, e.XML, uint32(flags))
			return err
		}); err != nil {
			return none, err
		}
		if err := h.redefine(ctx, d, "checkpoints", missingEntries(saved.Checkpoints, local.Checkpoints), func(e vmrestart.HistoryEntry) error {
			_, err := l.DomainCheckpointCreateXML(d, e.XML, uint32(lv.DomainCheckpointCreateRedefine))
			return err
		}); err != nil {
			return none, err
		}
		var trusted []vmrestart.HistoryEntry
		if upToDate {
			trusted = saved.Snapshots
		}
		return none, h.detachLostSnapshots(ctx, l, d, trusted)
	})
	return err
}

// redefine defines each entry. Those that this libvirt will never accept are saved in AsideDir, so
// that they do not block the others.
func (h Hypervisor) redefine(ctx context.Context, d lv.Domain, kind string, entries []vmrestart.HistoryEntry, define func(vmrestart.HistoryEntry) error) error {
	var refused []vmrestart.HistoryEntry
	for _, e := range entries {
		if err := ctx.Err(); err != nil {
			return err
		}
		err := define(e)
		if HasErrorCode(err, lv.ErrInvalidArg, lv.ErrXMLError, lv.ErrXMLDetail, lv.ErrConfigUnsupported, lv.ErrOperationUnsupported) {
			h.opts.Log.Warn("libvirt refuses metadata from the VM's previous host", "vm", d.Name, "of", kind, "name", e.Name, "kept_in", h.AsideDir, "error", err)
			refused = append(refused, e)
		} else if err != nil {
			return fmt.Errorf("define %q: %w", e.Name, err)
		}
	}
	return h.backUpEntries(d, h.AsideDir, kind, refused)
}

// missingEntries returns the saved entries that must be defined on a host that has local.
func missingEntries(saved, local []vmrestart.HistoryEntry) (missing []vmrestart.HistoryEntry) {
	var takenHere int64 // when the current snapshot was taken, if only this host has it
	for _, e := range local {
		if _, known := findEntry(saved, e.Name); e.Current && !known {
			takenHere = parseEntry(e).Created
		}
	}
	for _, e := range saved {
		created := parseEntry(e).Created
		e.Current = e.Current && created > takenHere
		if have, found := findEntry(local, e.Name); !found || (have != e && parseEntry(have).Created <= created) {
			missing = append(missing, e)
		}
	}
	return missing
}

func findEntry(entries []vmrestart.HistoryEntry, name string) (vmrestart.HistoryEntry, bool) {
	for _, e := range entries {
		if e.Name == name {
			return e, true
		}
	}
	return vmrestart.HistoryEntry{}, false
}

// entryXML is what Haven reads of a snapshot or checkpoint.
type entryXML struct {
	Created int64  `xml:"creationTime"`
	Parent  string `xml:"parent>name"`
	Disks   []struct {
		Target   string `xml:"name,attr"`
		Snapshot string `xml:"snapshot,attr"`
	} `xml:"disks>disk"`
	// Before are the VM's disks at the time.
	Before []chainXML `xml:"domain>devices>disk"`
}

func parseEntry(e vmrestart.HistoryEntry) (x entryXML) {
	_ = xml.Unmarshal([]byte(e.XML), &x) // libvirt wrote it, and rejects it if it is malformed.
	return x
}
