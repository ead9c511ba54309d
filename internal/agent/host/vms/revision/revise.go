package revision

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Revise returns the newest definition that this host can find for a VM that waits to be restarted. It changes
// nothing in libvirt. If the result differs from the ledger's definition (q.XML), it saves the ledger's
// definition to a file, because the master is about to replace it.
func (h Host) Revise(ctx context.Context, q peer.ReviseRequest) (peer.ReviseAnswer, error) {
	base, err := lastStored(q)
	if err != nil {
		return peer.ReviseAnswer{}, err
	}
	q.Facts.Source = base
	xml, stored, err := h.withOwnChanges(ctx, q)
	if err != nil {
		return peer.ReviseAnswer{}, err
	}
	later := false
	if q.WantDiskSum != 0 && !q.Replace {
		if rebuilt := h.rebuildToMatchSum(ctx, xml, q.WantDiskSum); diskSum(xml) == q.Facts.Source.DiskSum {
			xml = rebuilt
		} else {
			// q.Want is the disk checksum from the last heartbeat. libvirt records snapshots and block commits in the
			// persistent definition. So if that definition differs from q.Want only by such operations, it is newer
			// than the heartbeat.
			later = diskSum(rebuilt) == q.WantDiskSum
		}
	}
	if q.DropMissing && !q.Replace {
		if xml, err = h.withoutMissing(ctx, xml, q); err != nil {
			return peer.ReviseAnswer{}, err
		}
	}
	a, err := h.answer(ctx, q, xml, stored)
	if err == nil && !bytes.Equal(xml, q.XML) {
		_, err = h.Hypervisor.SaveDefinition(q.XML)
	}
	if a.NewerThanWanted = later; err == nil && !later && q.WantDiskSum != 0 && a.Facts.Source.DiskSum != q.WantDiskSum {
		// The definition is only proposed: the copy may have been to a local disk, and this host may have another file there.
		if pivoted := withCopies(xml, base.Copies); diskSum(pivoted) == q.WantDiskSum {
			xml = pivoted
		}
		a.SavedPath, err = h.Hypervisor.SaveDefinition(xml)
	}
	return a, err
}

// withOwnChanges chooses the definition to start from. That is this host's persistent definition if the request
// allows it (q.Own or q.Replace) and it has changed, and otherwise the ledger's. Drives that were changed only in
// the running VM are taken from the ledger's definition, unless they were changed in the persistent one too.
// stored is the persistent definition, if it was read.
func (h Host) withOwnChanges(ctx context.Context, q peer.ReviseRequest) (xml, stored []byte, err error) {
	if !q.AdoptLocalChanges && !q.Replace {
		return q.XML, nil, nil
	}
	source, err := h.Hypervisor.Source(ctx, q.VM)
	if err != nil {
		return nil, nil, err
	}
	stored, base := source.Stored, q.Facts.Source
	own, err := libvirt.Drives(stored)
	switch {
	case err != nil:
		return nil, nil, fmt.Errorf("read the persistent definition: %w", err)
	case q.Replace, libvirt.DiskSum(own) == q.WantDiskSum:
		return stored, stored, nil
	case base.StoredSHA == "", base.StoredSHA == libvirt.DefinitionSHA(stored):
		// The persistent definition is unchanged, or there is no digest to compare it with. In the latter case it
		// may be left over from an earlier time that the VM ran here.
		return q.XML, stored, nil
	}
	var keep []string
	for _, was := range base.LiveOnly {
		if driveOf(own, was.Target) == was {
			keep = append(keep, was.Target)
		}
	}
	if xml, err = libvirt.WithDrivesOf(stored, q.XML, keep); err != nil {
		return nil, nil, err
	}
	return libvirt.WithPersistent(xml, stored), stored, nil
}

// lastStored describes the persistent definition that the VM's last host was known to have.
//
// After a restart, and until the master fetches the definition again, the ledger assumes that the persistent
// definition equals q.XML. In fact, the restart defined the VM without its live-only changes, such as hot-plugged
// disks. lastStored corrects for this, so that their absence is not mistaken for a user's edit.
func lastStored(q peer.ReviseRequest) (haven.DefinitionSource, error) {
	base := q.Facts.Source
	if base.StoredSHA != libvirt.DefinitionSHA(q.XML) {
		return base, nil
	}
	persistent, err := libvirt.Persistent(q.XML)
	if err != nil || bytes.Equal(persistent, q.XML) {
		return base, err
	}
	drives, err := libvirt.Drives(q.XML)
	if err == nil {
		err = compareStored(&base, persistent, drives)
	}
	return base, err
}

// withoutMissing removes the disks that were attached only to the running VM, and whose images no longer exist.
// On a host other than the VM's last one, the storage may simply not be mounted. There, an image counts as
// deleted only if another disk of the VM is visible in the same directory.
func (h Host) withoutMissing(ctx context.Context, xml []byte, q peer.ReviseRequest) ([]byte, error) {
	drives, err := libvirt.Drives(xml)
	if err != nil {
		return nil, err
	}
	var gone []string
	for _, d := range drives {
		file := d.Layers[0].Path
		beside := func(o libvirt.Drive) bool {
			chain, _ := h.chainOf(ctx, o.Layers[0])
			return chain.Modified != 0 && path.Dir(chain.Path) == path.Dir(file)
		}
		if slices.Contains(q.Facts.Source.LiveOnly, haven.StoredDrive{Target: d.Target}) && h.missing(ctx, file) && (q.RanHereLast || slices.ContainsFunc(drives, beside)) {
			gone = append(gone, d.Target)
		}
	}
	return libvirt.WithDrivesOf(xml, []byte("<domain/>"), gone)
}

func (h Host) missing(ctx context.Context, file string) bool {
	_, err := h.chainOf(ctx, libvirt.FileLayer(file, "raw"))
	return errors.Is(err, fs.ErrNotExist)
}

// answer describes the revised definition.
func (h Host) answer(ctx context.Context, q peer.ReviseRequest, xml, stored []byte) (a peer.ReviseAnswer, err error) {
	p, err := libvirt.Parse(xml)
	if err != nil {
		return a, err
	}
	drives, err := libvirt.Drives(xml)
	if err != nil {
		return a, err
	}
	a.XML, a.Info, a.Facts = xml, haven.VMInfo{ID: p.ID, Name: p.Name, MemoryMiB: p.MemoryMiB, VCPUs: p.VCPUs}, q.Facts
	if !bytes.Equal(xml, q.XML) {
		if a.Facts, err = h.Hypervisor.Facts(ctx, xml); err != nil {
			return a, err
		}
		if a.Facts.Needs.Writes, err = h.revisedWrites(ctx, xml, q.Facts.Needs.Writes); err != nil {
			return a, err
		}
	}
	a.Facts.Source, a.Facts.Needs.Listed = q.Facts.Source, q.Facts.Needs.Listed
	a.Facts.Source.DiskSum = libvirt.DiskSum(drives)
	if a.Facts.Needs.Host, err = h.revisedNeeds(ctx, q, xml, drives); err != nil {
		return a, err
	}
	return a, compareStored(&a.Facts.Source, stored, drives)
}
