package views

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
)

// stallSpread is how far apart the hosts notice that their shared storage has paused, or goes on.
const stallSpread = 15 * time.Second

// sharesStall reports whether a host that has lost its storage may only be the last to resume after a stall of all
// hosts, or the first to notice one. The latter is likely only if Ceph runs on the hosts.
func (r *viewBuilder) sharesStall(id haven.HostID) bool {
	seen := map[haven.HostID]bool{id: true}
	for _, d := range slices.Backward(r.s.Decisions) {
		if seen[d.Host] {
			continue
		}
		seen[d.Host] = true
		if d.From != haven.VerdictStorageLost && d.To != haven.VerdictStorageLost {
			continue
		}
		if other := r.host(d.Host); other.Verdict == haven.VerdictHealthy && other.VerdictAge.Duration() < stallSpread {
			return true
		}
	}
	return r.host(id).VerdictAge.Duration() < stallSpread && r.vw.cephOnHosts(r.s)
}
