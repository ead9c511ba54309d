//go:build lab

package scenarios

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// TestSlowStorage cuts the power of the master of two hosts, while every storage request is delayed.
func TestSlowStorage(t *testing.T) {
	for _, each := range []time.Duration{25 * time.Millisecond, 100 * time.Millisecond} {
		t.Run(each.String(), func(t *testing.T) {
			s := newSite(t, options{hosts: 2, more: initSettings})
			master, _ := s.paired()
			s.installHooks()
			s.reloadHooks()
			guests := s.guests(master, "a")
			s.ok(s.lab.StorageAll(t.Context(), lab.StorageSlow(each)))
			s.untouched(20*time.Second, 1, guests)
			if now := s.master(); now != master {
				t.Fatalf("the master changed from %s to %s", master.Name, now.Name)
			}
			ask(s, 20*time.Second, "/v1/status", "readiness", func(st client.Status) bool {
				return st.Readiness != nil && st.Readiness.State == client.ReadinessReady
			})

			before, cut := s.nonce(guests[0]), time.Now()
			s.ok(master.CutPower(t.Context()))
			written := s.elsewhere(90*time.Second, guests[0], before).At
			t.Logf("the guest wrote again after %s", written.Sub(cut).Round(100*time.Millisecond))
			s.once(2, guests...)
		})
	}
}
