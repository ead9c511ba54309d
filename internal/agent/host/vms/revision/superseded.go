package revision

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/internal/sys/patience"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// checkTimeout bounds the examination of one disk.
const checkTimeout = 5 * time.Second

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

// newerImages returns the images that the VM may have switched to. It is no error if a disk is missing or root may
// not read it: a libvirt hook may provide the disk at the start, and QEMU runs as another user.
func (h Host) newerImages(ctx context.Context, drives []libvirt.Drive) (found []newerImage, err error) {
	var own []string
	for _, d := range drives {
		if !d.Writable {
			continue
		}
		ctx, cancel := patience.WithTimeout(ctx, checkTimeout)
		chain, err := h.chainOf(ctx, d.Layers[0])
		if err == nil && !chain.Complete && len(chain.Backing) == 0 { // as with root_squash
			for _, layer := range d.Layers[1:] {
				named, _ := h.chainOf(ctx, layer)
				chain.Backing = append(chain.Backing, named.Image)
			}
		}
		cancel()
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
			return found, fmt.Errorf("look for newer images of drive %s: %w", d.Target, err)
		}
		if chain.Unsearched != "" {
			h.Log.Warn("the search for overlays of a disk is incomplete", "disk", chain.Path, "why", chain.Unsearched)
		}
		own = append(own, chain.Path)
		for _, image := range chain.Overlays {
			if image.Modified >= chain.Modified && !libvirt.IsTransientOverlay(image.Path) {
				found = append(found, newerImage{image, d.Target, chain.Path, false})
			}
		}
		for _, image := range chain.Backing {
			if image.Modified > chain.Modified && chain.Modified != 0 && !chain.Empty {
				found = append(found, newerImage{image, d.Target, chain.Path, true})
			}
		}
	}
	return slices.DeleteFunc(found, func(n newerImage) bool { return slices.Contains(own, n.Path) }), nil
}

// unexplainedImages returns the newer images of a definition, except those that the VM is known not to use.
func (h Host) unexplainedImages(ctx context.Context, xml []byte, unused []haven.ImageVersion, lookUp peer.ImageLookup) ([]newerImage, error) {
	drives, err := libvirt.Drives(xml)
	if err != nil {
		return nil, fmt.Errorf("read definition: %w", err)
	}
	found, err := h.newerImages(ctx, drives)
	if err != nil {
		return nil, err
	}
	found = slices.DeleteFunc(found, func(n newerImage) bool {
		named := n.Format == "" && !n.backing && bytes.Contains(xml, []byte(n.Path)) // such as its UEFI variables
		return named || slices.Contains(unused, n.version()) || slices.Contains(unused, haven.ImageVersion{Path: n.Path})
	})
	return h.withoutOtherVMsDisks(ctx, xml, found, lookUp)
}

// CheckDisks returns an error that wraps [vmrestart.ErrSuperseded] if the storage or the master's signs suggest that
// the VM has switched to other images than its definition names.
func (h Host) CheckDisks(ctx context.Context, o haven.Order, xml []byte, check peer.DiskCheck, lookUp peer.ImageLookup) error {
	found, err := h.unexplainedImages(ctx, xml, check.Unused, lookUp)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(found, func(n newerImage) bool { return n.backing }) && check.RanFromLocalDefinition && h.hasPersistentDisks(ctx, o.VM, diskSum(xml)) {
		// Ignore newer backing files. A finished block commit would have changed this host's persistent definition,
		// and after an interrupted commit the overlay is still valid.
		found = slices.DeleteFunc(found, func(n newerImage) bool { return n.backing })
	}
	if len(found) == 0 {
		return h.checkSigns(ctx, o, xml, check.Signs)
	}
	name := plain.ShellQuote(o.Name)
	use := fmt.Sprintf("define it with that image on %s", h.ID)
	if file, err := h.saveWith(xml, found); err == nil {
		use = fmt.Sprintf("run 'virsh define %s' on %s", plain.ShellQuote(file), h.ID)
	}
	return fmt.Errorf("%w: %s. If the VM had switched to %s, %s and then 'haven vm retry %s --definition-from %s'. If not, or if that is another VM's disk, run 'haven vm retry %[5]s --accept-old-disks'",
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
