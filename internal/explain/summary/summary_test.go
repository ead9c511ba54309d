package summary

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain/holds"
)

func at(seconds int) time.Time { return time.Date(2026, 3, 1, 12, 0, seconds, 0, time.UTC) }

// constants returns the values of the root package's constants with a prefix, so that new ones are tested too.
func constants[T ~string](t *testing.T, file, prefix string) (all []T) {
	t.Helper()
	source, err := os.ReadFile("../../../" + file)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m)^(?:\t|const )`+prefix+`\w+ +(?:\w+ )?= "(.+?)"`).FindAllSubmatch(source, -1) {
		all = append(all, T(m[1]))
	}
	if len(all) < 7 {
		t.Fatalf("%s has only %d constants %s…", file, len(all), prefix)
	}
	return all
}

func confirmation() client.ActionRequired {
	return client.ActionRequired{
		Reason: haven.HoldFenceBlocked, Host: "h2", Incident: "i", Step: holds.StepConfirmOff, Command: "haven fence confirm h2",
		VMs: []client.NamedVM{{VM: "1", Name: "web"}}, Count: 1, Down: true, Why: "h2 does not respond.",
	}
}

func factsOf(h client.Host, actions ...client.ActionRequired) Facts {
	return Facts{Now: at(43), Actions: actions, Host: func(haven.HostID) client.Host { return h }}
}

func text(s client.Summary) string {
	return strings.Join([]string{s.Title, s.Happened, s.Affected, s.Next, s.Command}, " | ")
}

func checkForm(t *testing.T, s client.Summary) {
	t.Helper()
	all := text(s)
	if s.Severity == "" || s.Title == "" || !strings.HasSuffix(s.Happened, ".") || !strings.HasSuffix(s.Affected, ".") || s.Next == "" ||
		strings.HasSuffix(s.Next, ":") != (s.Command != "") || strings.Contains(all, "%!") {
		t.Fatalf("malformed: %s", all)
	}
	if strings.Contains(all, "fence confirm") && (s.Step != holds.StepConfirmOff || !strings.Contains(strings.ToLower(s.Next), "check that")) {
		t.Fatalf("suggests a confirmation without a check: %s", all)
	}
}

func checkChart(t *testing.T, c *client.Chart) {
	t.Helper()
	for _, l := range c.Lanes {
		next := c.From
		for _, s := range l.Spans {
			if !s.From.Equal(next) || s.To.Before(s.From) || s.Text == "" {
				t.Fatalf("lane %s has a gap or an overlap: %+v", l.Label, l.Spans)
			}
			next = s.To
		}
		if !next.Equal(c.To) {
			t.Fatalf("lane %s ends early: %+v", l.Label, l.Spans)
		}
	}
}

func TestEveryState(t *testing.T) {
	holds := append(constants[string](t, "incident.go", "Hold"), "", "of-a-later-version")
	proofs := append(constants[haven.ProofKind](t, "incident.go", "Proof"), "")
	steps := constants[haven.Step](t, "incident.go", "Step")
	for _, verdict := range constants[haven.Verdict](t, "evidence.go", "Verdict") {
		for _, reason := range holds {
			hold := haven.Hold{Reason: reason, Since: at(9), Detail: "see haven fence confirm"}
			h := client.Host{Host: "h2", Registered: true, Verdict: verdict, Hold: hold, VMs: 1}
			checkForm(t, factsOf(h).OfHost(h, nil))
			checkForm(t, factsOf(h).OfVM(client.VM{Name: "web", Protected: true, Phase: "owned", Owner: "h2", Hold: hold}, nil))
			for _, step := range steps {
				for _, proof := range proofs {
					checkIncident(t, h, step, proof)
				}
			}
		}
	}
}

func checkIncident(t *testing.T, h client.Host, step haven.Step, proof haven.ProofKind) {
	t.Helper()
	in := client.Incident{ID: "i", Host: "h2", Step: step, Verdict: h.Verdict, Hold: h.Hold, OpenedAt: at(3), SuspectedAt: at(0)}
	in.VMs = []client.IncidentVM{{VM: "1", Name: "web", Owner: "h2", Phase: "freed", Hold: h.Hold, AwaitsProof: proof == ""}}
	if p := (&haven.Proof{Kind: proof, By: "maria", At: at(10)}); proof == haven.ProofStorageCut {
		in.PartialProof = p
	} else if proof != "" {
		in.Proof = p
	}
	if step == haven.StepClosed {
		in.ClosedAt = at(20)
	}
	for _, f := range []Facts{factsOf(h), factsOf(h, confirmation())} {
		s := f.OfIncident(in)
		checkForm(t, s)
		if all := text(s); !strings.Contains(s.Affected, "web") || in.Proof == nil && strings.Contains(all, "was off") ||
			verdictShowsLife(h.Verdict) && strings.Contains(all, "fence confirm") {
			t.Fatalf("%s, %s, proof %q, hold %q: %s", h.Verdict, step, proof, h.Hold.Reason, all)
		}
	}
	checkChart(t, factsOf(h).Chart(in))
}

func TestNoConfirmationForALivingHost(t *testing.T) {
	seen := func(kind haven.EvidenceKind, age time.Duration) client.Host {
		return client.Host{Evidence: []haven.Evidence{{Kind: kind, Value: haven.Yes, Age: age}}}
	}
	const refused, check = "Do not treat h2 as off", "Check that h2 is really off"
	for name, tt := range map[string]struct {
		host client.Host
		want string
	}{
		"silent":        {client.Host{}, check},
		"old probe":     {seen(haven.EvidenceProbeTCP, time.Minute), check},
		"powered":       {client.Host{Power: client.PathView{State: "on"}}, "h2 still has power. Switch it off and check"},
		"connected":     {client.Host{Connected: true}, refused},
		"heartbeat":     {client.Host{Storage: client.PathView{State: "alive"}}, refused},
		"helper":        {client.Host{Helper: client.PathView{State: "alive"}}, refused},
		"probe":         {seen(haven.EvidenceProbeTCP, time.Second), refused},
		"disk":          {seen(haven.EvidenceDisk, time.Second), refused},
		"contradiction": {client.Host{Hold: haven.Hold{Reason: haven.HoldContradiction}}, refused},
	} {
		s := factsOf(tt.host, confirmation()).OfVM(client.VM{VM: "1", Name: "web", Owner: "h2"}, nil)
		if !strings.HasPrefix(s.Next, tt.want) || (s.Step == holds.StepConfirmOff) == (tt.want == refused) {
			t.Errorf("%s: %s", name, text(s))
		}
	}
}

func TestAffected(t *testing.T) {
	in := client.Incident{Host: "h2", Boot: "b", Step: haven.StepPlacing, OpenedAt: at(0), Proof: &haven.Proof{Kind: haven.ProofPowerOff}}
	for i := range 7 {
		in.VMs = append(in.VMs, client.IncidentVM{Name: fmt.Sprint("v", i), Status: haven.OrderStarted, Target: "h1", Owner: "h9", ReportedAt: at(i)})
	}
	in.VMs = append(in.VMs, client.IncidentVM{Name: "db", Phase: "ordered", Owner: "h3"}, client.IncidentVM{Name: "big", Phase: "freed"})
	f := factsOf(client.Host{Boot: "b", Proof: in.Proof})
	f.VMs = func(haven.HostID) (_, unprotected []string) { return nil, []string{"scratch"} }
	const want = "1 VM (big) is down and about to restart; 1 VM (db) is starting on h3; 7 VMs (v0, v1, v2, v3, v4 and 2 more) restarted on h1 within 6 s; " +
		"1 VM (scratch) is not protected and stays down."
	if got := f.OfIncident(in).Affected; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestChart(t *testing.T) {
	in := client.Incident{
		Host: "h2", Step: haven.StepClosed, SuspectedAt: at(2), OpenedAt: at(4), ClosedAt: at(15), Proof: &haven.Proof{Kind: haven.ProofPowerOff, At: at(11)},
		VMs: []client.IncidentVM{{Name: "web", Status: haven.OrderStarted, Target: "h1", OrderedAt: at(12), ReportedAt: at(14)}},
		Timeline: []client.TimelineEntry{{At: at(10), Step: haven.StepFencing, Evidence: []haven.Evidence{
			{Kind: haven.EvidenceReport, Value: haven.Yes, Age: 9 * time.Second},
			{Kind: haven.EvidenceAgentHeartbeat, Store: "nfs1", Value: haven.No, Age: 7 * time.Second},
			{Kind: haven.EvidencePower, Value: haven.Yes, Age: 5 * time.Second},
		}}, {At: at(9), Step: haven.StepProved}}, // by a master whose clock is behind
	}
	c := Facts{Now: at(99)}.Chart(in)
	checkChart(t, c)
	var got []string
	for _, l := range c.Lanes {
		line := l.Label
		for _, s := range l.Spans {
			line += fmt.Sprintf(", %d %s", s.From.Second(), s.Text)
		}
		got = append(got, line)
	}
	if want := []string{
		"Haven, 0 Monitoring, 2 Checking, 10 Confirmed off, 15 Closed", "Network, 0 OK, 1 No answer", "Storage nfs1, 0 OK, 3 No heartbeat",
		"Power, 0 Not recorded, 5 On, 11 Off", "web, 0 On h2, 2 State unknown, 11 Down, 12 Starting on h1, 14 Running on h1",
	}; !slices.Equal(got, want) {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}

func TestNoRestartIsPromisedOnceACutHasRecoveredAllVMs(t *testing.T) {
	in := client.Incident{
		Host: "h2", Step: haven.StepFencing, Verdict: haven.VerdictFailed, OpenedAt: at(2),
		PartialProof: &haven.Proof{Kind: haven.ProofStorageCut, At: at(10)},
		VMs:          []client.IncidentVM{{Name: "web", Status: haven.OrderStarted, Target: "h1", OrderedAt: at(12), ReportedAt: at(14)}},
	}
	f := Facts{Now: at(20)}
	if next := f.OfIncident(in).Next; !strings.Contains(next, "Check the power and console of h2") {
		t.Errorf("with all VMs restarted: %s", next)
	}
	in.VMs = append(in.VMs, client.IncidentVM{Name: "mail", Phase: "ordered", Target: "h1", OrderedAt: at(12)})
	if next := f.OfIncident(in).Next; !strings.Contains(next, "Haven is restarting the VMs") {
		t.Errorf("with a VM that is starting: %s", next)
	}
	in.VMs = append(in.VMs, client.IncidentVM{Name: "db", AwaitsProof: true})
	if next := f.OfIncident(in).Next; !strings.Contains(next, "then restarts its VMs") {
		t.Errorf("with a VM that the cut does not cover: %s", next)
	}
}

func TestChartOfAStorageCutAndALaterProof(t *testing.T) {
	in := client.Incident{
		Host: "h2", Step: haven.StepClosed, OpenedAt: at(2), ClosedAt: at(51),
		PartialProof: &haven.Proof{Kind: haven.ProofStorageCut, At: at(10)}, Proof: &haven.Proof{Kind: haven.ProofOperator, At: at(50)},
		VMs: []client.IncidentVM{{Name: "web", Status: haven.OrderStarted, Target: "h1", OrderedAt: at(12), ReportedAt: at(14)}},
	}
	lanes := Facts{Now: at(99)}.Chart(in).Lanes
	spans := lanes[len(lanes)-1].Spans
	if last := spans[len(spans)-1]; last.Text != "Running on h1" || !last.From.Equal(at(14)) {
		t.Errorf("%+v", spans)
	}
}

func TestClusterListsEachProblemOnce(t *testing.T) {
	closed := func(host haven.HostID, end time.Time) client.Incident {
		return client.Incident{Host: host, Step: haven.StepClosed, OpenedAt: end, ClosedAt: end, Timeline: []client.TimelineEntry{{At: end, By: "h1", Step: haven.StepClosed}}}
	}
	hung := client.ActionRequired{Reason: haven.HoldGuestHung, Host: "h1", Count: 1, VMs: []client.NamedVM{{Name: "db"}}, Down: true, Command: "virsh reset db"}
	f := factsOf(client.Host{Registered: true}, confirmation(), hung)
	st := client.Status{DisarmedBy: "maria", Held: []client.Held{{Of: "vm", VMs: []string{"db"}, Count: 1, Hold: haven.Hold{Reason: haven.HoldGuestHung}}}}
	var got []string
	for _, s := range f.OfCluster(st, []client.Incident{
		closed("h3", at(0)), {ID: "i", Host: "h2", Verdict: haven.VerdictFailed}, closed("h2", at(0)), closed("h4", at(-4000)),
	}, []haven.HostID{"h2"}) {
		got = append(got, s.Title)
	}
	if want := []string{"h2 has failed", "db is down", "Recovery is disarmed", "h3 is healthy again after not responding"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestHeadlineCountsVMsAndNamesTheCause(t *testing.T) {
	failed := client.Summary{Of: "incident", Host: "h2", Title: "h2 has failed", Severity: client.SeverityCritical}
	other := client.Summary{Of: "incident", Host: "h3", Title: "The agent on h3 is down", Severity: client.SeverityWarning}
	for want, tt := range map[string]struct {
		vms       []ProtectedVM
		summaries []client.Summary
	}{
		"All 3 hosts are healthy. No VMs are protected yet.": {},
		"All 3 hosts are healthy and the protected VM runs.": {vms: []ProtectedVM{{Condition: Running}}},
		"The agent on h3 is down; the protected VM runs.":    {[]ProtectedVM{{Condition: Running}}, []client.Summary{other}},
		"h2 has failed; 2 VMs are down and 1 is starting.":   {[]ProtectedVM{{Condition: Down}, {Condition: Starting}, {Condition: Down}}, []client.Summary{other, failed}},
		"h2 has failed; 1 VM is down: no suitable host.":     {[]ProtectedVM{{Condition: Down, Hold: haven.HoldNoHost}}, []client.Summary{failed}},
		"1 VM is down: db did not start.":                    {[]ProtectedVM{{Name: "db", Condition: Down, Hold: haven.HoldStartFailed}}, []client.Summary{other}},
		"h2 is in maintenance; 1 VM is down. Besides, 1 VM is down: db did not start.": {
			[]ProtectedVM{{Condition: Down, Hold: haven.HoldMaintenance}, {Name: "db", Condition: Down, Hold: haven.HoldStartFailed}},
			[]client.Summary{{Of: OfPlanned, Host: "h2", Title: "h2 is in maintenance", Severity: client.SeverityWorking}},
		},
	} {
		st := client.Status{Armed: true, Hosts: 3, HostsUp: 3 - len(tt.summaries), VMs: len(tt.vms), Summaries: tt.summaries}
		if len(tt.vms) > 0 && tt.vms[0].Condition == Running {
			st.VMsUp = 1
		}
		for i := range tt.vms {
			tt.vms[i].Host = "h2"
		}
		f := Facts{Protected: func() map[haven.HostID][]ProtectedVM { return map[haven.HostID][]ProtectedVM{"h2": tt.vms} }}
		if got := f.Headline(st); got != want || Healthy(st) != strings.HasPrefix(want, "All 3 hosts") {
			t.Errorf("got %q, healthy %t; want %q", got, Healthy(st), want)
		}
	}
}

func TestProofThatLeavesAHostRunning(t *testing.T) {
	alive := haven.Hold{Reason: haven.HoldContradiction}
	for name, tt := range map[string]struct {
		proof    haven.ProofKind
		hold     haven.Hold
		power    string
		severity client.Severity
		next, vm string
	}{
		"wrong confirmation":   {haven.ProofOperator, alive, "on", client.SeverityCritical, "Reset h2 or switch it off now", "may still be running"},
		"wrong BMC":            {haven.ProofPowerOff, alive, "off", client.SeverityCritical, "Switch h2 off by hand now", "may still be running"},
		"storage only":         {haven.ProofDevice, haven.Hold{}, "on", client.SeverityWarning, "h2 is cut off from its storage", "may still be running"},
		"storage only, alive":  {haven.ProofDevice, alive, "on", client.SeverityWarning, "h2 is cut off from its storage", "may still be running"},
		"storage, and now off": {haven.ProofDevice, haven.Hold{}, "off", client.SeverityWarning, "Repair h2 and boot it", "stays down"},
	} {
		proof := &haven.Proof{Kind: tt.proof, By: "maria", At: at(9)}
		h := client.Host{Host: "h2", Registered: true, Proof: proof, Hold: tt.hold, Power: client.PathView{State: tt.power}}
		f := factsOf(h)
		f.VMs = func(haven.HostID) (_, unprotected []string) { return nil, []string{"scratch"} }
		incident := f.OfIncident(client.Incident{Host: "h2", Step: haven.StepClosed, OpenedAt: at(0), Proof: proof})
		for _, s := range []client.Summary{incident, f.OfHost(h, nil)} {
			checkForm(t, s)
			if s.Severity != tt.severity || !strings.HasPrefix(s.Next, tt.next) || !strings.Contains(incident.Affected, tt.vm) {
				t.Errorf("%s: %s: %s", name, s.Severity, text(s))
			}
		}
	}
}

func TestHostThatRebootsIsWaitedFor(t *testing.T) {
	a := confirmation()
	a.Host, a.Reason, a.Why = "atlas", haven.HoldHostShutDown, "atlas shut down and has not come back."
	s := factsOf(client.Host{Power: client.PathView{State: "on"}}).ofAction(a)
	checkForm(t, s)
	if !strings.HasPrefix(s.Next, "atlas has power and may be booting, so wait for it.") || s.Happened != a.Why {
		t.Error(text(s))
	}
	s = factsOf(client.Host{Storage: client.PathView{State: "alive"}}).ofAction(a)
	if !strings.HasPrefix(s.Next, "Do not treat atlas as off: it is still shutting down") || s.Command != startAgent {
		t.Error(text(s))
	}
}

func TestPriorityOffIsNoProtection(t *testing.T) {
	s := Facts{}.OfVM(client.VM{Name: "web", Protected: true, Priority: haven.PriorityOff, Phase: "owned", Owner: "h1", State: haven.VMRunning}, nil)
	if want := `web is running on h1, and its priority is "off", so Haven does not restart it.`; s.Affected != want {
		t.Errorf("got %q, want %q", s.Affected, want)
	}
}

func TestHostThatReportsIsNotCalledSilent(t *testing.T) {
	for connected, want := range map[bool]string{true: "The state of h2 is unknown", false: "h2 does not respond"} {
		h := client.Host{Host: "h2", Verdict: haven.VerdictUnknown, Connected: connected}
		s := factsOf(h).OfIncident(client.Incident{ID: "i", Host: "h2", Verdict: haven.VerdictUnknown})
		checkForm(t, s)
		if s.Title != want {
			t.Errorf("connected %t: %s, want the title %q", connected, text(s), want)
		}
	}
}

func TestDifferentStoresBlameNeitherHost(t *testing.T) {
	h := client.Host{Host: "h2", Verdict: haven.VerdictStorageLost, Registered: true, Connected: true, VMs: 1}
	f := factsOf(h)
	f.MismatchedStore = func(haven.HostID) string { return "nfs1" }
	s := f.OfHost(h, nil)
	checkForm(t, s)
	if !strings.Contains(s.Title, "different heartbeat stores") || s.Command != "haven store check nfs1" || strings.Contains(s.Affected, "hang") {
		t.Error(text(s))
	}
}
