package views

import (
	"slices"

	"github.com/haven-ha/haven/internal/client"
)

// maxDashboards is how many other hosts a status names.
const maxDashboards = 6

// otherDashboards returns where to look when this agent stops answering. Voters come first, because they can answer
// without a master.
func (vw *Views) otherDashboards() (all []client.Dashboard) {
	voters := slices.Sorted(slices.Values(vw.d.Consensus.NewestVoters()))
	for _, id := range slices.Concat(voters, vw.d.Hosts.All()) {
		listed := slices.ContainsFunc(all, func(d client.Dashboard) bool { return d.Host == id })
		if address, ok := vw.d.Hosts.APIAddress(id); ok && !listed && id != vw.d.Host {
			all = append(all, client.Dashboard{Host: id, URL: "https://" + address + "/"})
		}
		if len(all) == maxDashboards {
			break
		}
	}
	return all
}
