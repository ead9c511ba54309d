package revision

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/internal/sys/patience"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

const (
	// checkTimeout bounds the examination of one disk.
	checkTimeout = 5 * time.Second
	// searchTimeout bounds the search of one directory, with the wait for other searches there.
	searchTimeout = checkTimeout + overlaysearch.StartLimit
)

// newerImage is an overlay or backing file that was modified after a VM's disk.
type newerImage struct {
	imagechain.Image
	target, disk string
	backing      bool
}

func (n newerImage) version() haven.ImageVersion {
	return haven.ImageVersion{Path: n.Path, Modified: n.Modified}
}

func (n newerImage) String() string {
	switch {
	case n.backing:
		return fmt.Sprintf("%s was modified after its overlay %s, as by a block commit", n.Path, n.disk)
	case n.Format == "":
		return fmt.Sprintf("%s, which Haven may not read, is newer than %s and is named like its snapshot", n.Path, n.disk)
	}
	return fmt.Sprintf("%s is an overlay of %s and was modified after it", n.Path, n.disk)
}

// writtenDisk is the image of a writable drive.
type writtenDisk struct {
	imagechain.Chain
	target string
}

// writtenDisks examines the images of the writable drives at once. With an error, it returns those that it could
// examine. It is no error if a disk is missing or root may not read it: a libvirt hook may provide the disk at the
// start, and QEMU runs as another user.
func (h Host) writtenDisks(ctx context.Context, drives []libvirt.Drive) ([]writtenDisk, error) {
	drives = slices.DeleteFunc(slices.Clone(drives), func(d libvirt.Drive) bool { return !d.Writable })
	disks, errs := make([]writtenDisk, len(drives)), make([]error, len(drives))
	var readers sync.WaitGroup
	for i, d := range drives {
		readers.Go(func() {
			chain, err := h.chainOfDrive(ctx, d)
			disks[i] = writtenDisk{chain, d.Target}
			if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
				errs[i] = fmt.Errorf("look for newer images of drive %s: %w", d.Target, err)
			}
		})
	}
	readers.Wait()
	return slices.DeleteFunc(disks, func(d writtenDisk) bool { return d.Path == "" }), cmp.Or(errs...)
}

// chainOfDrive takes the backing files from the definition if root may not read the header, as with root_squash.
func (h Host) chainOfDrive(ctx context.Context, d libvirt.Drive) (imagechain.Chain, error) {
	chain, err := h.chainOf(ctx, d.Layers[0])
	if err == nil && !chain.Complete && len(chain.Backing) == 0 {
		for _, layer := range d.Layers[1:] {
			named, _ := h.chainOf(ctx, layer)
			chain.Backing = append(chain.Backing, named.Image)
		}
	}
	return chain, err
}

// newerImages returns the images that the VM may have switched to, and why there may be more. It adds the disks to q.
func (h Host) newerImages(ctx context.Context, drives []libvirt.Drive, q overlaysearch.Query) (found []newerImage, unfinished []string, err error) {
	// The disks may have to take turns, so each adds to the time. A hung one is noticed sooner, by its reader.
	limited, cancel := patience.WithTimeout(ctx, checkTimeout*time.Duration(max(len(drives), 1)))
	disks, readErr := h.writtenDisks(limited, drives)
	cancel()
	own, dirs := map[string]bool{}, map[string]bool{}
	for _, d := range disks {
		q.Disks = append(q.Disks, d.Chain)
		own[d.Path], dirs[path.Dir(d.Path)] = true, true
	}
	limited, cancel = patience.WithTimeout(ctx, searchTimeout*time.Duration(max(len(dirs), 1)))
	defer cancel()
	result, err := h.Overlays.Overlays(limited, q)
	if err != nil {
		err = fmt.Errorf("look for newer images: %w", err)
	}
	for _, why := range result.Unfinished {
		h.Log.Warn("the search for newer overlays did not finish", "disk", disks[0].Path, "why", why)
	}
	for _, d := range disks {
		found = append(found, d.newer(result.Overlays[d.Path])...)
	}
	found = slices.DeleteFunc(found, func(n newerImage) bool { return own[n.Path] })
	return found, result.Unfinished, cmp.Or(readErr, err)
}

// newer returns those of a disk's overlays and backing files that were modified after it.
func (d writtenDisk) newer(overlays []imagechain.Image) (found []newerImage) {
	for _, image := range overlays {
		if image.Modified >= d.Modified && !libvirt.IsTransientOverlay(image.Path) {
			found = append(found, newerImage{image, d.target, d.Path, false})
		}
	}
	for _, image := range d.Backing {
		if image.Modified > d.Modified && d.Modified != 0 && !d.Empty {
			found = append(found, newerImage{image, d.target, d.Path, true})
		}
	}
	return found
}

// unexplainedImages returns the newer images of a definition, except those that the VM is known not to use. It uses
// Unused and Freed of check.
func (h Host) unexplainedImages(ctx context.Context, xml []byte, check peer.DiskCheck, lookUp peer.ImageLookup) (found []newerImage, unfinished []string, err error) {
	drives, err := libvirt.Drives(xml)
	if err != nil {
		return nil, nil, fmt.Errorf("read definition: %w", err)
	}
	found, unfinished, err = h.newerImages(ctx, drives, overlaysearch.Query{After: check.Freed})
	if err != nil {
		return nil, nil, err
	}
	found = slices.DeleteFunc(found, func(n newerImage) bool {
		named := n.Format == "" && !n.backing && bytes.Contains(xml, []byte(n.Path)) // such as its UEFI variables
		return named || slices.Contains(check.Unused, n.version()) || slices.Contains(check.Unused, haven.ImageVersion{Path: n.Path})
	})
	found, err = h.withoutOtherVMsDisks(ctx, xml, found, lookUp)
	return found, unfinished, err
}

// CheckDisks returns an error that wraps [vmrestart.ErrSuperseded] if the storage or the master's signs suggest that
// the VM has switched to other images than its definition names.
//
// A search that does not finish shows no such thing, and one hung file must not keep all VMs of its directory down
// (P12). So it is no error, and the notes tell the operator that the result is unknown (P5).
func (h Host) CheckDisks(ctx context.Context, o haven.Order, xml []byte, check peer.DiskCheck, lookUp peer.ImageLookup) (notes []string, err error) {
	found, unfinished, err := h.unexplainedImages(ctx, xml, check, lookUp)
	if err != nil {
		return nil, err
	}
	if len(unfinished) > 0 {
		notes = append(notes, "started although the search for newer overlays did not finish ("+plain.JoinAtMost(unfinished, 2)+"); "+
			"if it had a snapshot just before it went down, check that it uses the right images")
	}
	if slices.ContainsFunc(found, func(n newerImage) bool { return n.backing }) && check.RanFromLocalDefinition && h.hasPersistentDisks(ctx, o.VM, diskSum(xml)) {
		// Ignore newer backing files. A finished block commit would have changed this host's persistent definition,
		// and after an interrupted commit the overlay is still valid.
		found = slices.DeleteFunc(found, func(n newerImage) bool { return n.backing })
	}
	if len(found) == 0 {
		return notes, h.checkSigns(ctx, o, xml, check.Signs)
	}
	name := plain.ShellQuote(o.Name)
	use := fmt.Sprintf("define it with that image on %s", h.ID)
	if file, err := h.saveWith(xml, found); err == nil {
		use = fmt.Sprintf("run 'virsh define %s' on %s", plain.ShellQuote(file), h.ID)
	}
	return nil, fmt.Errorf("%w: %s. If the VM had switched to %s, %s and then 'haven vm retry %s --definition-from %s'. If not, or if that is another VM's disk, run 'haven vm retry %[5]s --accept-old-disks'",
		vmrestart.ErrSuperseded, found[0], found[0].Path, use, name, h.ID)
}

// hasPersistentDisks reports whether this host's persistent definition of a VM has these disks.
func (h Host) hasPersistentDisks(ctx context.Context, id haven.VMID, disks haven.DiskSum) bool {
	ctx, cancel := patience.WithTimeout(ctx, checkTimeout)
	defer cancel()
	source, err := h.Hypervisor.Source(ctx, id)
	return err == nil && diskSum(source.Stored) == disks
}

// saveWith saves the result of withImages.
func (h Host) saveWith(xml []byte, found []newerImage) (path string, err error) {
	if xml, err = withImages(xml, found); err != nil {
		return "", err
	}
	return h.Hypervisor.SaveDefinition(xml)
}

// withImages returns a definition that has the first of the newer images of each drive.
func withImages(xml []byte, found []newerImage) (_ []byte, err error) {
	for _, n := range slices.CompactFunc(slices.Clone(found), func(a, b newerImage) bool { return a.target == b.target }) {
		if xml, err = libvirt.WithTopLayer(xml, n.target, layerOf(n.Image, n.backing)); err != nil {
			return nil, err
		}
	}
	return xml, nil
}

// layerOf describes an image for a definition. Without a known format it assumes what libvirt does.
func layerOf(image imagechain.Image, backing bool) libvirt.Layer {
	switch {
	case image.Format != "":
		return libvirt.FileLayer(image.Path, image.Format)
	case backing:
		return libvirt.FileLayer(image.Path, "raw")
	}
	return libvirt.FileLayer(image.Path, "qcow2")
}
