package diagnose

import (
	"testing"

	"github.com/haven-ha/haven/internal/api/peer"
)

// A peer can only have its own probe files tested.
func TestTryLockRefusesOtherFiles(t *testing.T) {
	for _, file := range []string{"/srv/vm1.img", "/srv/" + lockProbePrefix + "h3@A", "/srv/../etc/" + lockProbePrefix + "h2@A", ""} {
		if _, err := New(Deps{}).ServeTryLock(t.Context(), "h2", peer.LockRequest{Mount: "/srv", File: file}); err == nil {
			t.Errorf("%q was accepted", file)
		}
	}
}
