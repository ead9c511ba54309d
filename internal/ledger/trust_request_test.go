package ledger

import (
	"testing"

	"github.com/haven-ha/haven"
)

func TestNewFindingCancelsRequestedTrust(t *testing.T) {
	doubt := func(guid, why string) DoubtDevices {
		return DoubtDevices{Host: "a", Doubts: []DeviceDoubt{{Device: "bmc", GUID: guid, Why: why}}}
	}
	for name, tt := range map[string]struct {
		then  Command
		stays bool
	}{
		"the same doubt in other words": {doubt("g", "other words"), true},
		"another GUID":                  {doubt("h", "why"), false},
		"a false off":                   {LearnPower{Host: "a", Distrust: "it reported off"}, false},
	} {
		s := &State{Level: trustRequestLevel, Hosts: map[haven.HostID]*Host{"a": {}}}
		for _, c := range []Command{doubt("g", "why"), RequestTrust{Host: "a", Request: TrustRequest{By: "op"}, At: stamp}, tt.then} {
			if err := c.apply(s, pos); err != nil {
				t.Fatal(err)
			}
		}
		if p := s.Hosts["a"].Power; p.WhyBlocked() == "" || (p.Requested.By != "") != tt.stays {
			t.Errorf("after %s: %+v", name, p)
		}
	}
}
