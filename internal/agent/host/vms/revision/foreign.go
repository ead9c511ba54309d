package revision

import (
	"context"
	"fmt"
	"html"
	"path"
	"slices"

	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/sys/patience"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// withoutOtherVMsDisks removes from found the apparent overlays that the master knows to be disks of other VMs. A guest
// can write a qcow2 header to its raw disk that names another VM's disk as the backing file. That must not
// prevent the other VM from starting.
func (h Host) withoutOtherVMsDisks(ctx context.Context, xml []byte, found []newerImage, lookUp peer.ImageLookup) ([]newerImage, error) {
	var disks []byte
	for _, n := range found {
		if !n.backing {
			disks = fmt.Appendf(disks, "<disk type='file' device='disk'><source file='%s'/></disk>", html.EscapeString(n.Path))
		}
	}
	if disks == nil {
		return found, nil
	}
	def, err := libvirt.Parse(xml)
	if err != nil {
		return nil, fmt.Errorf("read definition: %w", err)
	}
	limited, cancel := patience.WithTimeout(ctx, checkTimeout)
	defer cancel()
	images, err := h.WritableDisks(limited, fmt.Appendf(nil, "<domain><devices>%s</devices></domain>", disks))
	if err != nil {
		return nil, fmt.Errorf("examine newer images: %w", err)
	}
	foreign, err := lookUp(ctx, peer.ImageQuery{VM: def.ID, Images: images})
	if err != nil {
		return nil, fmt.Errorf("ask the master whether newer images belong to other VMs: %w", err)
	}
	return slices.DeleteFunc(found, func(n newerImage) bool { return !n.backing && slices.Contains(foreign.Names, path.Clean(n.Path)) }), nil
}
