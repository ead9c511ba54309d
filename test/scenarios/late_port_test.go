//go:build lab

package scenarios

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/test/lab"
)

// TestLateSwitchPort reboots the switch that carries management and storage. One port stays down until
// its host has been found failed, and that host is not powered off (P12).
func TestLateSwitchPort(t *testing.T) {
	t.Parallel()
	g := newGround(t, options{more: initSettings})
	s, late := g.site, g.slave()
	portUp := func(h *lab.Host) {
		s.ok(h.HealMgmt(t.Context()))
		s.ok(h.Storage(t.Context(), lab.StorageOK))
	}
	for _, h := range s.lab.Hosts() {
		s.ok(h.CutMgmt())
		s.ok(h.Storage(t.Context(), lab.StorageHang))
	}
	<-time.After(90 * time.Second) // the reboot
	for _, h := range s.hostsBut(late) {
		portUp(h)
	}
	s.verdict(time.Minute, late, haven.VerdictFailed, late)
	s.eventually(30*time.Second, "the wait for the late host", func() bool {
		return s.incident(late, late).Hold.Reason == haven.HoldAfterOutage
	})
	portUp(late)
	s.settled(time.Minute)
	s.noPowerCommands()
	s.once(1, g.guests...)
}
