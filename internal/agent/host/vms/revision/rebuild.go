package revision

import (
	"context"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

// maxCombinations bounds the search, and with it the chance of a wrong match to one in a million.
const maxCombinations = 4096

// rebuildToMatchSum returns a variant of xml whose disks have the checksum want. It is for a VM that switched images through
// snapshots or block commits, when only the resulting checksum is known. It tries combinations of each disk's
// overlays and backing files, and returns xml unchanged if none matches.
func (h Host) rebuildToMatchSum(ctx context.Context, xml []byte, want haven.DiskSum) []byte {
	drives, err := libvirt.Drives(xml)
	if err != nil || libvirt.DiskSum(drives) == want {
		return xml
	}
	drives = slices.DeleteFunc(drives, func(d libvirt.Drive) bool { return !d.Writable })
	choices, combinations := make([][]libvirt.Layer, len(drives)), 1
	for i, d := range drives {
		choices[i] = h.relatedImages(ctx, d)
		combinations = min(combinations*len(choices[i]), maxCombinations)
	}
	for n := range combinations {
		for i := range drives {
			drives[i].Layers[0], n = choices[i][n%len(choices[i])], n/len(choices[i])
		}
		if libvirt.DiskSum(drives) != want {
			continue
		}
		rebuilt := xml
		for _, d := range drives {
			if rebuilt, err = libvirt.WithTopLayer(rebuilt, d.Target, d.Layers[0]); err != nil {
				h.Log.Warn("cannot give a definition the disks that its VM ran with", "error", err)
				return xml
			}
		}
		return rebuilt
	}
	return xml
}

// relatedImages returns the layers of a drive, their backing files, and the overlays of all these.
func (h Host) relatedImages(ctx context.Context, d libvirt.Drive) []libvirt.Layer {
	add := func(to []libvirt.Layer, l libvirt.Layer) []libvirt.Layer {
		if slices.ContainsFunc(to, func(o libvirt.Layer) bool { return o.Name == l.Name }) {
			return to
		}
		return append(to, l)
	}
	layers := slices.Clone(d.Layers)
	var overlays []libvirt.Layer
	for i := 0; i < len(layers); i++ {
		chain, _ := h.chainOf(ctx, layers[i]) // It may have been merged and deleted.
		for _, image := range chain.Backing {
			layers = add(layers, layerOf(image, true))
		}
		for _, image := range chain.Overlays {
			overlays = append(overlays, layerOf(image, false))
		}
	}
	for _, l := range overlays {
		layers = add(layers, l)
	}
	return layers
}
