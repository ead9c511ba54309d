package operator

import (
	"context"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// readmit has the master restore a host's access to its storage, even if it was not Haven that cut the
// access. With force, it only deletes the ledger's record of the cut, for access that was restored by
// hand. The ledger refuses both while the host may still run old copies of VMs.
func (cm *Commands) readmit(ctx context.Context, c *api.Call, q client.Act) error {
	id, err := cm.namedHost(c)
	if err != nil {
		return err
	}
	entry := ledger.Entry{At: c.At, By: cm.d.Host, What: fmt.Sprintf("%s readmitted the host: %s", q.By, q.Reason)}
	var cmd ledger.Command
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		cmd, err = readmission(s, id, cm.d.Config.Current().Hosts[id].Fencing.Storage, q, entry)
	})
	if err != nil {
		return err
	}
	return cm.audit.commitAudited(ctx, cmd)
}

func readmission(s *ledger.State, id haven.HostID, devices []string, q client.Act, entry ledger.Entry) (ledger.Command, error) {
	switch h := s.Hosts[id]; {
	case h == nil:
		return nil, api.Refused("host %s has never joined the cluster", id)
	case h.Cut != nil && q.Force:
		return ledger.EndCut{Host: id, N: h.Cut.N, By: q.By, Entry: entry}, nil
	case h.Cut != nil:
		return nil, api.Refused("Haven readmits %s by itself once it is back; 'haven hosts %s' shows what it waits for. If you have restored its access by hand, use --force", id, id)
	case q.Force:
		return nil, api.Refused("host %s has no storage cut on record", id)
	case len(devices) == 0:
		return nil, api.Refused("host %s has no device in fencing.storage", id)
	default:
		return ledger.BeginReadmit{Host: id, Boot: h.Boot, N: h.Cuts + 1, Devices: devices, Entry: entry}, nil
	}
}
