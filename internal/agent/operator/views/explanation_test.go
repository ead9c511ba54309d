package views

import (
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

func TestExplanationDoesNotDependOnTheDetectorsText(t *testing.T) {
	for _, tt := range []struct {
		host   client.Host
		silent time.Duration
		want   string
	}{
		{client.Host{Verdict: haven.VerdictDead, Proof: &haven.Proof{Kind: haven.ProofPowerOff}}, 0, "confirmed off; has not rejoined"},
		{client.Host{Verdict: haven.VerdictDead, Proof: &haven.Proof{Kind: haven.ProofDevice}}, 0, "any"},
		{client.Host{Verdict: haven.VerdictHealthy, Proof: &haven.Proof{Kind: haven.ProofOperator}}, 0, "any"},
		{client.Host{Verdict: haven.VerdictSuspect, Power: client.PathView{State: "unknown"}}, 0, "any"},
		{client.Host{Verdict: haven.VerdictFailed, Power: client.PathView{State: "on"}}, 9 * time.Second, "any"},
		{
			client.Host{Verdict: haven.VerdictFailed, Power: client.PathView{State: "unknown"}},
			9 * time.Second,
			"no heartbeat for 9 s. Cannot confirm that it is off: BMC unreachable or not configured",
		},
	} {
		tt.host.Explanation = "any"
		if got := explanation(&tt.host, tt.silent); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.host.Verdict, got, tt.want)
		}
	}
}
