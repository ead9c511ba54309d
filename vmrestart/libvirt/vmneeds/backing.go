package vmneeds

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/diskid"
)

// BackingFiles identifies the images below the disks of an active VM on this host, including those
// that libvirt found in image headers. It fails when libvirt or the storage does not answer, and then
// also returns the files that it knows of, identified by their paths if necessary.
func (n Needs) BackingFiles(ctx context.Context, id haven.VMID) ([]haven.WritableDisk, error) {
	live, err := n.Client.ActiveDefinition(ctx, id)
	if live == nil {
		return nil, err
	}
	var all []haven.WritableDisk
	var failure error
	for i := range live.Devices.Disks {
		layers, _, _ := namedLayers(&live.Devices.Disks[i])
		for _, image := range layers[1:] {
			disks, err := n.identifyImage(ctx, image)
			if err != nil {
				disks, failure = fileByPath(image), fmt.Errorf("identify backing file %s: %w", layerName(image), err)
			}
			all = append(all, withPortals(disks, image)...)
		}
	}
	return all, failure
}

// withPortals adds a second identity to that of an iSCSI image. The first matches the unit behind any portal, so it
// names no server. The second does, because the VM's definition may not.
func withPortals(identities []haven.WritableDisk, image *libvirtxml.DomainDiskSource) []haven.WritableDisk {
	isISCSI := len(identities) == 1 && image.Network != nil && image.Network.Protocol == "iscsi"
	if !isISCSI || !diskid.Shared(identities[0].ID) {
		return identities
	}
	var portals []string
	for _, h := range image.Network.Hosts {
		portals = append(portals, net.JoinHostPort(strings.ToLower(h.Name), cmp.Or(h.Port, defaultPorts("iscsi"))))
	}
	name := identities[0].Name
	return append(identities, haven.WritableDisk{Name: name, ID: diskid.Remote(name, portals...)})
}
