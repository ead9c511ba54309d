package recovery

import (
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/ledger"
)

// The VMs' facts are those of an older version.
func TestFlappingNetworkNotifiesOnce(t *testing.T) {
	s := &ledger.State{Hosts: map[haven.HostID]*ledger.Host{"a": {ID: "a"}}, VMs: map[haven.VMID]*ledger.VM{}}
	needs := haven.VMNeeds{Networks: []string{"bridge:br0"}}
	for name, policy := range map[string]haven.NetworkLostPolicy{"web": "", "scratch": haven.NetworkLostIgnore} {
		s.VMs[haven.VMID(name)] = &ledger.VM{
			Name: name, Owner: "a", Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning,
			Facts: haven.VMFacts{Needs: needs, Policy: haven.Policy{NetworkLost: policy}},
		}
	}
	m := dryRun(s, Input{Hosts: map[haven.HostID]HostView{"a": {Connected: true}}}, Config{})
	for second := range int64(600) {
		link := guestnet.Link{Carrier: guestnet.CarrierUp}
		if second < 60 && second%20 < 10 {
			link = guestnet.Link{Carrier: guestnet.CarrierDown, Detail: "eth1 has no carrier"}
		}
		m.now = time.Unix(second, 0)
		m.in.Networks = m.in.Networks.Next(guestnet.Round{Now: m.now, Networks: needs.GuestNetworks(), Answers: map[haven.HostID][]guestnet.Observation{"a": {{Link: link}}}})
		m.networkAlerts.step(s)
	}
	var got []string
	for _, n := range m.out.Notices {
		got = append(got, n.Kind+": "+n.Text)
	}
	if want := []string{
		"vm-network-lost: On a, bridge br0 is down (eth1 has no carrier). This cuts off web.",
		"host-network-back: The guests' networks work again on a.",
	}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDeadNetworkDoesNotHideFailuresOfAnother(t *testing.T) {
	s := &ledger.State{Hosts: map[haven.HostID]*ledger.Host{"a": {ID: "a"}}}
	needs := haven.VMNeeds{Networks: []string{"bridge:br0", "bridge:br1"}}
	m := dryRun(s, Input{Hosts: map[haven.HostID]HostView{"a": {Connected: true}}}, Config{})
	var got []int64
	ids := map[string]bool{}
	for second := range int64(600) {
		links := []guestnet.Observation{carrier(guestnet.CarrierDown), carrier(guestnet.CarrierUp)}
		if second%300 >= 100 && second%300 < 120 {
			links[1] = links[0]
		}
		m.now, m.out.Notices = time.Unix(second, 0), nil
		m.in.Networks = m.in.Networks.Next(guestnet.Round{Now: m.now, Networks: needs.GuestNetworks(), Answers: map[haven.HostID][]guestnet.Observation{"a": links}})
		m.networkAlerts.step(s)
		for _, n := range m.out.Notices {
			got, ids[n.DedupKey] = append(got, second), true
		}
	}
	if want := []int64{5, 105, 405}; !slices.Equal(got, want) || len(ids) != len(want) {
		t.Errorf("notified at %v s as %v, want %v", got, ids, want)
	}
}
