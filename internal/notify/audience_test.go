package notify

import (
	"slices"
	"testing"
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
