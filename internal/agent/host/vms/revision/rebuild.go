package revision

import (
	"context"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/sys/imagechain"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

const (
	// maxCombinations bounds the search, and with it the chance of a wrong match to one in a million.
	maxCombinations = 4096
	// createdWithin is how long before the last write to its backing file an overlay can have been created.
	createdWithin = time.Minute
)

// rebuildToMatchSum returns a variant of xml whose disks have the checksum want. It is for a VM that switched images through
// snapshots or block commits, when only the resulting checksum is known. It tries combinations of each disk's
// overlays and backing files, and returns xml unchanged if none matches.
func (h Host) rebuildToMatchSum(ctx context.Context, xml []byte, want haven.DiskSum) []byte {
	drives, err := libvirt.Drives(xml)
	if err != nil || libvirt.DiskSum(drives) == want {
		return xml
	}
	drives = slices.DeleteFunc(drives, func(d libvirt.Drive) bool { return !d.Writable })
	choices, combinations := h.relatedImages(ctx, drives), 1
	for _, layers := range choices {
		combinations = min(combinations*len(layers), maxCombinations)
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

// relatedImages returns, for each drive, its layers, their backing files, and the overlays of all these.
func (h Host) relatedImages(ctx context.Context, drives []libvirt.Drive) [][]libvirt.Layer {
	related, chains := make([][]libvirt.Layer, len(drives)), make([][]imagechain.Chain, len(drives))
	for i, d := range drives {
		related[i], chains[i] = h.layersOf(ctx, d)
	}
	// Without an overlay, no combination matches, and the VM waits.
	found, _ := h.Overlays.Overlays(ctx, overlaysearch.Query{Disks: slices.Concat(chains...), Older: createdWithin})
	for i := range drives {
		for _, chain := range chains[i] {
			for _, image := range found.Overlays[chain.Path] {
				related[i] = withLayer(related[i], layerOf(image, false))
			}
		}
	}
	return related
}

// layersOf returns the layers of a drive and their backing files, with the chain of each.
func (h Host) layersOf(ctx context.Context, d libvirt.Drive) (layers []libvirt.Layer, chains []imagechain.Chain) {
	layers = slices.Clone(d.Layers)
	for i := 0; i < len(layers); i++ {
		chain, _ := h.chainOf(ctx, layers[i]) // It may have been merged and deleted.
		chains = append(chains, chain)
		for _, image := range chain.Backing {
			layers = withLayer(layers, layerOf(image, true))
		}
	}
	return layers, chains
}

func withLayer(layers []libvirt.Layer, l libvirt.Layer) []libvirt.Layer {
	if slices.ContainsFunc(layers, func(o libvirt.Layer) bool { return o.Name == l.Name }) {
		return layers
	}
	return append(layers, l)
}
