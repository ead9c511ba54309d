package doctor

import (
	"fmt"

	"github.com/haven-ha/haven/internal/plain"
)

// checkPaths warns about a host's additional addresses that no interface has, and about addresses of
// other hosts that do not answer it.
func checkPaths(b *reportBuilder, f *Facts) {
	const effect = "The agents use another network path. If that fails too, the hosts lose contact."
	for _, addr := range f.Config.MissingOtherAddresses {
		b.warn(f.Host, "no interface has its other address "+addr, effect, "Give the host that address again. If it has a new one, see 'haven host set-address --help'.")
	}
	var lost []string
	for _, r := range f.Reach {
		for _, addr := range r.LostAddresses {
			lost = append(lost, fmt.Sprintf("%s at %s", r.To, addr))
		}
	}
	if len(lost) > 0 {
		b.warn(f.Host, "no answer from "+plain.JoinAtMost(lost, 5), effect,
			"Check the links and switches of that network, and that its firewall allows gossip.port (TCP and UDP) and api.port.")
	}
}
