package libvirt

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

// RepairCheckpoints deletes the checkpoints of a running VM whose bitmaps are missing or
// inconsistent, as all are after a crash, and what is left of the bitmaps. Either would make a
// full backup fail. The metadata is saved in AsideDir first.
//
// It returns how many checkpoints were broken and how many are valid, also if a deletion fails.
func (h Hypervisor) RepairCheckpoints(ctx context.Context, id haven.VMID) (broken, valid int, err error) {
	type counts struct{ broken, valid int }
	n, err := callOncePerVM(ctx, h.Client, "repair checkpoints", id, func(l *lv.Libvirt, d lv.Domain) (counts, error) {
		// A VM that has migrated here loads its bitmaps only when it resumes.
		if state, _, err := l.DomainGetState(d, 0); err != nil || lv.DomainState(state) != lv.DomainRunning {
			return counts{}, cmp.Or(err, errors.New("the VM is not running"))
		}
		all, err := readCheckpoints(l, d)
		if err != nil {
			return counts{}, err
		}
		var lost []vmrestart.HistoryEntry
		for _, e := range all {
			if err := ctx.Err(); err != nil {
				return counts{}, err
			}
			_, err := l.DomainCheckpointCreateXML(d, e.XML, uint32(lv.DomainCheckpointCreateRedefine|lv.DomainCheckpointCreateRedefineValidate))
			if HasErrorCode(err, lv.ErrCheckpointInconsistent) {
				lost = append(lost, e)
			} else if err != nil {
				return counts{}, fmt.Errorf("validate checkpoint %q: %w", e.Name, err)
			}
		}
		return counts{len(lost), len(all) - len(lost)}, h.deleteCheckpoints(ctx, l, d, lost, all)
	})
	return n.broken, n.valid, err
}

// deleteCheckpoints deletes the lost checkpoints, and inconsistent bitmaps that belong to none of all.
func (h Hypervisor) deleteCheckpoints(ctx context.Context, l *lv.Libvirt, d lv.Domain, lost, all []vmrestart.HistoryEntry) error {
	if len(lost) == 0 {
		return nil
	}
	if err := h.backUpEntries(d, h.AsideDir, "checkpoints", lost); err != nil {
		return err
	}
	images, err := readOpenImages(l, d)
	if err != nil {
		return err
	}
	for _, image := range images {
		for _, b := range image.Bitmaps {
			if _, known := findEntry(slices.Concat(all, lost), b.Name); image.top && b.Inconsistent && !known {
				lost = append(lost, vmrestart.HistoryEntry{Name: b.Name})
			}
		}
	}
	// Orphans first, so that an interrupted repair leaves a broken checkpoint for the next to find.
	for _, e := range slices.Backward(lost) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := deleteCheckpoint(l, d, e, images); err != nil {
			return fmt.Errorf("delete checkpoint %q: %w", e.Name, err)
		}
	}
	return nil
}

// deleteCheckpoint first redefines the checkpoint with only the disks that still have its bitmap,
// because libvirt refuses to delete one whose bitmap is missing on any disk.
func deleteCheckpoint(l *lv.Libvirt, d lv.Domain, e vmrestart.HistoryEntry, images []openImage) error {
	type disk struct {
		Target string `xml:"name,attr"`
		Type   string `xml:"checkpoint,attr"`
	}
	var def struct {
		XMLName xml.Name `xml:"domaincheckpoint"`
		Name    string   `xml:"name"`
		Parent  *string  `xml:"parent>name"`
		Created int64    `xml:"creationTime"`
		Disks   []disk   `xml:"disks>disk"`
	}
	old := parseEntry(e)
	def.Name, def.Created = e.Name, max(old.Created, 1)
	if old.Parent != "" {
		def.Parent = &old.Parent
	}
	for _, image := range images {
		if slices.ContainsFunc(image.Bitmaps, func(b imageItem) bool { return b.Name == e.Name }) {
			def.Disks = append(def.Disks, disk{image.target, "bitmap"})
		}
	}
	checkpoint := lv.DomainCheckpoint{Name: e.Name, Dom: d}
	now, err := l.DomainCheckpointGetXMLDesc(checkpoint, uint32(lv.DomainCheckpointXMLNoDomain))
	if err != nil && !HasErrorCode(err, lv.ErrNoDomainCheckpoint) {
		return err
	}
	if parseEntry(vmrestart.HistoryEntry{XML: now}).Created != old.Created {
		return nil // A backup tool has deleted or replaced it meanwhile.
	}
	if def.Disks = slices.Compact(def.Disks); len(def.Disks) == 0 {
		return l.DomainCheckpointDelete(checkpoint, lv.DomainCheckpointDeleteMetadataOnly)
	}
	text, err := xml.Marshal(def)
	if err != nil {
		return err
	}
	if _, err := l.DomainCheckpointCreateXML(d, string(text), uint32(lv.DomainCheckpointCreateRedefine)); err != nil {
		return err
	}
	if err = l.DomainCheckpointDelete(checkpoint, 0); err != nil && e.XML != "" {
		// With fewer disks it might pass for valid.
		_, undo := l.DomainCheckpointCreateXML(d, e.XML, uint32(lv.DomainCheckpointCreateRedefine))
		return errors.Join(err, undo)
	}
	return err
}

// detachLostSnapshots detaches the snapshots whose data is gone, without checking those in trusted.
func (h Hypervisor) detachLostSnapshots(ctx context.Context, l *lv.Libvirt, d lv.Domain, trusted []vmrestart.HistoryEntry) error {
	doubtful, err := readSnapshots(l, d)
	doubtful = slices.DeleteFunc(doubtful, func(e vmrestart.HistoryEntry) bool {
		_, found := findEntry(trusted, e.Name)
		return found
	})
	if err != nil || len(doubtful) == 0 || d.ID == -1 {
		return err
	}
	images, err := readOpenImages(l, d)
	if err != nil {
		return err
	}
	lost := slices.DeleteFunc(doubtful, func(e vmrestart.HistoryEntry) bool { return !snapshotLost(e, images) })
	for _, e := range lost {
		h.opts.Log.Warn("removing the metadata of a snapshot that was deleted or merged", "vm", d.Name, "snapshot", e.Name, "kept_in", h.AsideDir)
	}
	return h.detachSnapshots(ctx, l, d, lost)
}

// snapshotLost reports whether no disk has the snapshot's data any more: an internal snapshot is
// not in its image, or the VM writes to the image that an external one froze. An image that the VM
// does not have open may still have the data.
func snapshotLost(e vmrestart.HistoryEntry, images []openImage) (lost bool) {
	x := parseEntry(e)
	for _, disk := range x.Disks {
		if disk.Snapshot == "no" {
			continue
		}
		i := slices.IndexFunc(x.Before, func(c chainXML) bool { return c.Target.Dev == disk.Target })
		lost = i >= 0 && slices.ContainsFunc(images, func(image openImage) bool {
			if image.source != x.Before[i].Source.imageAddress {
				return false
			}
			inside := slices.ContainsFunc(image.Image.Snapshots, func(s imageItem) bool { return s.Name == e.Name })
			return (disk.Snapshot == "external" && image.top) || (disk.Snapshot == "internal" && !inside)
		})
		if !lost {
			return false
		}
	}
	return lost
}
