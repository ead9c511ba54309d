package operator

import (
	"context"
	"fmt"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// acknowledgeFaults accepts the present faults of a host's parts, and names them in the answer.
func (cm *Commands) acknowledgeFaults(ctx context.Context, c *api.Call, q client.Act) (done client.Done, err error) {
	id, err := cm.namedHost(c)
	if err != nil {
		return done, err
	}
	var known ledger.Hardware
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[id]; h != nil {
			known = h.Hardware
		}
	})
	faults := known.Unacknowledged()
	if len(faults) == 0 {
		return done, api.Refused("%s has no hardware fault to acknowledge; to see its parts, run 'haven hosts %[1]s'", id)
	}
	done.Notes = []string{fmt.Sprintf("Acknowledged on %s: %s. A fault counts again if it gets worse, or ends and returns.", id, ledger.DescribeFaults(faults))}
	return done, cm.audit.commitAudited(ctx, ledger.AcknowledgeFaults{Host: id, Revision: known.Revision, By: q.By, Reason: q.Reason, At: c.At})
}
