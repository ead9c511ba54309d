package libvirt

import (
	"context"
	"html"
	"path/filepath"
	"strings"

	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// overlayInfix is between the image of a transient disk and the VM's name, in the path of the overlay to which the
// guest writes. libvirt creates that file at each start, also with shareBacking, and deletes it when the VM stops.
const overlayInfix = ".TRANSIENT-"

// IsTransientOverlay reports whether a file is named like the overlay of a transient disk, or one that was set aside.
func IsTransientOverlay(path string) bool { return strings.Contains(filepath.Base(path), overlayInfix) }

// TransientOverlays returns the paths of the overlays that a VM's transient disks get at its start.
func TransientOverlays(xml string) (paths []string, err error) {
	if !strings.Contains(xml, "<transient") {
		return nil, nil
	}
	s, err := domxml.NewSplicer(xml)
	if err != nil {
		return nil, err
	}
	suffix := overlayInfix + html.UnescapeString(s.Content(s.Root.Child("name")))
	for _, disk := range s.Root.Child("devices").All("disk") {
		image := disk.Child("source").Attr("file")
		if disk.Child("transient") != nil && image != "" {
			paths = append(paths, domxml.AbsolutePath(image)+suffix)
		}
	}
	return paths, nil
}

// withoutTransientOverlays returns a definition whose transient disks name their images. That of an active VM names
// the overlays, which do not outlast it.
func withoutTransientOverlays(xml string) (string, error) {
	if !strings.Contains(xml, overlayInfix) {
		return xml, nil
	}
	s, err := domxml.NewSplicer(xml)
	if err != nil {
		return "", err
	}
	result := []byte(xml)
	for _, disk := range s.Root.Child("devices").All("disk") {
		if disk.Child("transient") == nil || disk.Child("backingStore") == nil {
			continue
		}
		image := readLayer(disk.Child("backingStore"))
		if !strings.HasPrefix(readLayer(disk).Path, image.Path+overlayInfix) {
			continue
		}
		if result, err = WithTopLayer(result, domxml.TargetOf(disk), image); err != nil {
			return "", err
		}
	}
	return string(result), nil
}

// setOverlaysAside moves away the overlays that a VM's transient disks had when its host failed. Before version 10.9,
// libvirt refuses to start the VM while they exist. Later versions delete them, even under a QEMU on another host.
// The caller must know that the VM runs nowhere (P1). If the overlays cannot be moved, libvirt decides.
func (c *Client) setOverlaysAside(ctx context.Context, name, xml string) error {
	paths, err := TransientOverlays(xml)
	if err != nil || len(paths) == 0 {
		return err
	}
	inUse, err := c.opts.Images.SetAside(ctx, paths)
	if err != nil {
		c.opts.Log.Warn("cannot set the old overlay of a transient disk aside", "vm", name, "error", err)
	}
	if inUse != "" {
		return lockedError(inUse)
	}
	return nil
}

// deleteOldOverlays deletes the overlays that were set aside, once the VM runs with new ones. They have only what an
// ended run wrote to its transient disks, which libvirt would have deleted too.
func (c *Client) deleteOldOverlays(ctx context.Context, name, xml string) {
	paths, err := TransientOverlays(xml)
	if err != nil || len(paths) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lockTestTimeout)
	defer cancel()
	if err := c.opts.Images.DeleteAside(ctx, paths); err != nil {
		c.opts.Log.Warn("cannot delete the old overlay of a transient disk; you can delete it", "vm", name, "error", err)
	}
}
