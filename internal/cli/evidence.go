package cli

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// showEvidence lists observations, one a line.
func (a *app) showEvidence(indent string, es []haven.Evidence, names plain.Names) {
	shown := map[string]bool{} // A host's report and its answer to a probe can carry the same reading.
	for _, e := range es {
		line := plain.EvidenceOf(e, names)
		if shown[line] && !a.wide {
			continue
		}
		shown[line] = true
		a.printWrapped(indent, line)
		if a.wide {
			a.printWrapped(indent+"  ", e.String())
		}
	}
}

// vmNames looks names up in a list of VMs. It calls list once, when the first name is needed.
func vmNames(list func() []client.VMName) plain.Names {
	var byID map[haven.VMID]string
	return func(id haven.VMID) string {
		if byID == nil {
			byID = map[haven.VMID]string{}
			for _, v := range list() {
				byID[v.VM] = v.Name
			}
		}
		return byID[id]
	}
}

// incidentNames knows the names of an incident's VMs.
func incidentNames(in client.Incident) plain.Names {
	byID := map[haven.VMID]string{}
	for _, v := range in.VMs {
		byID[v.VM] = v.Name
	}
	return func(id haven.VMID) string { return byID[id] }
}
