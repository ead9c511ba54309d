package libvirt

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/haven-ha/haven"
)

// Drive is a disk element of a definition.
type Drive struct {
	Target string // in the guest, such as "vda"
	// Writable is set if it has an image that keeps what the guest writes.
	Writable bool
	// Layers are the images that the definition names, from the top down. There is at least one.
	Layers []Layer
}

// Layer is one image of a Drive.
type Layer struct {
	// Name is equal for equal sources of any kind. It is empty for an empty drive.
	Name   string
	Path   string // of a file or block device
	Volume Volume // if it is named by a pool
	Format string
}

// FileLayer returns the layer for an image file.
func FileLayer(path, format string) Layer {
	return Layer{Name: "file=" + strconv.Quote(path), Path: path, Format: format}
}

// Drives lists the drives of a definition.
func Drives(xml []byte) ([]Drive, error) {
	s, err := newSplicer(string(xml))
	if err != nil {
		return nil, err
	}
	var drives []Drive
	for _, disk := range s.root.child("devices").all("disk") {
		d := Drive{Target: targetOf(disk), Writable: keepsWrites(disk)}
		for n := disk; n == disk || imageOf(n) != ""; n = n.child("backingStore") {
			d.Layers = append(d.Layers, readLayer(n))
		}
		drives = append(drives, d)
	}
	return drives, nil
}

// readLayer describes the image of a disk, backingStore or mirror element.
func readLayer(n *xmlNode) Layer {
	source := n.child("source")
	return Layer{
		Name: imageOf(n), Path: cmp.Or(source.attr("file"), source.attr("dev")),
		Volume: Volume{source.attr("pool"), source.attr("volume")}, Format: cmp.Or(formatOf(n), "raw"),
	}
}

// Mirror is a running block job that ends with the switch of a drive to another image.
type Mirror struct {
	Target string // as in Drive
	To     Layer
}

// mirrors lists the block copies in a live definition. It adds the block commits into anything but a file, because
// only a file shows by its modification time that it was written to.
func mirrors(live string) (all []Mirror, err error) {
	if !strings.Contains(live, "<mirror") {
		return nil, nil
	}
	s, err := newSplicer(live)
	if err != nil {
		return nil, err
	}
	for _, disk := range s.root.child("devices").all("disk") {
		mirror := disk.child("mirror")
		commitsToFile := mirror.attr("job") == "active-commit" && mirror.attr("type") == "file"
		if mirror != nil && keepsWrites(disk) && !commitsToFile {
			all = append(all, Mirror{Target: targetOf(disk), To: readLayer(mirror)})
		}
	}
	return all, nil
}

// OptionalMedia reports, by the name of its need, whether libvirt starts a VM without a CD or floppy
// image. It is empty for a definition that cannot be read.
func OptionalMedia(xml []byte) map[string]bool {
	s, err := newSplicer(string(xml))
	if err != nil {
		return nil
	}
	optional := map[string]bool{}
	for _, disk := range s.root.child("devices").all("disk") {
		source := disk.child("source")
		if image := localImage(source); image != "" && removableDrive(disk) {
			soFar, seen := optional[image]
			optional[image] = (soFar || !seen) && source.attr("startupPolicy") == "optional"
		}
	}
	return optional
}

// DiskSum returns the checksum of the images that the drives write to. Ledgers and heartbeats store
// it, so it must not change between versions.
func DiskSum(drives []Drive) haven.DiskSum {
	var names []string
	for _, d := range drives {
		if d.Writable {
			names = append(names, d.Layers[0].Name)
		}
	}
	slices.Sort(names)
	sum := sha256.Sum256([]byte(strings.Join(names, "\n")))
	return max(1, haven.DiskSum(binary.BigEndian.Uint32(sum[:])))
}

// WithDrivesOf returns a definition in which the named drives are as in another one. Those that the
// other one lacks are removed.
func WithDrivesOf(xml, other []byte, targets []string) ([]byte, error) {
	m, err := newLiveMerge(string(xml), string(other))
	if err != nil || m.storedDevices == nil {
		return xml, err
	}
	attached := m.mergeLiveDisks(func(disk *xmlNode) bool { return slices.Contains(targets, targetOf(disk)) })
	m.add(attached)
	return []byte(m.stored.result()), nil
}

// WithTopLayer returns a definition in which a drive writes to another image: one of its own lower
// layers, or a file. libvirt reads the backing files of the latter from its header.
func WithTopLayer(xml []byte, target string, top Layer) ([]byte, error) {
	s, err := newSplicer(string(xml))
	if err != nil {
		return nil, err
	}
	disks := s.root.child("devices").all("disk")
	i := slices.IndexFunc(disks, func(disk *xmlNode) bool { return targetOf(disk) == target })
	if i < 0 || disks[i].child("source") == nil {
		return nil, fmt.Errorf("the definition has no image in drive %s", target)
	}
	disk := disks[i]
	layer := disk
	for layer != nil && imageOf(layer) != top.Name {
		layer = layer.child("backingStore")
	}
	kind, parts := "file", []string{"<source file='" + escapeXML(top.Path) + "'/>"}
	switch {
	case layer == disk:
		return xml, nil
	case layer != nil:
		kind, parts = layer.attr("type"), nil
		for _, part := range layer.all("source", "backingStore") {
			parts = append(parts, s.element(part))
		}
	case len(disk.all("encryption"))+len(disk.child("source").all("encryption")) > 0:
		return nil, fmt.Errorf("drive %s is encrypted, and the secret of %s is not known", target, top.Path)
	}
	if disk.child("driver") == nil {
		parts = append(parts, "<driver name='qemu' type='"+escapeXML(top.Format)+"'/>")
	}
	s.setAttr(disk, "type", kind)
	s.setAttr(disk.child("driver"), "type", top.Format)
	for _, part := range parts {
		s.insertBefore(disk.child("source"), part)
	}
	s.remove(disk.all("source", "backingStore")...)
	return []byte(s.result()), nil
}
