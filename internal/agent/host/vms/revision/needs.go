package revision

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// revisedNeeds returns the host requirements of the revised definition xml. It starts from the ledger's list, and
// adds or removes only what differs between q.XML and xml. A list built from scratch would lack requirements that
// could only be read from the running VM. It would also identify each disk by whichever file this host has at its path.
func (h Host) revisedNeeds(ctx context.Context, q peer.ReviseRequest, xml []byte, drives []libvirt.Drive) (needs []haven.Need, err error) {
	if len(q.Facts.Needs.Host) == 0 {
		return nil, nil
	}
	before, err := h.Needs.Of(ctx, q.XML)
	after := before
	if err == nil && !bytes.Equal(xml, q.XML) {
		after, err = h.Needs.Of(ctx, xml)
	}
	var nvram, tpmDir string // State on shared storage is listed like a disk.
	if err == nil && q.Facts.Needs.FirmwareState {
		nvram, tpmDir, err = h.Hypervisor.FirmwarePaths(ctx, q.XML)
	}
	if err != nil {
		return nil, err
	}
	backing, complete := h.backingFiles(ctx, drives)
	for _, n := range q.Facts.Needs.Host {
		used := hasNeed(after, n) || slices.Contains(backing, n.Name) || n.Name == nvram || (tpmDir != "" && strings.HasPrefix(n.Name, tpmDir))
		if used || (!hasNeed(before, n) && (n.Kind != haven.NeedDisk || !complete || !h.missing(ctx, n.Name))) {
			needs = append(needs, n)
		}
	}
	for _, n := range after {
		if !hasNeed(before, n) && !hasNeed(needs, n) {
			needs = append(needs, n)
		}
	}
	return needs, nil
}

// hasNeed reports whether a list has a need. It ignores the identities of data, which differ by host.
func hasNeed(list []haven.Need, n haven.Need) bool {
	return slices.ContainsFunc(list, func(o haven.Need) bool {
		return o.Kind == n.Kind && o.Name == n.Name && (n.HoldsData() || o.Value == n.Value)
	})
}

// backingFiles returns the files that the drives' images name in their headers, and whether that is all.
func (h Host) backingFiles(ctx context.Context, drives []libvirt.Drive) (paths []string, complete bool) {
	complete = true
	for _, d := range drives {
		if top := d.Layers[0]; top.Name != "" && top.Format != "raw" {
			chain, _ := h.chainOf(ctx, top)
			complete = complete && chain.Complete
			for _, image := range chain.Backing {
				paths = append(paths, image.Path)
			}
		}
	}
	return paths, complete
}
