package failover

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/cephhost"
)

func TestOnlyLastingProblemsWithCephNotify(t *testing.T) {
	for _, c := range []struct {
		state             cephhost.State
		want              client.ReadinessState
		rolling, notifies bool
		upgrading         bool
	}{
		{state: cephhost.NoDaemons, want: client.ReadinessReady},
		{state: cephhost.MayStop, want: client.ReadinessReady},
		{state: cephhost.Needed, want: client.ReadinessNotReady, notifies: true},
		{state: cephhost.Needed, want: client.ReadinessNotReady, rolling: true},
		{state: cephhost.Recovering, want: client.ReadinessUnknown},
		{state: cephhost.NoAccess, want: client.ReadinessNotReady, notifies: true},
		{state: cephhost.NoAccess, want: client.ReadinessReady, upgrading: true},
		{state: cephhost.Unknown, want: client.ReadinessUnknown, upgrading: true},
		{state: cephhost.Unknown, want: client.ReadinessUnknown},
	} {
		r := client.Readiness{Problems: merge(cephFindings(Facts{Upgrading: c.upgrading, Hosts: []Host{{ID: "a", Ceph: cephhost.Answer{State: c.state}}}}))}
		r.State, r.Summary = summarize(r.Problems, false)
		var alarm Alarm
		begun, away := time.Unix(1e9, 0), []haven.HostID{"b"}
		alarm.StepDuring(begun, r, away, c.rolling)
		if _, due := alarm.StepDuring(begun.Add(time.Hour), r, away, c.rolling); r.State != c.want || due != c.notifies {
			t.Errorf("%+v: got %+v, and a notification: %t", c, r, due)
		}
	}
}
