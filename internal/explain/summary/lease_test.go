package summary

import (
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain/holds"
)

func wantSummary(t *testing.T, s client.Summary, severity client.Severity, parts ...string) {
	t.Helper()
	checkForm(t, s)
	if s.Severity != severity {
		t.Errorf("severity %s, want %s: %s", s.Severity, severity, text(s))
	}
	for _, part := range parts {
		if !strings.Contains(text(s), part) {
			t.Errorf("%q lacks %q", text(s), part)
		}
	}
}

// failedWithLease returns a host without a BMC, and its incident without a proof.
func failedWithLease(lease client.HostLease) (client.Host, client.Incident) {
	h := client.Host{Host: "h2", Boot: "b", Registered: true, Verdict: haven.VerdictFailed, Explanation: "no heartbeat", Lease: &lease}
	return h, client.Incident{
		ID: "i", Host: "h2", Boot: "b", Step: haven.StepFencing, Verdict: h.Verdict, SuspectedAt: at(0), OpenedAt: at(3),
		VMs: []client.IncidentVM{{VM: "1", Name: "web", Owner: "h2", AwaitsProof: true}},
	}
}

// provedByLease returns a host and its closed incident, in which its VM has restarted.
func provedByLease(backFor client.Millis) (client.Host, client.Incident) {
	h, in := failedWithLease(client.HostLease{Held: true, Revoked: true, BackFor: backFor})
	h.Verdict, h.Proof = haven.VerdictDead, &haven.Proof{Kind: haven.ProofLease, At: at(16)}
	in.Proof, in.Step, in.ClosedAt = h.Proof, haven.StepClosed, at(20)
	in.VMs = []client.IncidentVM{{VM: "1", Name: "web", Owner: "h1", Target: "h1", Status: haven.OrderStarted, ReportedAt: at(19)}}
	return h, in
}

func hasLeaseLane(c *client.Chart) bool {
	return slices.ContainsFunc(c.Lanes, func(l client.Lane) bool { return l.Kind == "lease" })
}

func TestWaitForLeaseNeedsNoAction(t *testing.T) {
	h, in := failedWithLease(client.HostLease{Held: true, Awaited: true, Left: 7000})
	h.Watchdog = &client.HostWatchdog{State: "waiting", Left: 500_000}
	wantSummary(t, factsOf(h).OfIncident(in), client.SeverityWorking,
		"; Haven waits for its storage lease to expire.", "Nothing yet: the storage lease of h2 gives the proof in about 7 s, and its VMs then restart.")
	if got := Explanation(h); got != "no heartbeat; Haven waits for its storage lease to expire" {
		t.Errorf("the explanation is %q", got)
	}
	chart := factsOf(h).Chart(in)
	if checkChart(t, chart); !hasLeaseLane(chart) {
		t.Error("the chart has no lane for the lease")
	}
	h.Lease.Revoked = true
	wantSummary(t, factsOf(h).OfIncident(in), client.SeverityWorking,
		"its storage lease has expired, and Haven is ending its NFS sessions.", "Nothing yet: the VMs of h2 restart once its NFS sessions have ended.")
}

func TestLeaseIsNotMentionedUnlessItGivesTheProof(t *testing.T) {
	for name, change := range map[string]func(*client.Host, *client.Incident){
		"BMC answers":  func(h *client.Host, _ *client.Incident) { h.PowerTrusted, h.Power.State = true, "on" },
		"safety limit": func(_ *client.Host, in *client.Incident) { in.Hold.Reason = haven.HoldCap },
		"falls short":  func(h *client.Host, _ *client.Incident) { h.Lease.Awaited = false },
	} {
		h, in := failedWithLease(client.HostLease{Held: true, Awaited: true})
		change(&h, &in)
		if all := text(factsOf(h).OfIncident(in)); strings.Contains(all, "lease") {
			t.Errorf("%s: %s", name, all)
		}
	}
}

func TestHostProvedByLeaseIsCutOffAndNotOff(t *testing.T) {
	const next = "Check the power and network of h2. It is cut off from its storage, and resets itself if it returns without a reboot."
	h, in := provedByLease(0)
	h.Power.State = "on"
	wantSummary(t, factsOf(h).OfIncident(in), client.SeverityWarning, "h2 failed and was cut off", "its storage lease expired, and Haven ended its NFS sessions.", next)
	wantSummary(t, factsOf(h).OfHost(h, nil), client.SeverityWarning, "h2 is cut off from its storage", next)
	if got := Explanation(h); got != "cut off by its storage lease; resets itself if it returns" || OnAgain(h) {
		t.Errorf("the explanation is %q, and OnAgain %v", got, OnAgain(h))
	}
	if !hasLeaseLane(factsOf(h).Chart(in)) {
		t.Error("the chart has no lane for the lease")
	}
	h.Helper.State = "alive"
	wantSummary(t, factsOf(h).OfIncident(in), client.SeverityWarning, "h2 has not rejoined yet.")
	h.Helper.State, h.Power.State = "stale", "off"
	wantSummary(t, factsOf(h).OfIncident(in), client.SeverityWarning, "haven fence on h2")
}

func TestReturnWithRevokedLeaseNeedsAPersonOnlyIfItLasts(t *testing.T) {
	for _, hold := range []string{"", haven.HoldLeaseRevoked, haven.HoldContradiction} {
		for backFor, want := range map[client.Millis]struct {
			severity    client.Severity
			title, next string
		}{
			89_000: {client.SeverityWorking, "h2 is back, and resets itself", "Nothing yet: h2 gives its unprotected VMs a minute to shut down"},
			90_000: {client.SeverityCritical, "h2 has not reset itself", "Reset h2 by hand, or power-cycle it, because an orderly reboot would hang."},
		} {
			h, in := provedByLease(backFor)
			h.Hold.Reason = hold
			for _, s := range []client.Summary{factsOf(h).OfIncident(in), factsOf(h).OfHost(h, nil)} {
				wantSummary(t, s, want.severity, want.title, want.next)
				if all := text(s); strings.Contains(all, "fence device") || strings.Contains(all, "twice") {
					t.Errorf("it is taken for a contradiction: %s", all)
				}
			}
		}
	}
}

func TestReturnBeforeTheProofIsNotTakenForLostStorage(t *testing.T) {
	h, in := failedWithLease(client.HostLease{Held: true, Revoked: true, BackFor: 5000})
	h.Verdict, h.Connected = haven.VerdictStorageLost, true
	wantSummary(t, factsOf(h).OfIncident(in), client.SeverityWorking, "h2 is back, and resets itself", "1 VM (web) is stalled there.")
}

func TestHostWithExpiredLeaseHasStalledVMs(t *testing.T) {
	h, in := failedWithLease(client.HostLease{Held: true})
	h.Verdict = haven.VerdictAgentDown
	advice := holds.Of(haven.HoldLeaseExpired).Advice.For("h2", "")
	action := client.ActionRequired{Reason: haven.HoldLeaseExpired, Host: "h2", Incident: "i", Advice: advice.Text, Command: advice.Command}
	wantSummary(t, factsOf(h, action).OfIncident(in), client.SeverityCritical,
		"the host still runs, but its storage lease has expired.", "1 VM (web) is stalled there.", "systemctl start havend haven-helper")
}

func TestClosedGateWithoutMaster(t *testing.T) {
	f := Facts{Now: at(43), Stale: true, LocalHost: OwnHost{Listed: true, Running: []string{"web"}}}
	st := client.Status{Self: "h2", Stale: true, Local: client.SelfView{Lease: &client.LeaseView{InForce: true}}}
	if all := f.OfCluster(st, nil, nil); len(all) != 1 || !strings.Contains(all[0].Affected, "keeps running here") {
		t.Errorf("with an open gate: %+v", all)
	}
	st.Local.Lease.ClosedFor = 20_000
	if got := f.Headline(st); got != "h2 cannot reach a master; the VMs on NFS are stalled on this host." {
		t.Errorf("the headline is %q", got)
	}
	all := f.OfCluster(st, nil, nil)
	wantSummary(t, all[0], client.SeverityWarning, "1 VM (web) is here, and cannot use NFS.")
	wantSummary(t, all[1], client.SeverityCritical, "The storage lease of h2 expired 20 s ago", "stalled until a master is back",
		"As the last resort, root can run 'haven fence open'", "corrupts the disks of any VM that runs elsewhere")

	st.Local.Lease.Revoked = true
	s := f.OfCluster(st, nil, nil)[1]
	if wantSummary(t, s, client.SeverityWarning, "h2 resets itself", "reset it by hand"); strings.Contains(text(s), "fence open") {
		t.Errorf("a revoked gate cannot be opened: %s", text(s))
	}
}
