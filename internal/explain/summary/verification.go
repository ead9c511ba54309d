package summary

import (
	"fmt"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/plain"
)

// guestOutcome is what became of restarted guests, without the hosts of those that have no trouble.
type guestOutcome struct {
	first, then client.GuestResult
}

func outcomeOfGuest(v client.IncidentVM) guestOutcome {
	o := guestOutcome{first: v.Guest, then: v.GuestThen}
	if o.then.Host == "" && !o.first.Failed() {
		o.first.Host = ""
	}
	return o
}

// describeGuests says whether the guests worked that an incident has restarted. Those with trouble come first. It
// returns "" if none was verified.
func describeGuests(in client.Incident) string {
	names := map[guestOutcome][]string{}
	var troubled, others []guestOutcome
	for _, v := range in.VMs {
		if v.Guest.Host == "" {
			continue
		}
		o := outcomeOfGuest(v)
		switch {
		case names[o] != nil:
		case o.first.Host != "":
			troubled = append(troubled, o)
		default:
			others = append(others, o)
		}
		names[o] = append(names[o], v.Name)
	}
	var sentences []string
	for _, o := range slices.Concat(troubled, others) {
		subject := shortList(names[o], len(names[o]))
		sentence := guestClause(o.first, subject, len(names[o]))
		if o.then.Host != "" {
			pronoun := plain.SingularOrPlural(len(names[o]), "it", "they")
			sentence += "; after a migration, " + guestClause(o.then, pronoun, len(names[o]))
		}
		sentences = append(sentences, sentence+".")
	}
	return strings.Join(sentences, " ")
}

// guestClause describes the result that count guests share.
func guestClause(r client.GuestResult, subject string, count int) string {
	on := ""
	if r.Host != "" {
		on = " on " + string(r.Host)
	}
	switch gueststatus.Result(r.Result) {
	case gueststatus.ResultWorks:
		return fmt.Sprintf("%s worked%s as before", subject, on)
	case gueststatus.ResultCannotTell:
		return fmt.Sprintf("Haven could not tell whether %s worked%s", subject, on)
	case gueststatus.ResultCutOff:
		return fmt.Sprintf("%s %s cut off%s", subject, plain.SingularOrPlural(count, "was", "were"), on)
	case gueststatus.ResultFails:
		return fmt.Sprintf("%s did not work%s", subject, on)
	}
	return fmt.Sprintf("Haven is verifying that %s %s%s", subject, plain.SingularOrPlural(count, "works", "work"), on)
}
