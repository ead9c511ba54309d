package libvirt

import (
	"cmp"
	"strings"

	lv "github.com/digitalocean/go-libvirt"

	"github.com/haven-ha/haven/vmrestart/libvirt/internal/domxml"
)

// presumedFullDisk returns what a domain's definition says about a pause for an I/O error whose event was missed.
func (c *Client) presumedFullDisk(d lv.Domain) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.defs[d.UUID].presumedFull
}

// imagesIfOnlyFullPauses names the writable images of a VM that QEMU pauses only for lack of space, as it does by
// default. It returns "" if other errors pause the VM too.
func imagesIfOnlyFullPauses(xml []byte) string {
	s, err := domxml.NewSplicer(string(xml))
	if err != nil {
		return ""
	}
	var images []string
	for _, disk := range s.Root.Child("devices").All("disk") {
		driver := disk.Child("driver")
		onWrite := cmp.Or(driver.Attr("error_policy"), "enospace")
		if onWrite == "stop" || driver.Attr("rerror_policy") == "stop" {
			return ""
		}
		if onWrite == "enospace" && keepsWrites(disk) {
			images = append(images, cmp.Or(readLayer(disk).Path, domxml.TargetOf(disk)))
		}
	}
	return strings.Join(images, " or ")
}
