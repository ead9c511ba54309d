package join

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// The handshake refuses these hosts too, but a connection may be older than the removal or expiry.
func TestOnlyMembersWithValidCertificatesAreRenewed(t *testing.T) {
	ca, err := pki.NewCA("prod", time.Hour)
	must.NoError(t, err)
	issue := func(host haven.HostID, lifetime time.Duration) pki.Pair {
		pair, err := ca.IssueHost(host, []netip.Addr{netip.MustParseAddr("10.0.0.2")}, lifetime)
		must.NoError(t, err)
		return pair
	}
	creds, err := pki.NewCredentials("prod", ca.Pair().Cert, issue("master", time.Hour))
	must.NoError(t, err)
	sv := New(Deps{Credentials: creds, Ledger: ledger.NewStore(), Consensus: consensus.New(consensus.Deps{})})
	sv.d.Consensus.SetLeading(&consensus.Leadership{})
	for i, c := range []ledger.Command{
		ledger.RaiseLevel{Level: ledger.MinLevel},
		ledger.ChangeSettings{Kind: ledger.RevisionInit, By: "op", Values: []ledger.NewValue{{Key: "hosts.member.address", Value: "10.0.0.2"}}},
	} {
		entry, err := ledger.Encode(c)
		must.NoError(t, err)
		sv.d.Ledger.Apply(uint64(i+1), 1, entry)
	}
	for want, tc := range map[string]struct {
		from    haven.HostID
		present pki.Pair
	}{
		"is not a host of the cluster": {"removed", issue("removed", time.Hour)},
		"expired":                      {"member", issue("member", -time.Minute)},
		"haven://prod/host/member":     {"member", issue("master", time.Hour)},
		"has no signer":                {"member", issue("member", time.Hour)}, // It passed all checks.
	} {
		request, err := pki.NewRequest("prod", tc.from, netip.Addr{}, tc.present.Key)
		must.NoError(t, err)
		if _, err = sv.ServeRenew(t.Context(), tc.from, peer.RenewRequest{Request: request, Present: tc.present.Cert}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
