package notify

import (
	"slices"
	"testing"
	"time"
)

func TestAudience(t *testing.T) {
	n := New(Config{Limits: DefaultLimits(), Targets: []Target{{Name: "pager", Brief: true, MinSeverity: Critical}, {Name: "program"}}})
	n.Notify(Event{Kind: "fencing", Audience: OnlyDetailed})
	n.Notify(Event{Kind: "action-required"})
	n.Notify(Event{Kind: "vm-moved"})
	n.Notify(Event{Kind: "incident-closed", Audience: OnlyBrief, Resolves: Critical})
	want := map[string][]string{"pager": {"action-required", "incident-closed"}, "program": {"fencing", "action-required", "vm-moved"}}
	for _, target := range *n.targets.Load() {
		var got []string
		for _, e := range target.queue.waiting {
			got = append(got, e.Kind)
		}
		if !slices.Equal(got, want[target.Name]) {
			t.Errorf("%s gets %q, want %q", target.Name, got, want[target.Name])
		}
	}
}

func TestWithdrawnEventIsNotSent(t *testing.T) {
	now, q := time.Now(), NewQueue(DefaultLimits(), func(string) bool { return true })
	q.Add(now, Event{ID: "delivered", Severity: Critical})
	q.Add(now, Event{ID: "queued", Severity: Critical})
	if m, _, _ := q.Next(now); m.ID != "delivered" || !q.Withdraw("delivered") {
		t.Fatalf("an event in flight counts as not received: %+v", m)
	}
	q.Sent(now)
	if !q.Withdraw("delivered") || q.Withdraw("queued") || q.Len() != 0 || q.Lost() != 0 {
		t.Errorf("%d events wait, and %d count as lost", q.Len(), q.Lost())
	}
}
