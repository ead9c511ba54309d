package power

import (
	"testing"

	"github.com/haven-ha/haven"
)

// When the direct route or a delegate fails, the other route is tried. A delegate that succeeded is used again.
func TestRouteAlternatesBetweenDirectAndDelegate(t *testing.T) {
	steps := []struct {
		name     string
		delegate haven.HostID
		reached  bool
		want     Route
	}{
		{"the direct route works", "", true, Route{}},
		{"it fails", "", false, Route{relayed: true}},
		{"a delegate succeeds", "kvm-2", true, Route{relayed: true, lastDelegate: "kvm-2"}},
		{"and again", "kvm-2", true, Route{relayed: true, lastDelegate: "kvm-2"}},
		{"the delegate fails", "kvm-2", false, Route{FailedRelays: 1}},
		{"the direct route still fails", "", false, Route{relayed: true, FailedRelays: 1}},
		{"another delegate fails too", "kvm-3", false, Route{FailedRelays: 2}},
		{"the direct route works again", "", true, Route{FailedRelays: 2}},
	}
	r := newRelays()
	for _, s := range steps {
		r.recordAttempt("bmc", s.delegate, s.reached)
		if got := r.route("bmc"); got != s.want {
			t.Fatalf("%s: %+v, want %+v", s.name, got, s.want)
		}
	}
}
