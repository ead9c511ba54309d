package ledger

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

// P1, P6, P7: a VM is treated only where the ledger has it, one treatment at a time, in
// the term that decided, and by nobody while an operator holds recovery back.
func TestRemediations(t *testing.T) {
	begin := func(n int, do RemediationAction) BeginRemediation {
		return BeginRemediation{VM: vm1, Boot: "a1", Remediation: Remediation{N: n, Epoch: 1, Host: "a", Action: do, HoldReason: haven.HoldIOError, Term: haven.Term{Generation: 1, Term: 7}, BegunAt: stamp}}
	}
	elsewhere, otherTerm := begin(1, RemediationResume), begin(1, RemediationResume)
	elsewhere.Remediation.Host, elsewhere.Boot = "b", "b1"
	otherTerm.Remediation.Term.Term = 6
	end := EndRemediation{VM: vm1, N: 1, Detail: "it runs", At: stamp}
	free := FreeVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", By: FreedByRemediation, Detail: "gone", At: stamp}
	for _, tt := range []struct {
		name   string
		before []Command
		do     Command
		reject string
	}{
		{"begins", three(), begin(1, RemediationResume), ""},
		{"is in the log twice", with(three(), begin(1, RemediationResume)), begin(1, RemediationResume), ""},
		{"another one while it is under way", with(three(), begin(1, RemediationResume)), begin(2, RemediationReset), "does not follow"},
		{"the next one", with(three(), begin(1, RemediationResume), end), begin(2, RemediationReset), ""},
		{"on another host", three(), elsewhere, "is owned at a"},
		{"of another term", three(), otherTerm, "log entry of term"},
		{"while disarmed", with(three(), SetArmed{By: "op"}), begin(1, RemediationResume), "disarmed"},
		{"in maintenance", with(three(), SetMaintenance{Host: "a", On: true, By: "op"}), begin(1, RemediationStop), "maintenance"},
		{"of a VM that is on the move", with(three(), ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredRunning, Migrating: true}), begin(1, RemediationResume), "on the move"},
		{"of a VM that its user stopped", with(three(), ObserveVM{VM: vm1, Epoch: 1, Host: "a", Boot: "a1", Desired: DesiredStopped}), begin(1, RemediationResume), "stopped by its user"},
		{"of no known kind", three(), begin(1, "shake"), "is not a remediation"},
		{"is over twice", with(three(), begin(1, RemediationResume), end), end, ""},
		{"ends and never began", three(), end, "not the latest"},
		{"frees a VM that was to be stopped", with(three(), begin(1, RemediationStop)), free, ""},
		{"frees a VM that was to be resumed", with(three(), begin(1, RemediationResume)), free, "was not to be stopped"},
		{"frees a VM that nobody treats", three(), free, "was not to be stopped"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := New("")
			for i, c := range tt.before {
				if err := s.Apply(c, Position{Index: uint64(i + 1), Term: 7}); err != nil {
					t.Fatalf("%s: %v", Kind(c), err)
				}
			}
			err := s.Apply(tt.do, Position{Index: 99, Term: 7})
			if (err == nil) != (tt.reject == "") || err != nil && !strings.Contains(err.Error(), tt.reject) {
				t.Errorf("%v, want %q", err, tt.reject)
			}
		})
	}
	s := New("")
	for i := range 100 {
		for _, c := range with(map[bool][]Command{true: three()}[i == 0], begin(i+1, RemediationResume), EndRemediation{VM: vm1, N: i + 1, At: stamp}) {
			if err := s.Apply(c, Position{Index: 1, Term: 7}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if got := s.VMs[vm1].Remediations; len(got) != MaxRemediations || got[len(got)-1].N != 100 {
		t.Errorf("%d remedies are kept, the last is %d", len(got), got[len(got)-1].N)
	}
}
