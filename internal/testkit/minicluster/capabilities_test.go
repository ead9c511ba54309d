package minicluster_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// TestNetworkIsMissing guards the promise of placement that a VM goes where its
// networks are: the first order is for the one host that has them.
func TestNetworkIsMissing(t *testing.T) {
	c := start(t, 4)
	hosts := c.Hosts()
	victim, other := hosts[3], hosts[2]
	for _, h := range hosts {
		networks := []string{"bridge:br0"}
		if h == victim || h == other {
			networks = append(networks, "network:lan")
		}
		h.Machine.Offer(haven.HostCapabilities{Networks: networks})
	}
	until(t, c, "/v1/hosts", "hosts that told their networks", func(all []client.Host) bool {
		return len(all) == 4 && !slices.ContainsFunc(all, func(h client.Host) bool { return len(h.Networks) == 0 || h.Power.State != "on" || h.PowerGUID == "" })
	})
	lan := "<interface type='network'><source network='lan'/></interface></devices>"
	xml := strings.Replace(string(world.XML(vmID(1), "vm1", 512)), "</devices>", lan, 1)
	if _, err := victim.Machine.UserStart([]byte(xml)); err != nil {
		t.Fatal(err)
	}
	protected := until(t, c, "/v1/vms", "a protected VM", func(vms []client.VM) bool { return len(vms) == 1 && vms[0].Protected })
	until(t, c, "/v1/status", "a master and no hold", func(s client.Status) bool { return s.Master != "" && !s.Stale && len(s.Holds) == 0 && s.HostsUp == 4 })
	victim.PowerOff()
	again := until(t, c, "/v1/vms", "the VM elsewhere", func(vms []client.VM) bool {
		return vms[0].Phase == "owned" && vms[0].Owner != victim.ID && vms[0].State == haven.VMRunning
	})
	if got := again[0]; got.Owner != other.ID || got.Epoch != protected[0].Epoch+1 {
		t.Errorf("it runs on %s at epoch %d, want %s at %d: the first order", got.Owner, got.Epoch, other.ID, protected[0].Epoch+1)
	}
}
