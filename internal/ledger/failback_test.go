package ledger

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

// Below its level the field is refused, in the very text of an agent that does not know it.
func TestFailbackPolicyWaitsForItsLevel(t *testing.T) {
	const older = "is not one of priority, allowed_hosts, preferred_hosts, groups, start_after, restarts_in_place, storage_lost, isolation, io_error, heartbeat"
	s := New("c")
	set := SetOverride{VM: vm1, Set: haven.Policy{Failback: haven.FailbackOn}, By: "op"}
	for _, name := range []string{"failback", "colour"} {
		if err := s.Apply(SetOverride{VM: vm1, Clear: []string{name}, By: "op"}, Position{}); err == nil || !strings.HasSuffix(err.Error(), older) {
			t.Errorf("clearing %s: %v", name, err)
		}
	}
	s.Level = failbackLevel
	for _, c := range []SetOverride{set, {VM: vm1, Clear: []string{"failback"}, By: "op"}} {
		if err := s.Apply(c, Position{}); err != nil || s.policyOverrides(vm1).Failback != c.Set.Failback {
			t.Errorf("after %+v: %v, policy %+v", c, err, s.policyOverrides(vm1))
		}
	}
}

func TestSecondFailureKeepsTheFirstHost(t *testing.T) {
	vm := &VM{Owner: "x", LastHost: "a"} // A start on x failed.
	vm.displace(stamp)
	vm.Owner, vm.LastHost = "b", "b"
	later := stamp.AddDate(0, 0, 1)
	vm.displace(later)
	if want := (Departure{Host: "a", At: later}); *vm.DisplacedFrom != want {
		t.Errorf("displaced is %+v, want %+v", vm.DisplacedFrom, want)
	}
}

func TestAuditedMigrationReadsAlikeAtEachLevel(t *testing.T) {
	for _, level := range []int{policyMigrationLevel - 1, policyMigrationLevel} {
		s := New("c")
		s.Level = level
		s.auditFailback(&VM{Name: "web", Migration: &Migration{From: "a", To: "b", Request: MigrationRequest{Cause: MoveNetwork}}}, OutcomeDone, "")
		a := s.AuditLog[0]
		if a.By != "network_lost policy of web" || (a.Migration != PolicyMigration{}) != (level == policyMigrationLevel) {
			t.Errorf("level %d stores %+v", level, a)
		}
		if level == policyMigrationLevel {
			a.By, a.What = "reworded", "reworded"
		}
		if got := s.AuditSentence(a); got != "Haven migrated web from a to b" {
			t.Errorf("level %d: %s", level, got)
		}
	}
}
