package summary

import (
	"testing"

	"github.com/haven-ha/haven/internal/client"
)

func TestIncidentSaysWhetherItsGuestsWorked(t *testing.T) {
	in := client.Incident{Host: "a", VMs: []client.IncidentVM{
		{Name: "app", Guest: client.GuestResult{Host: "b", Result: "works"}},
		{Name: "db", Guest: client.GuestResult{Host: "c", Result: "works"}},
		{Name: "down"},
		{Name: "quiet", Guest: client.GuestResult{Host: "b", Result: "cannot-tell"}},
		{Name: "slow", Guest: client.GuestResult{Host: "b"}},
		{Name: "web", Guest: client.GuestResult{Host: "d", Result: "cut-off"}, GuestThen: client.GuestResult{Host: "c", Result: "works"}},
	}}
	const want = "web was cut off on d; after a migration, it worked on c as before. app and db worked as before. " +
		"Haven could not tell whether quiet worked. Haven is verifying that slow works."
	if got := (Facts{}).OfIncident(in).Guests; got != want {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
