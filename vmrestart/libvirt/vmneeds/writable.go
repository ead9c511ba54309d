package vmneeds

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/diskid"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/internal/sys/localnet"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// WritableDisks identifies the disks to which a VM on this host writes. Backing files, read-only
// disks and the bases of transient disks are left out. It fails when libvirt or the storage does
// not answer.
//
// The overlay of a transient disk is a new file at each start, so its path identifies it.
func (n Needs) WritableDisks(ctx context.Context, xml []byte) ([]haven.WritableDisk, error) {
	disks, err := writableDisks(xml, func(s *libvirtxml.DomainDiskSource) ([]haven.WritableDisk, error) { return n.identifyImage(ctx, s) })
	if err != nil {
		return nil, err
	}
	overlays, err := libvirt.TransientOverlays(string(xml))
	for _, overlay := range overlays {
		name := path.Clean(overlay)
		id := n.fallbackIdentity(name)
		if n.declaredShared(name) {
			id = diskid.Remote(name)
		}
		disks = append(disks, haven.WritableDisk{Name: name, ID: id})
	}
	return disks, err
}

// fileByPath identifies an image file by its path. It returns nil for other images.
func fileByPath(s *libvirtxml.DomainDiskSource) []haven.WritableDisk {
	if s.File == nil || s.File.FDGroup != "" || s.Slices != nil {
		return nil
	}
	return diskAtPath(s.File.File)
}

func writableDisks(xml []byte, identify func(*libvirtxml.DomainDiskSource) ([]haven.WritableDisk, error)) ([]haven.WritableDisk, error) {
	var def libvirtxml.Domain
	if err := def.Unmarshal(string(xml)); err != nil {
		return nil, fmt.Errorf("parse definition: %w", err)
	}
	var all []haven.WritableDisk
	for _, d := range storageDevices(&def) {
		if layerName(d.Source) == "" || d.ReadOnly != nil || d.Transient != nil || d.Device == "cdrom" {
			continue
		}
		images := []*libvirtxml.DomainDiskSource{d.Source}
		if data := d.Source.DataStore; data != nil && layerName(data.Source) != "" {
			images = append(images, data.Source)
		}
		for _, image := range images {
			disks, err := identify(image)
			if err != nil {
				return nil, fmt.Errorf("identify disk %s: %w", layerName(image), err)
			}
			for _, disk := range disks {
				disk.Shareable = d.Shareable != nil
				all = append(all, disk)
			}
		}
	}
	return all, nil
}

// storageDevices returns a VM's disks and, in the same form, its passed-through iSCSI units, its
// persistent memory, and UEFI variables that are not in a file.
func storageDevices(def *libvirtxml.Domain) []libvirtxml.DomainDisk {
	devices := cmp.Or(def.Devices, &libvirtxml.DomainDeviceList{})
	disks := devices.Disks
	for _, h := range devices.Hostdevs {
		if s := h.SubsysSCSI; s != nil && s.Source != nil && s.Source.ISCSI != nil {
			unit := &libvirtxml.DomainDiskSourceNetwork{Protocol: "iscsi", Name: s.Source.ISCSI.Name, Hosts: s.Source.ISCSI.Host}
			disks = append(disks, libvirtxml.DomainDisk{Source: &libvirtxml.DomainDiskSource{Network: unit}, ReadOnly: s.ReadOnly, Shareable: s.Shareable})
		}
	}
	for _, m := range devices.Memorydevs {
		readOnly := m.Access == "private" || (m.Target != nil && m.Target.ReadOnly != nil)
		if m.Source != nil && !readOnly {
			file := &libvirtxml.DomainDiskSourceFile{File: m.Source.Path}
			disks = append(disks, libvirtxml.DomainDisk{Source: &libvirtxml.DomainDiskSource{File: file}})
		}
	}
	// A file of UEFI variables is usually local, and other hosts get a copy of it.
	if boot := def.OS; boot != nil && boot.NVRam != nil && boot.NVRam.Source != nil && boot.NVRam.Source.File == nil {
		disks = append(disks, libvirtxml.DomainDisk{Source: boot.NVRam.Source})
	}
	return disks
}

func (n Needs) identifyImage(ctx context.Context, s *libvirtxml.DomainDiskSource) ([]haven.WritableDisk, error) {
	switch {
	case s.Slices != nil: // Other VMs may use other parts of the image.
	case s.File != nil && s.File.FDGroup == "", s.Block != nil:
		return n.identifyPath(ctx, domxml.AbsolutePath(layerName(s)))
	case s.Volume != nil:
		return n.identifyVolume(ctx, libvirt.Volume{Pool: s.Volume.Pool, Name: s.Volume.Volume})
	case s.Network != nil && s.Network.Snapshot == nil:
		return []haven.WritableDisk{identifyNetworkDisk(s.Network)}, nil
	}
	return nil, nil
}

func (n Needs) identifyPath(ctx context.Context, name string) ([]haven.WritableDisk, error) {
	id, err := n.Files.Identify(ctx, name)
	if err != nil && !permanentPathError(err) && !n.declaredShared(name) {
		return nil, err
	}
	if name = path.Clean(name); len(fileid.Keys(id)) == 0 {
		id = n.fallbackIdentity(name)
	}
	disks := []haven.WritableDisk{{Name: name, ID: id}}
	if n.declaredShared(name) && !fileid.Shared(id) {
		disks = append(disks, haven.WritableDisk{Name: name, ID: diskid.Remote(name)})
	}
	return disks, nil
}

// fallbackIdentity is for a device without a worldwide identifier, and a file that root cannot see.
func (n Needs) fallbackIdentity(name string) string {
	if mounts, err := fileid.ReadMounts(); err == nil && mounts.Remote(name) {
		return diskid.Remote(name)
	}
	if strings.HasPrefix(name, "/dev/") {
		if info, err := os.Stat(name); err == nil {
			// The kernel reuses a device's number, but within one boot not its node's inode.
			if st, ok := info.Sys().(*syscall.Stat_t); ok {
				return diskid.Local(fmt.Sprintf("%s:%d:%d", n.Client.Options().Boot, st.Rdev, st.Ino))
			}
		}
	}
	return diskid.Local(name)
}

func (n Needs) identifyVolume(ctx context.Context, v libvirt.Volume) ([]haven.WritableDisk, error) {
	found, err := n.describeVolume(ctx, v)
	if err != nil && !volumeAbsent(err) {
		return nil, err
	}
	var disks []haven.WritableDisk
	if found.path != "" {
		if disks, err = n.identifyPath(ctx, found.path); err != nil {
			return nil, err
		}
	}
	if source := networkVolume(found.pool, v.Name); source != nil {
		disks = append(disks, identifyNetworkDisk(source))
	}
	return disks, nil
}

// networkVolume returns how a definition would name a volume without its pool, or nil if the
// volume has only a path.
func networkVolume(pool libvirtxml.StoragePool, volume string) *libvirtxml.DomainDiskSourceNetwork {
	from := cmp.Or(pool.Source, &libvirtxml.StoragePoolSource{})
	s := &libvirtxml.DomainDiskSourceNetwork{Protocol: strings.TrimSuffix(pool.Type, "-direct")}
	switch {
	case s.Protocol == "iscsi" && len(from.Device) > 0: // Volumes are named unit:0:0:LUN.
		s.Name = from.Device[0].Path + "/" + volume[strings.LastIndex(volume, ":")+1:]
	case s.Protocol == "rbd", s.Protocol == "gluster":
		s.Name = path.Join(from.Name, cmp.Or(from.Dir, &libvirtxml.StoragePoolSourceDir{}).Path, volume)
	default:
		return nil
	}
	for _, h := range from.Host {
		s.Hosts = append(s.Hosts, libvirtxml.DomainDiskSourceHost{Name: h.Name, Port: h.Port})
	}
	return s
}

// identifyNetworkDisk is networkDisk with the addresses that this host's /etc/hosts has for the servers.
func identifyNetworkDisk(s *libvirtxml.DomainDiskSourceNetwork) haven.WritableDisk {
	hosts, _ := os.ReadFile("/etc/hosts") // Without it, the servers have only their names.
	return networkDisk(withServerAddresses(s, localnet.WithHostsFile(string(hosts))))
}

// withServerAddresses adds the known addresses of an image's servers to their names, so that two names of one server
// give one identity. A loopback address means another server on each host.
func withServerAddresses(s *libvirtxml.DomainDiskSourceNetwork, local localnet.Host) *libvirtxml.DomainDiskSourceNetwork {
	extended := *s
	extended.Hosts = slices.Clone(s.Hosts)
	for _, h := range s.Hosts {
		for _, addr := range local.LookUp(h.Name) {
			if addr.IsGlobalUnicast() && addr.String() != h.Name {
				extended.Hosts = append(extended.Hosts, libvirtxml.DomainDiskSourceHost{Name: addr.String(), Port: h.Port})
			}
		}
	}
	return &extended
}

// networkDisk identifies an image that QEMU opens over the network.
func networkDisk(s *libvirtxml.DomainDiskSourceNetwork) haven.WritableDisk {
	name := s.Protocol + ":" + s.Name
	if s.Protocol == "iscsi" {
		if name = strings.ToLower(name); !strings.Contains(name, "/") {
			name += "/0"
		}
	}
	var servers []string
	local := false
	for _, h := range s.Hosts {
		server := cmp.Or(h.Socket, strings.ToLower(h.Name))
		addr, _ := netip.ParseAddr(server)
		local = local || h.Socket != "" || server == "localhost" || addr.IsLoopback()
		if s.Protocol == "nbd" { // Each port is another server.
			server = net.JoinHostPort(server, cmp.Or(h.Port, "10809"))
		}
		servers = append(servers, server)
	}
	switch {
	case local && s.Protocol != "gluster":
		return haven.WritableDisk{Name: name, ID: diskid.Local(name + " " + strings.Join(servers, ","))}
	case local, s.Protocol == "iscsi": // Any Gluster peer serves the volume, and any portal the target.
		servers = nil
	case len(servers) == 0 && s.Config != nil && s.Config.File != "/etc/ceph/ceph.conf":
		servers = []string{s.Config.File}
	}
	return haven.WritableDisk{Name: name, ID: diskid.Remote(name, servers...)}
}
