package heartbeat

import (
	"testing"

	"github.com/haven-ha/haven/internal/agent/core/members"
)

// Enough other hosts read each host's heartbeat, also when its whole rack is gone (P7). Their number does not grow
// with the cluster (P8).
func TestEachHostHasEnoughAndBoundedReaders(t *testing.T) {
	for _, hosts := range []int{2, 5, 16, 17, 33, 50, 400, 1000} {
		for subject := range hosts {
			readers, inOtherHalf := 0, 0
			for reader := range hosts {
				if watches(reader, subject, hosts) {
					readers++
					if (reader < hosts/2) != (subject < hosts/2) {
						inOtherHalf++
					}
				}
			}
			if hosts <= members.MaxHeartbeatReaders && readers != hosts || readers > members.MaxHeartbeatReaders+successorsRead || inOtherHalf < min(4, hosts/2) {
				t.Fatalf("host %d of %d has %d readers, %d of them in the other half", subject, hosts, readers, inOtherHalf)
			}
		}
	}
}
