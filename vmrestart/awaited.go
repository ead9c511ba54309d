package vmrestart

import (
	"cmp"
	"slices"

	"github.com/haven-ha/haven"
)

// Dependency says that the start of VM waits for the VM On.
type Dependency struct {
	VM, On haven.VMID
	After  haven.StartAfter
}

// Dependencies returns the dependencies of the queued VMs, sorted by VM, including those that are met already. It
// resolves them as [Waves] does.
func Dependencies(vms []WaveVM) (all []Dependency) {
	g := newStartGraph(vms)
	for i := range g.vms {
		if g.vms[i].Phase != WaveQueued {
			continue
		}
		for _, e := range g.edges[i] {
			if e.skip == "" {
				all = append(all, Dependency{VM: g.vms[i].ID, On: g.vms[e.to].ID, After: e.after})
			}
		}
	}
	return all
}

// Awaited maps each VM that a queued VM waits for to the readiness conditions that it must meet,
// including those that it meets already.
func Awaited(vms []WaveVM) map[haven.VMID][]haven.Readiness {
	all := map[haven.VMID][]haven.Readiness{}
	for _, d := range Dependencies(vms) {
		ready := cmp.Or(d.After.Ready, haven.ReadyRunning)
		if !slices.Contains(all[d.On], ready) {
			all[d.On] = append(all[d.On], ready)
		}
	}
	return all
}
