package main

import (
	"errors"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// hostParts is what of one host works, in truth.
type hostParts struct {
	Host    haven.HostID `json:"host"`
	Power   bool         `json:"power"`
	Network bool         `json:"network"`
	Storage bool         `json:"storage"`
	Agent   bool         `json:"agent"`
	BMC     bool         `json:"bmc"`
}

func (d *demo) parts(h *minicluster.Host) hostParts {
	on, _ := h.Machine.On()
	bmc := true
	h.BMC.SetFaults(func(f *ipmitest.Faults) { bmc = !f.Dead })
	return hostParts{h.ID, on, !h.NetworkCut(), !h.StoreHangs(), h.AgentRuns(), bmc}
}

// errNoSuch is returned when a host or a part of it does not exist.
var errNoSuch = errors.New("no such host or part")

// setPart takes a part of a host away, or gives it back. It may be called
// again.
func (d *demo) setPart(id haven.HostID, part string, works bool) error {
	h := d.cluster.Host(id)
	if h == nil {
		return fmt.Errorf("host %q: %w", id, errNoSuch)
	}
	switch part {
	case "power":
		if works {
			return h.PowerOn()
		}
		h.PowerOff()
	case "network":
		h.CutNetwork(!works)
	case "storage":
		h.HangStore(!works)
	case "agent":
		if works {
			return h.StartAgent()
		}
		h.KillAgent()
	case "bmc":
		h.BMC.SetFaults(func(f *ipmitest.Faults) { f.Dead = !works })
	default:
		return fmt.Errorf("part %q: %w", part, errNoSuch)
	}
	return nil
}
