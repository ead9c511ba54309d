package vmneeds

import (
	"cmp"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// Writes lists the storage to which a VM writes, according to its definition. Cutting a host
// off from storage proves that its VMs are harmless only if the cut covers all of these
// targets. So anything unclear becomes a WriteTarget with Other set, which no cut covers.
type Writes struct {
	targets []haven.WriteTarget
	volumes []libvirt.Volume // writable; only the VM's host knows where they are
	// named holds the top image of every disk. readOnly holds the images and volume names
	// that the VM only reads, including backing images.
	named, readOnly []string
	untapped        bool // see HasInterfaceWithoutTap
}

// ParseWrites reads a definition.
func ParseWrites(xml []byte) Writes {
	var w Writes
	var d libvirtxml.Domain
	if err := d.Unmarshal(string(xml)); err != nil {
		w.addUnknownTarget("a definition that cannot be read")
		return w
	}
	devices := cmp.Or(d.Devices, &libvirtxml.DomainDeviceList{})
	for i := range devices.Disks {
		w.disk(&devices.Disks[i])
	}
	for _, f := range devices.Filesystems {
		switch s := f.Source; {
		case f.ReadOnly != nil:
		case s != nil && s.Mount != nil && s.Mount.Dir != "":
			w.addPath(s.Mount.Dir)
		default:
			w.addUnknownTarget("a file system of its host")
		}
	}
	for _, m := range devices.Memorydevs {
		if m.Source != nil && m.Source.Path != "" {
			w.addPath(m.Source.Path)
		}
	}
	w.untapped = slices.ContainsFunc(devices.Interfaces, lacksTap)
	if len(devices.Hostdevs) > 0 {
		w.addUnknownTarget("a passed-through device")
	}
	if d.OS != nil && d.OS.NVRam != nil && d.OS.NVRam.Source != nil && d.OS.NVRam.Source.File == nil {
		w.source(d.OS.NVRam.Source)
	}
	if c := d.QEMUCommandline; c != nil && slices.ContainsFunc(c.Args, addsStorage) {
		w.addUnknownTarget("a drive on QEMU's command line")
	}
	return w
}

// HasInterfaceWithoutTap reports whether the VM has a network interface whose frames do not pass a tap device of its
// host, such as a macvtap or a vhost-user interface. The guest may reach storage of its own through it.
func (w Writes) HasInterfaceWithoutTap() bool { return w.untapped }

func lacksTap(i libvirtxml.DomainInterface) bool {
	s := i.Source
	if s == nil {
		return false
	}
	return s.Bridge == nil && s.Network == nil && s.Ethernet == nil
}

func addsStorage(arg libvirtxml.DomainQEMUCommandlineArg) bool {
	options := []string{"drive", "blockdev", "hda", "hdb", "hdc", "hdd", "fda", "fdb", "sd", "mtdblock", "pflash", "fsdev", "virtfs", "set", "readconfig"}
	return (strings.HasPrefix(arg.Value, "-") && slices.Contains(options, strings.TrimLeft(arg.Value, "-"))) ||
		strings.Contains(arg.Value, "mem-path") || strings.Contains(arg.Value, "vhost-")
}

func (w *Writes) addPath(p string) { w.targets = append(w.targets, haven.WriteTarget{Path: p}) }
func (w *Writes) addUnknownTarget(what string) {
	w.targets = append(w.targets, haven.WriteTarget{Other: what})
}

func (w *Writes) disk(d *libvirtxml.DomainDisk) {
	s := d.Source
	if s == nil || (layerName(s) == "" && (s.File != nil || s.Block != nil || d.Device == "cdrom")) {
		return // An empty drive.
	}
	w.named = append(w.named, layerName(s))
	layers, _, _ := namedLayers(d)
	if d.ReadOnly == nil && d.Device != "cdrom" {
		layers = layers[1:]
		w.source(s)
	}
	if d.Mirror != nil && d.Mirror.Source != nil {
		w.source(d.Mirror.Source)
	}
	for _, layer := range layers {
		if layer.Volume != nil {
			w.readOnly = append(w.readOnly, layer.Volume.Volume)
		} else {
			w.readOnly = append(w.readOnly, layerName(layer))
		}
	}
}

// source adds one writable image, and its data file.
func (w *Writes) source(s *libvirtxml.DomainDiskSource) {
	switch {
	case s.File != nil && s.File.FDGroup == "", s.Block != nil, s.Dir != nil:
		w.addPath(layerName(s))
	case s.Volume != nil:
		w.volumes = append(w.volumes, libvirt.Volume{Pool: s.Volume.Pool, Name: s.Volume.Volume})
	case s.Network != nil && s.Network.Protocol == "rbd" && strings.Index(s.Network.Name, "/") > 0:
		pool, _, _ := strings.Cut(s.Network.Name, "/")
		w.targets = append(w.targets, haven.WriteTarget{RBDPool: pool})
	default:
		w.addUnknownTarget("the disk " + cmp.Or(layerName(s), "of an unknown type"))
	}
	if s.DataStore != nil && s.DataStore.Source != nil {
		w.source(s.DataStore.Source)
	}
}

// Targets lists everything to which the VM writes. The needs, which its host listed, say where its
// volumes are, and whether its UEFI variables and TPM state are on shared storage.
func (w Writes) Targets(needs haven.VMNeeds) []haven.WriteTarget {
	all := slices.Concat(w.targets, w.volumeTargets(needs))
	if !needs.FirmwareState {
		return all
	}
	if !needs.Listed {
		return append(all, haven.WriteTarget{Other: "UEFI or TPM state whose location is not known yet"})
	}
	for _, need := range needs.Host {
		if need.Kind == haven.NeedDisk && !slices.Contains(w.readOnly, need.Name) {
			all = append(all, haven.WriteTarget{Path: need.Name})
		}
	}
	return all
}

// volumeTargets locates the writable volumes. needs.Disks has the paths of all volumes without
// their names, so a path is left out only if it is certainly that of a read-only one.
func (w Writes) volumeTargets(needs haven.VMNeeds) (all []haven.WriteTarget) {
	var files []libvirt.Volume
	for _, v := range w.volumes {
		if pool := rbdPoolOf(v, needs); pool != "" {
			all = append(all, haven.WriteTarget{RBDPool: pool})
		} else {
			files = append(files, v)
		}
	}
	if len(files) == 0 {
		return all
	}
	paths := slices.DeleteFunc(slices.Clone(needs.Disks), func(p string) bool { return slices.Contains(w.named, p) })
	for _, p := range paths {
		name := path.Base(p)
		if !slices.Contains(w.readOnly, name) || slices.ContainsFunc(files, func(v libvirt.Volume) bool { return v.Name == name }) {
			all = append(all, haven.WriteTarget{Path: p})
		}
	}
	for _, v := range files {
		if !slices.ContainsFunc(paths, func(p string) bool { return path.Base(p) == v.Name }) {
			all = append(all, haven.WriteTarget{Other: fmt.Sprintf("the volume %s of pool %s, whose path is not known", v.Name, v.Pool)})
		}
	}
	return all
}

// rbdPoolOf returns the Ceph pool behind a volume of one of libvirt's RBD pools, or "".
func rbdPoolOf(v libvirt.Volume, needs haven.VMNeeds) string {
	for _, need := range needs.Host {
		if need.Kind != NeedVolume || need.Name != v.Pool+"/"+v.Name {
			continue
		}
		value, _ := url.ParseQuery(need.Value) // What is unreadable names no pool.
		if name, ok := strings.CutPrefix(value.Get("source"), "rbd:"); ok {
			pool, _, _ := strings.Cut(name, "/")
			return pool
		}
	}
	return ""
}
