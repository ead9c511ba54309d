package summary

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func TestQuorumRecoveryIsOfferedOnlyIfNoLostVoterIsUp(t *testing.T) {
	alive, survivors := client.PathView{State: "alive"}, []haven.HostID{"a", "b"}
	for name, tt := range map[string]struct {
		own  OwnHost
		d    client.Host
		want string
	}{
		"no sign of life":         {own: OwnHost{ReachableVoters: survivors}, want: "run on a: systemctl stop havend && havend --recover-quorum"},
		"no voter is left":        {want: "All voters are lost"},
		"an agent's heartbeats":   {own: OwnHost{ReachableVoters: survivors}, d: client.Host{Storage: alive}},
		"a helper's heartbeats":   {own: OwnHost{ReachableVoters: survivors}, d: client.Host{Helper: alive}},
		"the store votes for one": {own: OwnHost{ReachableVoters: survivors, StoreVotesForOther: true}},
	} {
		f := Facts{LocalHost: tt.own, Host: func(id haven.HostID) client.Host { return map[haven.HostID]client.Host{"d": tt.d}[id] }}
		if got := f.lastResort([]haven.HostID{"c", "d", "e"}); !strings.Contains(got, tt.want) || (got == "") != (tt.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
