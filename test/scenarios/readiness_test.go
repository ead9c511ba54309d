//go:build lab

package scenarios

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
)

// TestStatusCheck: with real daemons and libvirt the check passes, fails while every BMC
// refuses its password, and passes again when that is corrected.
func TestStatusCheck(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	asked := s.slave()
	s.guests(asked, "vm1")
	check := func(code int, text string) {
		t.Helper()
		ask(s, 90*time.Second, "/v1/status", text, func(st client.Status) bool { return strings.Contains(st.Sentence, text) })
		if out, got := s.haven(asked, "status", "--check"); got != code {
			t.Errorf("exit code %d, want %d: %s", got, code, out)
		}
	}
	reload := func() {
		for _, h := range s.lab.Hosts() {
			s.ok(h.Signal(t.Context(), "havend", syscall.SIGHUP))
		}
	}
	check(0, "All 3 hosts are healthy")
	for _, h := range s.lab.Hosts() {
		s.setPassword(h, "not-it")
	}
	reload()
	check(5, "h1, h2, h3: fence device bmc refuses the user name or password")
	for _, h := range s.lab.Hosts() {
		s.setPassword(h, h.BMCPassword)
	}
	reload()
	check(0, "All 3 hosts are healthy")
}
