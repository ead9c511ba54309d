package recovery

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/guestnet"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestNeighboursOnALocalNetworkAreReported(t *testing.T) {
	group := func(name string, rule haven.GroupRule) haven.Policy {
		return haven.Policy{Groups: []haven.Group{{Name: name, Rule: rule}}}
	}
	together, pinned := group("g", haven.KeepTogether), haven.Policy{AllowedHosts: []haven.HostID{"a"}}
	for name, tt := range map[string]struct {
		carrier guestnet.Carrier
		web, db haven.Policy
		dbHost  haven.HostID
		want    int
	}{
		"NAT network":              {carrier: guestnet.Local, dbHost: "a", want: 1},
		"bridge without an uplink": {carrier: guestnet.NoUplink, dbHost: "a", want: 1},
		"bridged network":          {carrier: guestnet.CarrierUp, dbHost: "a"},
		"no answer":                {dbHost: "a"},
		"one VM on each host":      {carrier: guestnet.Local, dbHost: "b"},
		"kept together":            {guestnet.Local, together, together, "a", 0},
		"in two groups":            {guestnet.Local, together, group("h", haven.KeepTogether), "a", 1},
		"kept apart":               {guestnet.Local, group("g", haven.KeepApart), group("g", haven.KeepApart), "a", 1},
		"both pinned":              {guestnet.Local, pinned, pinned, "a", 0},
		"one pinned":               {guestnet.Local, pinned, haven.Policy{}, "a", 1},
		"ignored":                  {guestnet.Local, haven.Policy{}, haven.Policy{NetworkLost: haven.NetworkLostIgnore}, "a", 0},
	} {
		network := []haven.GuestNetwork{{Kind: haven.NetworkLibvirt, Name: "default"}}
		vm := func(name string, host haven.HostID, p haven.Policy) *ledger.VM {
			facts := haven.VMFacts{Policy: p, Needs: haven.VMNeeds{Connected: network}}
			return &ledger.VM{ID: vmID(name), Name: name, Owner: host, Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning, Facts: facts}
		}
		s := &ledger.State{VMs: map[haven.VMID]*ledger.VM{vmID("web"): vm("web", "a", tt.web), vmID("db"): vm("db", tt.dbHost, tt.db)}}
		seen := []guestnet.Observation{carrier(tt.carrier)}
		state := guestnet.State{}.Next(guestnet.Round{Networks: network, Answers: map[haven.HostID][]guestnet.Observation{"a": seen, "b": seen}})
		if got := SeparableNeighbours(s, &Input{Networks: state}, &Config{}); len(got) != tt.want {
			t.Errorf("%s: got %+v, want %d", name, got, tt.want)
		}
	}
}
