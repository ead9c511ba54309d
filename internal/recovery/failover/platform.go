package failover

import "github.com/haven-ha/haven"

// platformFindings returns the problems with the cloud manager (OpenStack or CloudStack) that concern one host. If
// host is empty, it returns the problems that concern the whole cluster.
func platformFindings(f Facts, host haven.HostID) (all []finding) {
	for _, p := range f.Platform {
		var about haven.HostID
		if len(p.Hosts) > 0 {
			about = p.Hosts[0]
		}
		if about == host {
			all = append(all, finding{cause: p.Cause, level: p.Level, host: host, detail: p.Detail, fix: p.Fix})
		}
	}
	return all
}
