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
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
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
	s, err := domxml.NewSplicer(string(xml))
	if err != nil {
		return nil, err
	}
	var drives []Drive
	for _, disk := range s.Root.Child("devices").All("disk") {
		d := Drive{Target: domxml.TargetOf(disk), Writable: keepsWrites(disk)}
		for n := disk; n == disk || imageOf(n) != ""; n = n.Child("backingStore") {
			d.Layers = append(d.Layers, readLayer(n))
		}
		drives = append(drives, d)
	}
	return drives, nil
}

// readLayer describes the image of a disk, backingStore or mirror element.
func readLayer(n *domxml.Node) Layer {
	source := n.Child("source")
	return Layer{
		Name: imageOf(n), Path: cmp.Or(source.Attr("file"), source.Attr("dev")),
		Volume: Volume{source.Attr("pool"), source.Attr("volume")}, Format: cmp.Or(formatOf(n), "raw"),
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
	s, err := domxml.NewSplicer(live)
	if err != nil {
		return nil, err
	}
	for _, disk := range s.Root.Child("devices").All("disk") {
		mirror := disk.Child("mirror")
		commitsToFile := mirror.Attr("job") == "active-commit" && mirror.Attr("type") == "file"
		if mirror != nil && keepsWrites(disk) && !commitsToFile {
			all = append(all, Mirror{Target: domxml.TargetOf(disk), To: readLayer(mirror)})
		}
	}
	return all, nil
}

// OptionalMedia reports, by the name of its need, whether libvirt starts a VM without a CD or floppy
// image. It is empty for a definition that cannot be read.
func OptionalMedia(xml []byte) map[string]bool {
	s, err := domxml.NewSplicer(string(xml))
	if err != nil {
		return nil
	}
	optional := map[string]bool{}
	for _, disk := range s.Root.Child("devices").All("disk") {
		source := disk.Child("source")
		if image := domxml.LocalImage(source); image != "" && domxml.RemovableDrive(disk) {
			soFar, seen := optional[image]
			optional[image] = (soFar || !seen) && source.Attr("startupPolicy") == "optional"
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
	attached := m.mergeLiveDisks(func(disk *domxml.Node) bool { return slices.Contains(targets, domxml.TargetOf(disk)) })
	m.add(attached)
	return []byte(m.stored.Result()), nil
}

// WithTopLayer returns a definition in which a drive writes to another image: one of its own lower
// layers, or a file. libvirt reads the backing files of the latter from its header.
func WithTopLayer(xml []byte, target string, top Layer) ([]byte, error) {
	s, err := domxml.NewSplicer(string(xml))
	if err != nil {
		return nil, err
	}
	disks := s.Root.Child("devices").All("disk")
	i := slices.IndexFunc(disks, func(disk *domxml.Node) bool { return domxml.TargetOf(disk) == target })
	if i < 0 || disks[i].Child("source") == nil {
		return nil, fmt.Errorf("the definition has no image in drive %s", target)
	}
	disk := disks[i]
	layer := disk
	for layer != nil && imageOf(layer) != top.Name {
		layer = layer.Child("backingStore")
	}
	kind, parts := "file", []string{"<source file='" + domxml.Escape(top.Path) + "'/>"}
	switch {
	case layer == disk:
		return xml, nil
	case layer != nil:
		kind, parts = layer.Attr("type"), nil
		for _, part := range layer.All("source", "backingStore") {
			parts = append(parts, s.Element(part))
		}
	case len(disk.All("encryption"))+len(disk.Child("source").All("encryption")) > 0:
		return nil, fmt.Errorf("drive %s is encrypted, and the secret of %s is not known", target, top.Path)
	}
	if disk.Child("driver") == nil {
		parts = append(parts, "<driver name='qemu' type='"+domxml.Escape(top.Format)+"'/>")
	}
	s.SetAttr(disk, "type", kind)
	s.SetAttr(disk.Child("driver"), "type", top.Format)
	for _, part := range parts {
		s.InsertBefore(disk.Child("source"), part)
	}
	s.Remove(disk.All("source", "backingStore")...)
	return []byte(s.Result()), nil
}
