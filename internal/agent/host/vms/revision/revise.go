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

// Revise returns the newest definition of a waiting VM that this host can find. It changes nothing in
// libvirt. If the result is to replace the ledger's definition, it saves that one first.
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
	if q.Want != 0 && !q.Replace {
		if rebuilt := h.rebuild(ctx, xml, q.Want); diskSum(xml) == q.Facts.Source.DiskSum {
			xml = rebuilt
		} else {
			// libvirt records snapshots and commits in the persistent definition. If only these lie between
			// it and the heartbeat, the heartbeat is the older one.
			later = diskSum(rebuilt) == q.Want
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
	if a.Later = later; err == nil && !later && q.Want != 0 && a.Facts.Source.DiskSum != q.Want {
		a.Saved, err = h.Hypervisor.SaveDefinition(xml)
	}
	return a, err
}

// withOwnChanges returns this host's persistent definition, if it counts and has changed, and otherwise
// the ledger's. Drives that were changed only in the running VM stay as in the ledger's, unless they
// were changed in the persistent definition too.
func (h Host) withOwnChanges(ctx context.Context, q peer.ReviseRequest) (xml, stored []byte, err error) {
	if !q.Own && !q.Replace {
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
	case q.Replace, libvirt.DiskSum(own) == q.Want:
		return stored, stored, nil
	case base.StoredSHA == "", base.StoredSHA == libvirt.DefinitionSHA(stored):
		// Without a digest to compare with, it may be left over from an earlier stay of the VM.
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

// lastStored describes the persistent definition that the VM's last host was known to have. From a
// restart until the next fetch, the ledger assumes that this is the whole record. The start left out
// the live changes, and that must not pass for an edit which removes them.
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

// withoutMissing removes the disks that the persistent definition never had, and whose images are gone.
// A host other than the last one may merely lack their storage, unless it sees another of the disks there.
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
		if slices.Contains(q.Facts.Source.LiveOnly, haven.StoredDrive{Target: d.Target}) && h.missing(ctx, file) && (q.Home || slices.ContainsFunc(drives, beside)) {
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
