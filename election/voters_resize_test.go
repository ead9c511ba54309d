package election

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
)

// A cluster grows from one host and shrinks again. It has a quorum at every step, and the right
// number of voters after each, whichever host leaves.
func TestVotersFollowTheHostList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w, now := newVoterWorld(t, 1, 1), 0
		run := func(seconds int) {
			for range seconds {
				now++
				if w.tick(now); !w.hasQuorum() {
					w.fail("the quorum was lost")
				}
			}
		}
		rest := func() { run(120); w.checkRest() }
		for i := range rapid.IntRange(1, 7).Draw(t, "joins") {
			h := haven.HostID(fmt.Sprintf("h%d", i+1))
			w.configured = append(w.configured, h)
			run(rapid.IntRange(0, 20).Draw(t, "seconds until it starts"))
			w.up[h] = true
			rest()
		}
		for len(w.configured) > 1 {
			w.leaving = rapid.SampledFrom(w.configured).Draw(t, "leaves")
			for begun := now; slices.ContainsFunc(w.servers, func(s Server) bool { return s.ID.Host() == w.leaving }); run(1) {
				if now-begun > 60 {
					w.fail("the host keeps its vote")
				}
				if all, _ := w.voters(); w.leader.Host() == w.leaving && len(all) > 1 {
					w.leader, w.since, w.heard = slices.DeleteFunc(all, func(id ServerID) bool { return id == w.leader })[0], w.now, map[ServerID]ServerContact{}
					w.term++
				}
			}
			w.configured = slices.DeleteFunc(w.configured, func(h haven.HostID) bool { return h == w.leaving })
			w.up[w.leaving], w.leaving = false, ""
			rest()
		}
	})
}
