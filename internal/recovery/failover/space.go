package failover

import (
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/recovery"
)

// spaceFindings warns of storage that is nearly full. The hosts that share a mount get one problem.
func spaceFindings(f Facts) (all []finding) {
	for _, low := range f.LowStorages {
		for _, host := range low.Hosts {
			all = append(all, blocking(client.CauseVMStorageLow, host, low.Problem(), recovery.SpaceAdvice).withLevel(client.LevelWarning))
		}
	}
	return all
}
