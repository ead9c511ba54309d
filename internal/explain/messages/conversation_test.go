package messages

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
)

// site steps a conversation once a second, and keeps its records as the ledger does.
type site struct {
	*testing.T
	now     time.Time
	c       *Conversation
	in      Input
	records []Record
}

func newSite(t *testing.T) *site {
	s := &site{T: t, now: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), c: New(nil), in: Input{RemindEvery: time.Hour}}
	s.show()
	return s
}

func (s *site) show(summaries ...client.Summary) {
	s.in.Status = client.Status{Sentence: "The headline.", Summaries: summaries, Readiness: &client.Readiness{State: client.ReadinessReady}}
}

func (s *site) block(p client.ReadinessProblem) {
	p.Level = client.LevelBlocking
	s.in.Status.Readiness = &client.Readiness{State: client.ReadinessNotReady, Problems: []client.ReadinessProblem{p}}
}

// expect lets time pass, and checks the severities and kinds of the messages.
func (s *site) expect(within time.Duration, want ...string) (events []notify.Event) {
	s.Helper()
	var got []string
	for end := s.now.Add(within); s.now.Before(end); s.now = s.now.Add(time.Second) {
		m, due := s.c.Step(s.now, s.in)
		for _, r := range m.Records {
			stored, ok := Decode(r.Encode(), r.At)
			if !ok || stored != r {
				s.Fatalf("%+v is read back as %+v", r, stored)
			}
			s.records = append(s.records, stored)
		}
		if due && m.Event.Kind != "" {
			events, got = append(events, m.Event), append(got, m.Event.Severity.String()+" "+m.Event.Kind)
		}
	}
	if !slices.Equal(got, want) {
		s.Fatalf("messages %q, want %q: %+v", got, want, events)
	}
	return events
}

func ofHost(host string, severity client.Severity, next, command string) client.Summary {
	return client.Summary{
		Of: "incident", Subject: client.TopicHost.Of(host), Host: haven.HostID(host), Incident: haven.IncidentID("i-" + host),
		Title: host + " has a problem", Severity: severity, Next: next, Command: command,
	}
}

func TestBriefProblemSendsNothing(t *testing.T) {
	s := newSite(t)
	s.show(ofHost("a", client.SeverityWarning, "Start it:", "systemctl start havend"))
	s.expect(5 * time.Second)
	s.show()
	s.expect(time.Hour)
}

func TestCountdownIsNoOtherAdvice(t *testing.T) {
	s := newSite(t)
	s.show(ofHost("a", client.SeverityWarning, "Reset it within 2 min 5 s.", ""))
	s.expect(time.Minute, "warning incident-opened")
	s.show(ofHost("a", client.SeverityWarning, "Reset it within 1 min 5 s.", ""))
	s.expect(10 * time.Minute)
	s.show(ofHost("a", client.SeverityWarning, "Check its cable.", ""))
	s.expect(2*time.Minute, "warning action-required")
}

func TestBriefInterruptionDoesNotPutOffOtherAdvice(t *testing.T) {
	for interruption, delay := range map[time.Duration]time.Duration{5 * time.Second: 10 * time.Second, 15 * time.Second: time.Minute} {
		s := newSite(t)
		s.show(ofHost("a", client.SeverityCritical, "Run:", "haven arm"))
		s.expect(time.Minute, "critical incident-opened")
		failed := ofHost("a", client.SeverityWarning, "To try at once, run:", "haven vm retry db")
		s.show(failed)
		s.expect(50 * time.Second)
		s.show(ofHost("a", client.SeverityWorking, "Nothing.", ""))
		s.expect(interruption)
		s.show(failed)
		s.expect(delay)
		s.expect(time.Second, "warning action-required")
	}
}

func TestTwoShortProblemsAreNoLastingOne(t *testing.T) {
	s := newSite(t)
	for range 2 {
		s.show(ofHost("a", client.SeverityWarning, "Check its cable.", ""))
		s.expect(2 * time.Second)
		s.show(ofHost("a", client.SeverityWorking, "Nothing.", ""))
		s.expect(9 * time.Second)
	}
}

func TestAlternatingEntryIsReportedOnce(t *testing.T) {
	s := newSite(t)
	alternate := func(want ...string) {
		s.show(ofHost("a", client.SeverityWorking, "Nothing.", ""))
		s.expect(3 * time.Second)
		s.show(ofHost("a", client.SeverityWarning, "Check its cable.", ""))
		s.expect(6*time.Second, want...)
	}
	alternate()
	alternate("warning incident-opened")
	for range 100 {
		alternate()
	}
}

func TestAlternatingAdviceIsReportedOnce(t *testing.T) {
	for name, before := range map[string][]client.Summary{
		"nothing was sent":       nil,
		"a lesser need was sent": {ofHost("a", client.SeverityWarning, "Check its cable.", "")},
		"other advice was sent":  {ofHost("a", client.SeverityCritical, "Run:", "haven arm")},
	} {
		s := newSite(t)
		sent := func(steps int, show func(step int)) (n int) {
			for step := range steps {
				show(step)
				if m, due := s.c.Step(s.now, s.in); due && m.Event.Kind != "" {
					n++
				}
				s.now = s.now.Add(time.Second)
			}
			return n
		}
		sent(60, func(int) { s.show(before...) })
		alternate := func(step int) {
			s.show(ofHost("a", client.SeverityCritical, "Run:", fmt.Sprint("haven vm retry db", step%2)))
		}
		if first, later := sent(60, alternate), sent(600, alternate); first != 1 || later != 0 {
			t.Errorf("%s: %d messages in the first minute and %d later, want only one", name, first, later)
		}
	}
}

func TestNewMasterContinuesTheConversation(t *testing.T) {
	s := newSite(t)
	waits := ofHost("a", client.SeverityCritical, "Run:", "haven fence confirm a")
	s.show(waits)
	first := s.expect(time.Minute, "critical incident-opened")[0]

	s.c, s.in.Learning = New(s.records), true
	s.show() // It has not heard of the problem yet.
	s.expect(time.Minute)
	s.in.Learning = false
	s.show(waits)
	if reminder := s.expect(time.Hour, "critical action-required")[0]; !reminder.Reminder || reminder.ID == first.ID {
		t.Errorf("the reminder is %+v", reminder)
	}

	s.c = New(s.records)
	s.show()
	last := s.expect(time.Hour, "info incident-closed")[0]
	if last.Thread() != first.Thread() || last.Resolves != notify.Critical || last.Title != "Resolved: a has a problem" {
		t.Errorf("the last message is %+v", last)
	}
}

func TestUndeliveredMessageKeepsItsIDUnderANewMaster(t *testing.T) {
	s := newSite(t)
	problem := client.Summary{Of: "cluster", Subject: client.TopicMount.Of("/nas"), Severity: client.SeverityCritical}
	s.show(problem)
	lost := s.expect(time.Minute, "critical brake-holds")[0]
	s.c = New(nil)
	if again := s.expect(time.Minute, "critical brake-holds")[0]; again.ID != lost.ID {
		t.Errorf("%s is repeated as %s", lost.ID, again.ID)
	}
	s.show()
	s.expect(time.Minute, "info hold-over")
	s.show(problem)
	if next := s.expect(time.Minute, "critical brake-holds")[0]; next.ID == lost.ID {
		t.Errorf("the next outage has the same ID, %s, so a queue would drop it", next.ID)
	}
}

func TestManyVMsShareAMessageAndHideNoHost(t *testing.T) {
	s := newSite(t)
	var all []client.Summary
	for n := range 50 {
		all = append(all, client.Summary{Of: "vm", Subject: client.TopicVMDisks.Of(fmt.Sprint(n)), Severity: client.SeverityCritical, Next: "Repair it."})
	}
	s.show(all...)
	s.expect(10*time.Minute, "critical vm-disk-errors")
	s.show(append(all, ofHost("a", client.SeverityWarning, "Look.", ""))...)
	s.expect(10*time.Minute, "warning incident-opened")
}

func TestLastingFailureHidesOnlyItsOwnConsequences(t *testing.T) {
	for _, severity := range []client.Severity{client.SeverityCritical, client.SeverityWarning} {
		s := newSite(t)
		s.in.RemindEvery = 0
		s.show(ofHost("a", severity, "Repair it.", ""))
		s.block(client.ReadinessProblem{Cause: client.CauseQuorum})
		s.expect(time.Hour, "critical incident-opened")
		r := s.in.Status.Readiness
		r.Problems = append(r.Problems, client.ReadinessProblem{Cause: client.CauseNoCapacity, Level: client.LevelBlocking, Detail: "no room for db"})
		if e := s.expect(time.Hour, "critical failover-not-ready")[0]; !strings.HasPrefix(e.Text, "no room for db.") {
			t.Errorf("%+v", e)
		}
	}
}

func TestAllAdviceIsSentInFewMessages(t *testing.T) {
	s := newSite(t)
	var all []client.Summary
	for n := range 10 {
		all = append(all, ofHost(fmt.Sprint("kvm-", n), client.SeverityCritical, strings.Repeat("Check it. ", 6), fmt.Sprint("haven fence confirm kvm-", n)))
	}
	s.show(all...)
	var advice []string
	for _, e := range s.expect(time.Minute, "critical incident-opened", "critical incident-opened") {
		advice = append(append(advice, e.Do), e.Also...)
	}
	for _, entry := range all {
		if !slices.ContainsFunc(advice, func(line string) bool { return strings.HasSuffix(line, entry.Command) }) {
			t.Errorf("no line ends with %q: %q", entry.Command, advice)
		}
	}
}

func TestRiskWaitsWhileAHostBoots(t *testing.T) {
	s := newSite(t)
	quorum := client.ReadinessProblem{Cause: client.CauseQuorum, Fix: "Add hosts"}
	booting := ofHost("a", client.SeverityWarning, "If it is not back after a boot, check its console.", "")
	booting.MayBoot = true
	s.show(booting)
	s.block(quorum)
	s.expect(haven.MaxBootDuration)
	if e := s.expect(time.Minute, "critical incident-opened")[0]; e.Do != booting.Next || len(e.Also) > 0 {
		t.Errorf("%+v", e)
	}
}

func TestRiskIsNotResolvedByAFailureThatHidesIt(t *testing.T) {
	s := newSite(t)
	s.block(client.ReadinessProblem{Cause: client.CauseNoCapacity})
	s.expect(2*time.Minute, "critical failover-not-ready")
	s.show(ofHost("a", client.SeverityWorking, "Nothing yet.", ""))
	s.expect(10 * time.Minute)
	s.show()
	s.expect(2*time.Minute, "info failover-ready")
}

func TestFinishedFailoverIsReportedOnce(t *testing.T) {
	s := newSite(t)
	s.in.Failures = map[string]client.Summary{"i-a": ofHost("a", client.SeverityOK, "Nothing.", "")}
	if e := s.expect(time.Hour, "warning incident-opened")[0]; e.Resolves != notify.Critical {
		t.Errorf("a target for critical messages would miss %+v", e)
	}
}

func TestFinishedFailoverWaitsForAnotherHostsPowerOn(t *testing.T) {
	s := newSite(t)
	other := ofHost("b", client.SeverityWorking, "Nothing yet.", "")
	other.InFailover = true
	s.show(other)
	s.in.Failures = map[string]client.Summary{"i-a": ofHost("a", client.SeverityOK, "Nothing.", "")}
	s.expect(10 * time.Second)
	s.show()
	s.in.Failures["i-b"] = ofHost("b", client.SeverityOK, "Nothing.", "")
	s.expect(time.Hour, "warning incident-opened")
}

func TestNothingIsCalledResolvedWhileVMsStayDown(t *testing.T) {
	for name, failures := range map[string]map[string]client.Summary{
		"a problem ends":  nil,
		"a failover ends": {"i-a": ofHost("a", client.SeverityOK, "Nothing.", "")},
	} {
		s := newSite(t)
		lasting := ofHost("b", client.SeverityCritical, "Run:", "haven fence confirm b")
		lasting.VMsDown = true
		s.show(lasting, ofHost("a", client.SeverityCritical, "Run:", "haven fence confirm a"))
		s.expect(time.Minute, "critical incident-opened")
		s.show(lasting)
		s.in.Status.VMs, s.in.Failures = 1, failures
		e := s.expect(5*time.Minute, "info incident-closed")[0]
		if e.Title != "The headline" || !strings.HasPrefix(e.Text, "Only this is over: a has a problem.") || e.Do != "Run: haven fence confirm b" {
			t.Errorf("%s: %+v", name, e)
		}
		if got := StillDown(s.records); !strings.Contains(got, "This is not over: b has a problem.") {
			t.Errorf("%s: %q", name, got)
		}
		s.show()
		if e := s.expect(time.Minute, "info incident-closed")[0]; e.Title != "Resolved: b has a problem" || StillDown(s.records) != "" {
			t.Errorf("%s: %+v, %q", name, e, StillDown(s.records))
		}
	}
}

func TestOtherAlarmsAreNoRecords(t *testing.T) {
	for _, id := range []string{"", "vm-move-waits/a", "status?", "status?need=x&severity=info", "status?%zz"} {
		if r, ok := Decode(id, time.Time{}); ok {
			t.Errorf("%q is read as %+v", id, r)
		}
	}
}
