package failover

import (
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
)

// cephFindings reports the hosts whose loss would stop a Ceph pool or the monitors.
func cephFindings(f Facts) (all []finding) {
	for i := range f.Hosts {
		all = append(all, cephFinding(&f.Hosts[i], f.Upgrading)...)
	}
	return all
}

// cephFinding returns the finding for one host, if it has one. The outcome of that host's failure is then unknown,
// because Ceph does not say whether a VM uses the pool. A recovery ends by itself, so it is only pending and calls nobody.
func cephFinding(h *Host, upgrading bool) []finding {
	x := finding{cause: client.CauseCephUnknown, level: client.LevelPending, host: h.ID, detail: h.Ceph.Obstacle()}.asOpenOutcome()
	switch h.Ceph.State {
	case cephhost.NoDaemons, cephhost.MayStop:
		return nil
	case cephhost.Needed:
		x.cause, x.level = client.CauseCephNeedsHost, client.LevelBlocking
		x.fix = "Bring back the monitors and OSDs that are down, or add monitors or copies on other hosts. For details: ceph health detail"
	case cephhost.Recovering:
		x.cause, x.fix = client.CauseCephRecovering, "Wait. To follow it: ceph status"
	case cephhost.NoAccess:
		// This lasts, and the host may have the only monitor or the only copy of some data.
		x.level = client.LevelBlocking
		if upgrading { // The operator waits for the check after each host.
			x.level, x.leavesOpen = client.LevelWarning, false
		}
		x.fix = "Give {host} the ceph program, ceph.conf and the keyring that this creates: " + cephhost.CreateUser
	default:
		x.fix = "On {host}: ceph --id " + cephhost.User + " status"
	}
	return []finding{x}
}
