package libvirt

import (
	"cmp"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"slices"

	lv "github.com/digitalocean/go-libvirt"
)

// chainXML is a disk element, or one of its backing stores.
type chainXML struct {
	Index  string `xml:"index,attr"` // of a backing store; a disk has it in its source
	Source struct {
		imageAddress
		Index string `xml:"index,attr"`
	} `xml:"source"`
	Target struct {
		Dev string `xml:"dev,attr"`
	} `xml:"target"`
	Backing *chainXML `xml:"backingStore"`
}

// imageAddress tells the images of one VM apart. It is zero for an empty drive.
type imageAddress struct {
	File   string `xml:"file,attr"`
	Dev    string `xml:"dev,attr"`
	Name   string `xml:"name,attr"`
	Pool   string `xml:"pool,attr"`
	Volume string `xml:"volume,attr"`
}

func readChains(l *lv.Libvirt, d lv.Domain) ([]chainXML, error) {
	text, err := readDomainXML(l, d, 0)
	if err != nil {
		return nil, err
	}
	var domain struct {
		Disks []chainXML `xml:"devices>disk"`
	}
	err = xml.Unmarshal([]byte(text), &domain)
	return domain.Disks, err
}

// openImage is an image that QEMU has open.
type openImage struct {
	Node    string      `json:"node-name"`
	Bitmaps []imageItem `json:"dirty-bitmaps"`
	Image   struct {
		Snapshots []imageItem `json:"snapshots"`
	} `json:"image"`

	target string // of its disk
	source imageAddress
	top    bool // it is not a backing file
}

// imageItem is a bitmap or an internal snapshot.
type imageItem struct {
	Name         string `json:"name"`
	Inconsistent bool   `json:"inconsistent"`
}

// readOpenImages lists the images of an active VM, disk by disk. libvirt has no call that lists
// bitmaps, so this queries QEMU's monitor. libvirt then marks the VM as tainted until it stops,
// so it is only for VMs whose metadata is in doubt.
func readOpenImages(l *lv.Libvirt, d lv.Domain) ([]openImage, error) {
	disks, err := readChains(l, d)
	if err != nil {
		return nil, err
	}
	text, err := l.QEMUDomainMonitorCommand(d, `{"execute":"query-named-block-nodes","arguments":{"flat":true}}`, 0)
	if err != nil {
		return nil, fmt.Errorf("list QEMU's images: %w", err)
	}
	var reply struct {
		Nodes []openImage `json:"return"`
		Error struct {
			Text string `json:"desc"`
		} `json:"error"`
	}
	if err := json.Unmarshal([]byte(text), &reply); err != nil {
		return nil, fmt.Errorf("list QEMU's images: %w", err)
	}
	if reply.Error.Text != "" {
		return nil, fmt.Errorf("list QEMU's images: %s", reply.Error.Text)
	}
	var images []openImage
	for _, disk := range disks {
		for layer := &disk; layer != nil; layer = layer.Backing {
			// Newer versions of libvirt give a raw image no format node.
			for _, role := range []string{"-format", "-storage"} {
				node := "libvirt-" + cmp.Or(layer.Index, layer.Source.Index) + role
				if i := slices.IndexFunc(reply.Nodes, func(n openImage) bool { return n.Node == node }); i >= 0 {
					image := reply.Nodes[i]
					image.target, image.source, image.top = disk.Target.Dev, layer.Source.imageAddress, layer == &disk
					images = append(images, image)
					break
				}
			}
		}
	}
	return images, nil
}
