package cli

import (
	"testing"

	"github.com/haven-ha/haven/internal/client"
)

func TestHostLeaseText(t *testing.T) {
	for lease, want := range map[client.HostLease]string{
		{Held: true, Term: 10_000}:              "held: the host stops its NFS traffic 10s after it has lost the master and every store",
		{Held: true, Awaited: true, Left: 7000}: "expiring: the master revokes it in 7s at the earliest",
		{Held: true, Revoked: true}:             "revoked: the host may not use NFS again, and resets itself when it returns",
		{WhyNot: "it is a VM"}:                  "none, because it is a VM",
		{}:                                      "none at the moment",
	} {
		if got := hostLeaseText(lease); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOwnLeaseText(t *testing.T) {
	for lease, want := range map[client.LeaseView]string{
		{InForce: true}:                              "in force on h2",
		{InForce: true, ClosedFor: 20_000}:           "EXPIRED on h2 20 s ago: its VMs on NFS are stalled until a master answers",
		{InForce: true, ClosedFor: 1, Revoked: true}: "REVOKED on h2, which resets itself",
	} {
		if got := ownLeaseText("h2", lease); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
