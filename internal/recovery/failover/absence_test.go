package failover

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/recovery"
)

func TestSingleHostIsOneProblem(t *testing.T) {
	h := Host{ID: "a", InService: true, VMs: 1, Stranded: []VM{{Name: "db", Hold: haven.HoldNoHost}}}
	h.Hang.Obstacles = recovery.Obstacles{
		{Host: "a", Hold: haven.Hold{Reason: haven.HoldNoQuorum}},
		{Host: "a", Hold: haven.Hold{Reason: haven.HoldStorageOutage}, Fault: recovery.FaultLoneReader},
	}
	r := Assess(Facts{Hosts: []Host{h}, Stores: 1, Planned: true})
	if want := "Failover would not work: a: it is the only host."; r.Summary != want || len(r.Problems) != 1 {
		t.Errorf("got %q with %+v, want %q", r.Summary, r.Problems, want)
	}
}
