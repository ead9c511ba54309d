package notices

import (
	"slices"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

func TestNoticesWaitForTheirCommit(t *testing.T) {
	opened := func(ns *Sender, id haven.IncidentID) []Prepared {
		return ns.Prepare(recovery.Notice{Kind: "incident-opened", Incident: id}, recovery.Notice{Kind: "held", Incident: id})
	}
	for name, c := range map[string]struct {
		then func(*Sender)
		more []string
	}{
		"no longer the master":          {then: (*Sender).SendPending},
		"the same decision again":       {then: func(ns *Sender) { ns.Send(opened(ns, "i1"), true) }},
		"a second incident is rejected": {then: func(ns *Sender) { ns.Send(opened(ns, "i2"), true) }},
		"the incident goes on": {
			then: func(ns *Sender) { ns.Send(ns.Prepare(recovery.Notice{Kind: "fencing", Incident: "i1"}), true) },
			more: []string{"fencing/i1"},
		},
	} {
		ns, sent := newSender()
		ns.d.Ledger = ledger.NewStore()
		ns.Send(opened(ns, "i1"), false)
		ns.PublishOnceRecorded(recovery.Notice{Kind: "roll-paused"}, func(s *ledger.State) bool { return s.Rollout != nil })
		if ns.SendPending(); len(sent.events) > 0 {
			t.Fatalf("sent before the commit: %+v", sent.events)
		}
		ns.view(func(s *ledger.State) { s.Incidents["i1"], s.Rollout = &ledger.Incident{ID: "i1"}, &ledger.Rollout{} })
		c.then(ns)
		ns.SendPending()
		var got []string
		for _, e := range sent.events {
			got = append(got, e.ID)
		}
		if want := append([]string{"incident-opened/i1", "held/i1", "roll-paused"}, c.more...); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
