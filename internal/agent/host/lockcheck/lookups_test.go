package lockcheck

import (
	"net/netip"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/nfs4fake"
)

// voter asks about the client "second", and keeps what a ledger would record.
type voter struct {
	*nfsHost
	lookups lookups
	client  recordedClient
	leases  bool
}

func asVoter(t *testing.T, server *nfs4fake.Server, test func(*voter)) {
	t.Helper()
	onHost(t, server, func(_ *testing.T, h *nfsHost) {
		client := otherClient{clientKey: clientKey{netip.MustParseAddrPort(serverAddress), 2}, host: "h2", boot: "b1", owner: second}
		test(&voter{nfsHost: h, client: recordedClient{otherClient: client, inService: true}})
	})
}

// pollAndExpect polls as Run does, and checks the recorded answer.
func (v *voter) pollAndExpect(d time.Duration, found, missed bool) {
	v.t.Helper()
	for range d / pollInterval {
		time.Sleep(pollInterval)
		clients := []recordedClient{v.client}
		v.lookups = v.lookups.only(clients)
		v.lookups.ask(v.t.Context(), v.nfs.Caller, clients, v.leases)
		for _, result := range v.lookups.unrecorded(clients) {
			v.client.found = result.Found
			v.client.missed = !result.Found
		}
	}
	if v.client.found != found || v.client.missed != missed {
		v.t.Fatalf("%+v; want found %t and missed %t", v.client, found, missed)
	}
}

func TestAnotherHostsNameIsSentOnceUnlessALeaseDependsOnIt(t *testing.T) {
	for leases, want := range map[bool]int{false: 1, true: 3} {
		asVoter(t, nfs4fake.New(), func(v *voter) {
			v.leases = leases
			v.server.Mount(second, 1)
			if v.pollAndExpect(3*time.Hour, true, false); v.named != want {
				t.Errorf("with leases %t, the name was sent %d times", leases, v.named)
			}
		})
	}
}

func TestClientAtAnotherServerIsMissedAndAskedForLessAndLessOften(t *testing.T) {
	asVoter(t, nfs4fake.New(), func(v *voter) {
		v.pollAndExpect(pollInterval, false, true)
		if v.pollAndExpect(3*time.Hour, false, true); v.named != 9 {
			t.Errorf("the name was sent %d times", v.named)
		}
		v.server.Mount(second, 1)
		v.pollAndExpect(trialInterval, true, false)
	})
}

func TestOnlyTwoMissesOfAHostInServiceUndoAFind(t *testing.T) {
	for _, inService := range []bool{false, true} {
		asVoter(t, nfs4fake.New(), func(v *voter) {
			v.leases = true
			v.server.Mount(second, 1)
			v.pollAndExpect(pollInterval, true, false)
			v.server.Restart()
			v.lookups = nil // The server's test has failed meanwhile.
			v.client.inService = inService
			v.pollAndExpect(retryInterval, true, false)
			v.pollAndExpect(retryInterval, !inService, inService)
		})
	}
}

func TestServerThatFailsTheSafetyTestGetsNoOtherHostsName(t *testing.T) {
	asVoter(t, nfs4fake.NewFreeBSD(), func(v *voter) {
		v.server.Mount(second, 1)
		clients := []recordedClient{v.client}
		unsafe := v.lookups.only(clients).ask(v.t.Context(), v.nfs.Caller, clients, false)
		if unsafe.Server != serverAddress || v.named > 0 {
			t.Errorf("got %+v, and the name was sent %d times", unsafe, v.named)
		}
	})
}
