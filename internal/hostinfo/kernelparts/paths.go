package kernelparts

import (
	"path/filepath"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/uplink"
	"github.com/haven-ha/haven/internal/plain"
)

// A lost path is never critical: other checks find a network or a storage that no longer works. A device that has
// never had two paths is left out. The kernel removes a path that stays away, so the readings remember how many
// there were.

// namesMax bounds the devices that a detail names.
const namesMax = 3

// bonds returns one part for each bond.
func (r *Reader) bonds() (parts []haven.Part) {
	most := map[string]int{}
	network := uplink.Reader{Dir: r.path("sys/class/net")}
	for _, bond := range network.Bonds() {
		most[bond.Name] = max(r.bondPaths[bond.Name], len(bond.Working)+len(bond.Down))
		if most[bond.Name] < 2 {
			continue
		}
		part := haven.Part{Kind: haven.PartBond, Name: bond.Name, State: haven.PartOK}
		switch len(bond.Working) {
		case 0:
			part.State, part.Detail = haven.PartWarning, "no member has a link"
		case 1:
			part.State, part.Detail = haven.PartWarning, "only "+bond.Working[0]+" has a link"
		}
		parts = append(parts, part)
	}
	r.bondPaths = most
	return parts
}

// multipath returns one part for all multipath devices, because one cable is a path of hundreds.
func (r *Reader) multipath() []haven.Part {
	most := map[string]int{}
	var onLastPath []string
	redundant := false
	for _, dir := range children(r.path("sys/block"), "dm-*") {
		if !isMultipath(dir) {
			continue
		}
		id, paths := text(dir, "dm/uuid"), children(filepath.Join(dir, "slaves"), "*")
		most[id] = max(r.multipathPaths[id], len(paths))
		if most[id] < 2 {
			continue
		}
		redundant = true
		if workingPaths(paths) < 2 {
			onLastPath = append(onLastPath, text(dir, "dm/name"))
		}
	}
	r.multipathPaths = most
	if !redundant {
		return nil
	}
	part := haven.Part{Kind: haven.PartMultipath, Name: "multipath", State: haven.PartOK}
	if len(onLastPath) > 0 {
		part.State, part.Detail = haven.PartWarning, "no second path to "+plain.JoinAtMost(onLastPath, namesMax)
	}
	return []haven.Part{part}
}

func isMultipath(dir string) bool { return strings.HasPrefix(text(dir, "dm/uuid"), "mpath-") }

// workingPaths counts the paths that are not known to be down.
func workingPaths(paths []string) (n int) {
	for _, path := range paths {
		switch text(path, "device/state") {
		case "offline", "transport-offline", "blocked", "connecting", "dead":
		default:
			n++
		}
	}
	return n
}
