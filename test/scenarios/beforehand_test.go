//go:build lab

package scenarios

import (
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/test/lab"
)

// TestWarningsBeforeAFailover: while all is well, Haven warns of a bridge with spanning tree, and of a start
// condition that cannot be tested, because the hosts have no address on the bridge and the guest has no agent.
func TestWarningsBeforeAFailover(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{})
	s.ok(s.lab.ConnectGuests(t.Context()))
	h := s.slave()
	db := s.guest(h, lab.GuestConfig{Name: "db", Linux: &lab.Linux{Address: "10.80.0.11", AgentAfter: lab.Never, Port: 5432}})
	web := s.guest(h, lab.GuestConfig{Name: "web", Slow: true})
	s.protected(h, db, web)
	s.says(h, "web", "vm", "set", "web", "start_after=db/tcp:5432/300")
	shows := func(text string, args ...string) bool {
		out, _ := s.haven(h, args...)
		return strings.Contains(strings.Join(strings.Fields(out), " "), text)
	}

	const blocks = "spanning tree blocks each new port of the bridge " + lab.GuestBridge + " for 30 s"
	_, err := h.Exec(t.Context(), "ip", "link", "set", lab.GuestBridge, "type", "bridge", "forward_delay", "1500", "stp_state", "1")
	s.ok(err)
	s.prints(h, blocks, "doctor")
	_, err = h.Exec(t.Context(), "ip", "link", "set", lab.GuestBridge, "type", "bridge", "stp_state", "0")
	s.ok(err)
	if shows(blocks, "doctor") {
		t.Error("the advised command does not end the warning")
	}

	const waits = "would wait 5 min for db (tcp:5432)"
	s.eventually(3*time.Minute, "a warning about the start condition", func() bool { return shows("web "+waits, "status") })
	s.prints(h, "it "+waits, "plan", "--fail", h.Name)
	s.says(h, "web", "vm", "set", "web", "start_after=db/delay:60")
	s.eventually(time.Minute, "the warning to end", func() bool { return !shows(waits, "status") })
}
