package vmneeds

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

// ServedDisk is an image that QEMU itself opens on a server.
type ServedDisk struct {
	// Name is its [haven.WritableDisk.Name], or the name of the need for a pool's volume.
	Name string
	// Servers are names or addresses.
	Servers []string
	// Port is the TCP port of the first server.
	Port string
}

// dependsOnOneServer reports whether the disks of a protocol are lost with their server. Those of Ceph and Gluster
// are not.
func dependsOnOneServer(protocol string) bool {
	return slices.Contains([]string{"nbd", "iscsi", "nfs", "ssh", "http", "https", "ftp", "ftps", "tftp"}, protocol)
}

// ServedDisks lists the served images that a definition names, including read-only ones and backing files. It leaves
// out removable media, and images behind a Unix socket.
func ServedDisks(xml []byte) (all []ServedDisk, err error) {
	if !bytes.Contains(xml, []byte("protocol=")) { // Most definitions need not be parsed.
		return nil, nil
	}
	var def libvirtxml.Domain
	if err := def.Unmarshal(string(xml)); err != nil {
		return nil, fmt.Errorf("parse definition: %w", err)
	}
	for _, d := range storageDevices(&def) {
		if layerName(d.Source) == "" || d.Device == "cdrom" || d.Device == "floppy" {
			continue
		}
		layers, _, _ := namedLayers(&d)
		for _, image := range layers {
			all = appendIfServed(all, image)
			if image.DataStore != nil {
				all = appendIfServed(all, image.DataStore.Source)
			}
		}
	}
	return all, nil
}

func appendIfServed(all []ServedDisk, image *libvirtxml.DomainDiskSource) []ServedDisk {
	if image == nil || image.Network == nil || !dependsOnOneServer(image.Network.Protocol) {
		return all
	}
	var servers []string
	for _, h := range image.Network.Hosts {
		if h.Name != "" {
			servers = append(servers, strings.ToLower(h.Name))
		}
	}
	if len(servers) == 0 {
		return all
	}
	port := cmp.Or(image.Network.Hosts[0].Port, defaultPorts(image.Network.Protocol))
	return append(all, ServedDisk{Name: networkDisk(image.Network).Name, Servers: servers, Port: port})
}

// ServedDisksInNeeds lists the served images whose servers a definition may not name: the volumes of iscsi-direct
// pools, and backing files that libvirt found in image headers.
func ServedDisksInNeeds(needs haven.VMNeeds) (all []ServedDisk) {
	for _, need := range needs.Host {
		if need.Kind != NeedVolume {
			continue
		}
		pool, _ := url.ParseQuery(need.Value) // What is unreadable has no source.
		if strings.HasPrefix(pool.Get("source"), "iscsi-direct:") {
			all = append(all, ServedDisk{Name: need.Name, Servers: pool["server"], Port: defaultPorts("iscsi")})
		}
	}
	for _, image := range needs.Backing {
		protocol, _, _ := strings.Cut(image.Name, ":")
		if !dependsOnOneServer(protocol) {
			continue
		}
		disk := ServedDisk{Name: image.Name, Servers: diskid.Servers(image.ID), Port: defaultPorts(protocol)}
		for i, server := range disk.Servers {
			if host, port, err := net.SplitHostPort(server); err == nil {
				disk.Servers[i], disk.Port = host, port
			}
		}
		if len(disk.Servers) > 0 {
			all = append(all, disk)
		}
	}
	return all
}
