package join

import (
	"maps"
	"testing"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
)

func TestHostWithoutBMCKeepsTheActionThatItsLeaseNeeds(t *testing.T) {
	for lease, want := range map[bool]map[string]string{
		false: {"fencing.levels": "[]", "fencing.action": "none"},
		true:  {"fencing.levels": "[]"},
	} {
		cfg := &config.Config{Fencing: config.Fencing{Levels: [][]string{{"bmc"}}, Lease: lease}}
		if got, err := bmcValues(cfg, client.InviteAct{Host: "kvm-04", BMC: noBMC}); err != nil || !maps.Equal(got, want) {
			t.Errorf("lease %v: %v, %v", lease, got, err)
		}
	}
}
