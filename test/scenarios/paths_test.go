//go:build lab

package scenarios

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// TestManagementNetworkFails: with the storage network as a spare path, the cluster stays whole, and a host
// that then loses power is recovered.
func TestManagementNetworkFails(t *testing.T) {
	t.Parallel()
	s := newSite(t, options{own: func(h lab.HostInfo) string { return "other_addresses: [" + h.StorageAddress + "]" }})
	s.whole()
	s.trusted()
	master, victim := s.master(), s.slave()
	guests := s.guests(victim, "web")
	s.protected(victim, guests...)
	before, nonces := s.whole(), s.noncesOf(guests...)

	s.ok(s.lab.SwitchOff())
	// The operator's seat is on the management network too.
	local, idle := s.local(master)
	defer idle()
	var st client.Status
	s.eventually(time.Minute, "a warning about every host", func() bool {
		return local.Get(t.Context(), haven.HostID(master.Name), "/v1/status", &st) == nil && st.HostsUp == 3 &&
			slices.ContainsFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool { return p.Cause == client.CausePathLost && len(p.Hosts) == 3 })
	})
	t.Logf("the term was %v, and is %v", before.Term, st.Term)
	s.havenOK(victim, "status", "--check")
	var incidents []client.Incident
	s.ok(local.Get(t.Context(), haven.HostID(master.Name), "/v1/incidents", &incidents))
	if len(incidents) > 0 {
		t.Errorf("incidents: %+v", incidents)
	}
	if out, _ := s.haven(master, "doctor"); !strings.Contains(strings.Join(strings.Fields(out), " "), victim.Name+" at "+victim.Address) {
		t.Error("doctor does not name the lost path")
	}
	s.noPowerCommands()

	s.ok(victim.CutPower(t.Context()))
	s.elsewhere(time.Minute, guests[0], nonces[guests[0]])
	s.ok(s.lab.SwitchOn(t.Context()))
	s.settledIncident(victim, time.Minute, victim)
	s.once(2, guests...)
}
