package views

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

func TestDowntimeOfAPeriod(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	ago := func(hours int) time.Time { return now.Add(-time.Duration(hours) * time.Hour) }
	down := func(lastRan, from, until int) ledger.Outage {
		return ledger.Outage{LastRan: ago(lastRan), From: ago(from), Until: ago(until), To: "b"}
	}
	type outages = []ledger.Outage
	for name, tt := range map[string]struct {
		outages        outages
		protectedHours int // the period is 100 hours
		count, hours   int
		availability   float64
		incomplete     string
	}{
		"no outage":             {nil, 200, 0, 0, 100, ""},
		"the longer figure":     {outages{down(25, 1, 0)}, 200, 1, 25, 75, ""},
		"before the period":     {outages{down(150, 150, 140)}, 200, 0, 0, 100, ""},
		"across its start":      {outages{down(150, 150, 75)}, 200, 1, 25, 75, ""},
		"it lasts":              {outages{{LastRan: ago(50), From: ago(50)}}, 200, 1, 50, 50, ""},
		"protected lately":      {outages{down(2, 2, 1)}, 4, 1, 1, 75, "complete only since 2026-03-01 08:00 UTC"},
		"before an upgrade":     {outages{down(8, 8, 7)}, 4, 1, 1, 100, "complete only since"},
		"an unknown beginning":  {outages{{From: ago(50), Until: ago(25), To: "b"}}, 200, 1, 25, 75, "down for longer"},
		"older ones were lost":  {slices.Repeat(outages{down(10, 10, 10)}, ledger.MaxOutages), 200, ledger.MaxOutages, 0, 100, "keeps 50 outages"},
		"only older ones went":  {slices.Repeat(outages{down(110, 110, 110)}, ledger.MaxOutages), 200, 0, 0, 100, ""},
		"a second is not ideal": {outages{{From: now.Add(-time.Second), Dated: true}}, 200, 1, 0, 99.999, ""},
	} {
		s := &ledger.State{Level: ledger.Newest}
		vm := &ledger.VM{Outages: tt.outages, OutagesCompleteSince: ago(tt.protectedHours)}
		var all []client.Outage
		for _, o := range slices.Backward(vm.Outages) {
			all = append(all, outageView(s, o, now))
		}
		v := sumUp(s, vm, all, ago(100), now)
		if len(v.Outages) != tt.count || int(v.Total.Duration().Hours()) != tt.hours || *v.Availability != tt.availability {
			t.Errorf("%s: %d outages, %s, %v %%", name, len(v.Outages), v.Total.Duration(), *v.Availability)
		}
		if !strings.Contains(v.Incomplete, tt.incomplete) || (v.Incomplete == "") != (tt.incomplete == "") {
			t.Errorf("%s: the note is %q, want %q", name, v.Incomplete, tt.incomplete)
		}
	}
}

func TestOutageLinksOnlyToAnIncidentThatIsKept(t *testing.T) {
	s := ledger.New("lab")
	o := ledger.Outage{Incident: "i"}
	if got := outageView(s, o, time.Now()).Incident; got != "" {
		t.Errorf("it links to %q, which is gone", got)
	}
	s.Incidents["i"] = &ledger.Incident{}
	if got := outageView(s, o, time.Now()).Incident; got != "i" {
		t.Errorf("it links to %q", got)
	}
}
