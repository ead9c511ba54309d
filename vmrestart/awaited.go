package vmrestart

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
)

// Awaited maps each VM that a queued VM waits for to the readiness conditions that it must meet,
// including those that it meets already. It resolves dependencies as [Waves] does.
func Awaited(vms []WaveVM) map[haven.VMID][]haven.Readiness {
	g := newStartGraph(vms)
	all := map[haven.VMID][]haven.Readiness{}
	for i := range g.vms {
		if g.vms[i].Phase != WaveQueued {
			continue
		}
		for _, e := range g.edges[i] {
			if e.skip != "" {
				continue
			}
			id, ready := g.vms[e.to].ID, cmp.Or(e.after.Ready, haven.ReadyRunning)
			if !slices.Contains(all[id], ready) {
				all[id] = append(all[id], ready)
			}
		}
	}
	return all
}
