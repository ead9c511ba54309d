package messages

import (
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
)

func ofGuest(topic client.Topic, vm string, severity client.Severity) client.Summary {
	return client.Summary{Of: "vm", Subject: topic.Of(vm), Host: "a", Title: vm + " does not work", Severity: severity, Next: "Look at it."}
}

func TestGuestThatHavenMovesCallsAPersonOnlyIfThatFails(t *testing.T) {
	s := newSite(t)
	s.show(ofGuest(client.TopicVMGuest, "db", client.SeverityWorking))
	s.expect(5 * time.Minute)
	s.show(ofGuest(client.TopicVMGuest, "db", client.SeverityCritical), ofGuest(client.TopicVMGuest, "web", client.SeverityCritical))
	first := s.expect(time.Minute, "critical vm-not-working")
	s.show()
	last := s.expect(150*time.Second, "info vm-not-working-over")
	if first[0].Thread() != last[0].Thread() {
		t.Errorf("the end is in another conversation: %+v", last)
	}
}

func TestGuestThatResetsOnAndOffSendsOneWarning(t *testing.T) {
	s := newSite(t)
	resets := ofGuest(client.TopicVMGuest, "db", client.SeverityWarning)
	s.show(resets)
	s.expect(time.Minute, "warning vm-not-working")
	for range 30 {
		s.show()
		s.expect(100 * time.Second)
		s.c = New(s.records) // a new master
		s.show(resets)
		s.expect(2 * time.Minute)
	}
}

func TestCrashLoopIsOneConversation(t *testing.T) {
	s := newSite(t)
	s.in.Failures = map[string]client.Summary{"the first crash": ofGuest(client.TopicVMStops, "db", client.SeverityOK)}
	all := s.expect(5*time.Second, "warning vm-ended")
	s.in.Failures = nil
	s.show(ofGuest(client.TopicVMStops, "db", client.SeverityCritical))
	all = append(all, s.expect(30*time.Minute, "critical vm-ended")...)
	s.show()
	all = append(all, s.expect(time.Minute, "info vm-not-working-over")...)
	for _, e := range all {
		if e.Thread() != all[0].Thread() {
			t.Errorf("another conversation: %+v", e)
		}
	}
}

func TestMessageAboutAVMDoesNotTakeAnotherAlarmsTitle(t *testing.T) {
	s := newSite(t)
	other := ofHost("b", client.SeverityWarning, "Check its cable.", "")
	s.show(other)
	s.expect(time.Minute, "warning incident-opened")
	held := ofGuest(client.TopicHeldVMs, "db", client.SeverityWarning)
	held.VMsDown = true
	s.show(other, held)
	s.in.Status.Sentence = other.Title + "; 1 VM is down."
	if e := s.expect(time.Minute, "critical vm-held")[0]; e.Title != held.Title {
		t.Errorf("the title is %q", e.Title)
	}
}
