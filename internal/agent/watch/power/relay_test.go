package power

import (
	"testing"

	"github.com/haven-ha/haven"
)

// TestWays: a way that is closed makes room for the other one, and a delegate
// that could is asked again.
func TestWays(t *testing.T) {
	steps := []struct {
		name     string
		delegate haven.HostID
		reached  bool
		want     Route
	}{
		{"the own way is open", "", true, Route{}},
		{"it closes", "", false, Route{relayed: true}},
		{"a delegate can", "kvm-2", true, Route{relayed: true, lastDelegate: "kvm-2"}},
		{"and again", "kvm-2", true, Route{relayed: true, lastDelegate: "kvm-2"}},
		{"it cannot any more", "kvm-2", false, Route{FailedRelays: 1}},
		{"nor is the own way open", "", false, Route{relayed: true, FailedRelays: 1}},
		{"another delegate cannot either", "kvm-3", false, Route{FailedRelays: 2}},
		{"the own way is open again", "", true, Route{FailedRelays: 2}},
	}
	r := newRelays()
	for _, s := range steps {
		r.recordAttempt("bmc", s.delegate, s.reached)
		if got := r.route("bmc"); got != s.want {
			t.Fatalf("%s: %+v, want %+v", s.name, got, s.want)
		}
	}
}
