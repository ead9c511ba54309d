package master

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/api/peer"
)

func TestReportsOfARevokedBootAreRemembered(t *testing.T) {
	var boots RevokedBoots
	old, next := peer.Identity{Host: "a", Boot: "1"}, peer.Identity{Host: "a", Boot: "2"}
	want := func(id peer.Identity, first, last time.Time) {
		t.Helper()
		if gotFirst, gotLast := boots.Reports(id.Host, id.Boot); !gotFirst.Equal(first) || !gotLast.Equal(last) {
			t.Errorf("boot %s reported from %v to %v, want %v to %v", id.Boot, gotFirst, gotLast, first, last)
		}
	}
	boots.record(old, peer.LeaseAnswer{}, time.Unix(1, 0))
	want(old, time.Time{}, time.Time{})
	boots.record(old, peer.LeaseAnswer{Revoked: true}, time.Unix(2, 0))
	boots.record(old, peer.LeaseAnswer{Revoked: true}, time.Unix(3, 0))
	want(old, time.Unix(2, 0), time.Unix(3, 0))
	want(next, time.Time{}, time.Time{})
	boots.record(next, peer.LeaseAnswer{Revoked: true}, time.Unix(4, 0))
	want(next, time.Unix(4, 0), time.Unix(4, 0))
}
