//go:build lab

package scenarios

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// TestShutdownAndFailback: a host shuts down and stays off. The status says so, and its guest
// starts elsewhere after the delay (P1, P2). When the host is back, the guest returns without a restart.
func TestShutdownAndFailback(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{more: "response: {shutdown: {restart_after: 20s}}\nmigration: {failback_after_failure: true, failback_delay: 10s}\n"})
	host := s.slave()
	g := s.guests(host, "web")[0]
	s.protected(host, g)
	before := s.nonce(g)
	s.ok(host.Shutdown())
	s.vm(time.Minute, g, "held", func(v client.VM) bool { return v.Hold.Reason == haven.HoldHostShutDown }, host)
	// The status withholds the command until the host's last signs of life are old.
	ask(s, time.Minute, "/v1/status", "advice to confirm the host", func(st client.Status) bool {
		return len(st.Summaries) > 0 && st.Summaries[0].Step == "confirm-off"
	}, host)
	for _, command := range [][]string{{"status"}, {"explain", "web"}} {
		if out, _ := s.haven(s.but(host)[0], command...); !strings.Contains(strings.Join(strings.Fields(out), " "), "haven fence confirm "+host.Name) {
			t.Errorf("haven %s does not name the command", command)
		}
	}
	s.elsewhere(time.Minute, g, before)
	s.ok(host.PowerOn(t.Context()))
	s.ok(host.WaitReady(t.Context()))
	s.vm(2*time.Minute, g, "back on "+host.Name, func(v client.VM) bool { return string(v.Owner) == host.Name && v.State == haven.VMRunning })
	s.alone(2, g)
	if out, _ := s.haven(host, "audit"); !strings.Contains(out, "Haven migrated web back") {
		t.Error("the audit log lacks the failback")
	}
	s.noPowerCommands()
}
