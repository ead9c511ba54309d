package revision

import (
	"context"
	"html"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
	"github.com/haven-ha/haven/vmrestart/libvirt/vmneeds"
)

// BackingFiles identifies the files that the images of an inactive VM name in their headers. libvirt reads those
// only when it starts the VM. Files that cannot be read are left out.
func (h Host) BackingFiles(ctx context.Context, xml []byte) []haven.WritableDisk {
	drives, _ := libvirt.Drives(xml) // The definition has been parsed before.
	paths, _ := h.backingFiles(ctx, drives)
	if len(paths) == 0 {
		return nil
	}
	var disks strings.Builder
	for _, path := range paths {
		disks.WriteString("<disk type='file'><source file='" + html.EscapeString(path) + "'/></disk>")
	}
	definition := []byte("<domain><devices>" + disks.String() + "</devices></domain>")
	files, err := h.WritableDisks(ctx, definition)
	if err != nil {
		files, _ = vmneeds.WritableDisksByName(definition)
	}
	return files
}
