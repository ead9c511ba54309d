package vmneeds

import (
	"context"
	"fmt"

	"github.com/haven-ha/haven"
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
			all = append(all, disks...)
		}
	}
	return all, failure
}
