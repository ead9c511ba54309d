package master

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/recovery"
)

func TestIncompleteLockTestIsRepeated(t *testing.T) {
	working := []recovery.LockTester{{Host: "a"}, {Host: "b"}}
	troubled := []recovery.LockTester{{Host: "a", StorageTrouble: true}, {Host: "b", StorageTrouble: true}}
	for name, tt := range map[string]struct {
		testers         []recovery.LockTester
		first           peer.ImageLocks
		asked, unlocked []string
	}{
		"a complete answer":   {working, peer.ImageLocks{Unlocked: []string{"one"}}, []string{"a"}, []string{"one"}},
		"a delegation":        {working, peer.ImageLocks{TimedOut: true}, []string{"a"}, nil},
		"a tester that fails": {working, peer.ImageLocks{Failed: true}, []string{"a", "b"}, []string{"two"}},
		"a missing mount":     {working, peer.ImageLocks{Failed: true, Unlocked: []string{"one"}}, []string{"a", "b"}, []string{"two", "one"}},
		"slow storage":        {troubled, peer.ImageLocks{TimedOut: true}, []string{"a", "b patiently"}, []string{"two"}},
		"only one tester":     {troubled[:1], peer.ImageLocks{TimedOut: true}, []string{"a", "a patiently"}, []string{"two"}},
	} {
		var asked []string
		found := askLockTesters(tt.testers, func(tester haven.HostID, patient bool) peer.ImageLocks {
			if patient {
				tester += " patiently"
			}
			asked = append(asked, string(tester))
			if len(asked) == 1 {
				return tt.first
			}
			return peer.ImageLocks{Unlocked: []string{"two"}}
		})
		if !slices.Equal(asked, tt.asked) || !slices.Equal(found.Unlocked, tt.unlocked) {
			t.Errorf("%s: asked %q, and found %q unlocked", name, asked, found.Unlocked)
		}
	}
}
