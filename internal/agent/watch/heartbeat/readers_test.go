package heartbeat

import (
	"testing"

	"github.com/haven-ha/haven/internal/agent/core/members"
)

// TestWatches: a host in trouble is told of by enough others, also when its whole rack is
// gone (P7), and by no more because the cluster is larger (P8).
func TestWatches(t *testing.T) {
	for _, hosts := range []int{2, 5, 16, 17, 33, 50, 400, 1000} {
		for subject := range hosts {
			all, far := 0, 0
			for reader := range hosts {
				if watches(reader, subject, hosts) {
					all++
					if (reader < hosts/2) != (subject < hosts/2) {
						far++
					}
				}
			}
			if hosts <= members.MaxHeartbeatReaders && all != hosts || all > members.MaxHeartbeatReaders+successorsRead || far < min(4, hosts/2) {
				t.Fatalf("host %d of %d has %d readers, %d of them in the other half", subject, hosts, all, far)
			}
		}
	}
}
