package ledger

import "testing"

func TestClosedIncidentTakesOnlyALineThatAsksForIt(t *testing.T) {
	s := build(t, Found{Cluster: "c", Generation: 1, By: "op", At: stamp}, register("a", "a1", "sa", 1),
		opened("i1", "a", "a1"), CloseIncident{ID: "i1", Outcome: "healthy", Entry: line("closed")})
	s.Level = Newest
	late := NoteIncident{ID: "i1", Response: "shutdown", Entry: line("locks released")}
	if s.Apply(late, pos) == nil {
		t.Error("a closed incident takes an ordinary note")
	}
	late.EvenIfClosed = true
	if events := late.events(s); len(events) > 0 {
		t.Errorf("a closed incident has the events %+v", events)
	}
	err := s.Apply(late, pos)
	if in := s.Incidents["i1"]; err != nil || in.Open() || in.Response != "" || in.Timeline[len(in.Timeline)-1].What != late.Entry.What {
		t.Errorf("got %v, and the incident %+v", err, in)
	}
}
