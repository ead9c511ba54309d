package fileid

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Servers returns the addresses of the NFS or SMB server, or of the iSCSI or NVMe-oF portals, that provide a file or
// a block device. The storage works while any one of them answers. The result is nil for other storage, and if any
// path to the storage is unknown. Like Remote, it never touches a file system that can hang.
func (ms Mounts) Servers(name string) []netip.Addr {
	resolved, holder := ms.holder(name)
	for _, option := range holder.Options {
		text, isServer := strings.CutPrefix(option, "addr=")
		if addr, err := netip.ParseAddr(text); isServer && err == nil {
			return []netip.Addr{addr}
		}
	}
	if holder.Point == "/dev" {
		return sysfs("/sys").portals("/sys/class/block/"+filepath.Base(resolved), 0)
	}
	if sharedType(holder.Type) { // A cluster file system is on a block device.
		return sysfs("/sys").portals("/sys/dev/block/"+holder.Device, 0)
	}
	return nil
}

// portals returns the portals of all disks below a device, or nil if one of those disks has none.
func (sys sysfs) portals(link string, depth int) (all []netip.Addr) {
	dir, err := filepath.EvalSymlinks(link)
	if err != nil || depth > maxLayers {
		return nil
	}
	if attribute(dir, "partition") != "" {
		return sys.portals(filepath.Dir(dir), depth+1)
	}
	members, _ := os.ReadDir(filepath.Join(dir, "slaves")) // A disk has none.
	if len(members) == 0 && strings.HasPrefix(filepath.Base(dir), "nvme") {
		return portalsOfNamespace(dir)
	}
	if len(members) == 0 {
		return sys.portalOfDisk(dir)
	}
	for _, m := range members {
		below := sys.portals(filepath.Join(dir, "slaves", m.Name()), depth+1)
		if below == nil {
			return nil
		}
		all = append(all, below...)
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// portalOfDisk reads the address to which a disk's iSCSI session logs in. The kernel keeps such a disk below the
// directory of its session, as in host3/session1/target3:0:0/3:0:0:1/block/sdb.
func (sys sysfs) portalOfDisk(dir string) []netip.Addr {
	for part := range strings.SplitSeq(dir, "/") {
		number, isSession := strings.CutPrefix(part, "session")
		if !isSession {
			continue
		}
		connection := string(sys) + "/class/iscsi_connection/connection" + number + ":0"
		if addr, err := netip.ParseAddr(attribute(connection, "persistent_address")); err == nil {
			return []netip.Addr{addr}
		}
	}
	return nil
}

// portalsOfNamespace reads the addresses of an NVMe namespace's controllers. The kernel keeps the namespace below its
// controller, as in nvme0/nvme0n1. With native multipath it is below its subsystem, which links to all controllers.
func portalsOfNamespace(dir string) (all []netip.Addr) {
	parent := filepath.Dir(dir)
	files := []string{filepath.Join(parent, "address")}
	if strings.HasPrefix(filepath.Base(parent), "nvme-subsys") {
		files, _ = filepath.Glob(filepath.Join(parent, "nvme*", "address")) // The pattern is valid.
	}
	for _, file := range files {
		target, _, _ := strings.Cut(attribute(filepath.Split(file)), ",") // traddr=10.0.0.1,trsvcid=4420
		addr, err := netip.ParseAddr(strings.TrimPrefix(target, "traddr="))
		if err != nil { // It is on PCIe or Fibre Channel.
			return nil
		}
		all = append(all, addr)
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}
