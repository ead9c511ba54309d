package demo

import (
	"errors"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// hostParts says which parts of a host really work.
type hostParts struct {
	Host    haven.HostID `json:"host"`
	Mains   bool         `json:"mains"` // feeds both the host and its BMC
	Power   bool         `json:"power"`
	Network bool         `json:"network"`
	Storage bool         `json:"storage"`
	Agent   bool         `json:"agent"`
	BMC     bool         `json:"bmc"`
	Fan     bool         `json:"fan"`
}

func (d *demo) parts(h *minicluster.Host) hostParts {
	d.switching.Lock()
	defer d.switching.Unlock()
	on, _ := h.Machine.On()
	bmc := true
	h.BMC.SetFaults(func(f *ipmitest.Faults) { bmc = !f.Dead })
	return hostParts{h.ID, !d.unplugged[h.ID], on, !h.NetworkCut(), !h.StoreHangs(), h.AgentRuns(), bmc, !d.brokenFan[h.ID]}
}

var (
	errNoSuch  = errors.New("no such host or part")
	errNoMains = errors.New("restore its mains power first")
)

// setPart breaks or repairs a part of a host. It may be repeated.
func (d *demo) setPart(id haven.HostID, part string, works bool) error {
	h := d.cluster.Host(id)
	if h == nil {
		return fmt.Errorf("host %q: %w", id, errNoSuch)
	}
	d.switching.Lock()
	defer d.switching.Unlock()
	if works && d.unplugged[id] && (part == "power" || part == "bmc") {
		return fmt.Errorf("%s is unplugged: %w", id, errNoMains)
	}
	switch part {
	case "mains":
		return d.setMains(h, works)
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
	case "fan":
		d.setFan(h, works)
	default:
		return fmt.Errorf("part %q: %w", part, errNoSuch)
	}
	return nil
}

// setMains unplugs a host with its BMC, or plugs both in and boots the host.
func (d *demo) setMains(h *minicluster.Host, on bool) error {
	if d.unplugged[h.ID] != on {
		return nil
	}
	d.unplugged[h.ID] = !on
	d.hadLease[h.ID] = h.LeaseInForce()
	// The BMC goes first, so that it cannot report the host off.
	h.BMC.SetFaults(func(f *ipmitest.Faults) { f.Dead = !on })
	if on {
		return h.PowerOn()
	}
	h.PowerOff()
	return nil
}
