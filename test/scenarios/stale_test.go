//go:build lab

package scenarios

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// The status, doctor and the store's check all advise a new mount. The kernel tests follow that advice on real NFS.
func TestStaleHandlesAreNamedEverywhere(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.whole()
	h := s.slave()
	s.guests(h, "a")
	s.ok(s.lab.StorageAll(t.Context(), lab.StorageStale))
	ask(s, time.Minute, "/v1/status", "the stale mount", func(st client.Status) bool {
		return strings.Contains(st.Sentence, "stale file handles") && slices.ContainsFunc(st.Summaries, func(sum client.Summary) bool {
			return strings.HasPrefix(sum.Command, "umount -l ") && strings.Contains(sum.Affected, "failover is paused")
		})
	})
	for _, command := range []string{"status --verbose", "doctor", "store check nfs1"} {
		out, _ := s.haven(h, strings.Fields(command)...)
		out = strings.Join(strings.Fields(out), " ")
		if !strings.Contains(out, "umount -l ") {
			t.Errorf("haven %s advises no new mount", command)
		}
		for _, wrong := range []string{"allowed_hosts=", "store init", "repair the storage server"} {
			if strings.Contains(out, wrong) {
				t.Errorf("haven %s says %q", command, wrong)
			}
		}
	}
	s.ok(s.lab.StorageAll(t.Context(), lab.StorageOK))
	s.whole()
}
