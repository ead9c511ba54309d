package guestnet

import (
	"testing"

	"github.com/haven-ha/haven"
)

func TestNATNetworkDoesNotReplaceABridgedOne(t *testing.T) {
	n := haven.GuestNetwork{Kind: haven.NetworkLibvirt, Name: "default"}
	nat := []Observation{{Carrier: Local}}
	r := Round{
		Networks: []haven.GuestNetwork{n}, Answers: map[haven.HostID][]Observation{"a": nat, "unused": nat, "used": nat},
		Users: map[haven.GuestNetwork]map[haven.HostID]bool{n: {"a": true, "used": true}},
	}
	if s := (State{}).Next(r); s.HasFaults || len(s.Networks[n].LocalOn) != 3 {
		t.Errorf("with NAT on every host: %+v", s)
	}
	r.Answers["a"] = []Observation{{Carrier: CarrierUp, Physical: true}}
	s := State{}.Next(r)
	if s.Of(n, "unused").Works != haven.No || s.Of(n, "used").Works != haven.Unknown {
		t.Errorf("with a bridge on one host: %+v", s)
	}
	delete(r.Users[n], "a")
	if s = s.Next(r); s.HasFaults || !s.Networks[n].LocalOn["unused"] {
		t.Errorf("with a bridge that no VM uses: %+v", s)
	}
}
