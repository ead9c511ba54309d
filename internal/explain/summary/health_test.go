package summary

import (
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func TestHealthGradesAStatus(t *testing.T) {
	const headline = "The headline."
	summarised := func(severity client.Severity) func(*client.Status) {
		return func(st *client.Status) { st.Summaries = []client.Summary{{Severity: severity, Title: "A title"}} }
	}
	for name, tt := range map[string]struct {
		change func(*client.Status)
		want   Health
		before string // what precedes the headline
	}{
		"all is well":           {change: func(*client.Status) {}, want: HealthOK},
		"a resolved incident":   {change: summarised(client.SeverityOK), want: HealthOK},
		"planned work":          {change: summarised(client.SeverityWorking), want: HealthOK},
		"a warning":             {change: summarised(client.SeverityWarning), want: HealthAtRisk, before: "A title. "},
		"a host is down":        {change: func(st *client.Status) { st.HostsUp-- }, want: HealthAtRisk},
		"recovery is disarmed":  {change: func(st *client.Status) { st.Armed = false }, want: HealthAtRisk},
		"failover is not ready": {change: func(st *client.Status) { st.Readiness.State = client.ReadinessNotReady }, want: HealthAtRisk},
		"no spare capacity": {
			change: func(st *client.Status) { st.Capacity = &client.CapacityBrief{Survives: haven.No, Sentence: "No room."} },
			want:   HealthAtRisk, before: "No room. ",
		},
		"a VM is down":                  {change: func(st *client.Status) { st.VMsUp-- }, want: HealthOutage},
		"a guest does not work":         {change: func(st *client.Status) { st.VMsNotWorking = 1 }, want: HealthOutage},
		"the storage is down":           {change: func(st *client.Status) { st.Holds = []haven.Hold{{Reason: haven.HoldStorageOutage}} }, want: HealthOutage},
		"one VM is down, one unknown":   {change: func(st *client.Status) { st.VMsUp, st.VMsUnknown = 1, 1 }, want: HealthOutage},
		"a VM is unknown":               {change: func(st *client.Status) { st.VMsUp, st.VMsUnknown = 2, 1 }, want: HealthUnknown},
		"there is no master":            {change: func(st *client.Status) { st.Stale, st.VMsUp = true, 0 }, want: HealthUnknown},
		"readiness is unknown":          {change: func(st *client.Status) { st.Readiness.State = client.ReadinessUnknown }, want: HealthUnknown},
		"that, while a host is missing": {change: func(st *client.Status) { st.Readiness.State, st.HostsUp = client.ReadinessUnknown, 2 }, want: HealthAtRisk},
	} {
		st := client.Status{Armed: true, Hosts: 3, HostsUp: 3, VMs: 3, VMsUp: 3, Sentence: headline, Readiness: &client.Readiness{State: client.ReadinessReady}}
		tt.change(&st)
		st.Healthy = Healthy(st)
		if got, why := HealthOf(st); got != tt.want || why != tt.before+headline {
			t.Errorf("%s: grade %d, want %d; %q", name, got, tt.want, why)
		}
	}
}
