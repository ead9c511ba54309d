package summary

import (
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
)

// maxDeliveryError is how many bytes of a delivery's error a summary shows.
const maxDeliveryError = 500

// WithFailingTargets returns the summaries of a status, with a warning for each notification target that its host
// fails to reach. These come after the other problems, and before what is resolved.
func WithFailingTargets(st client.Status, failures []notify.Failure, now time.Time) []client.Summary {
	var warnings []client.Summary
	for _, f := range failures {
		title, result := "Notifications to %s fail", "has failed"
		if notify.Delivered(f.Err) {
			title, result = "Notifications to %s miss some recipients", "has missed recipients"
		}
		cause := plain.Abbreviate(plain.Error(f.Err), maxDeliveryError)
		s := client.Summary{
			Of: "cluster", Title: fmt.Sprintf(title, f.Target),
			Happened: fmt.Sprintf("For %s, every message from %s to %s %s: %s.", plain.Duration(now.Sub(f.Since)), st.Self, f.Target, result, cause),
			Affected: "No VM is down because of this, but people may not hear of a failure.",
		}
		a := advise(client.SeverityWarning, "Repair the target, or correct its settings. Then run on %s:", st.Self)
		warnings = append(warnings, a.withCommand("haven notify test --target %s", plain.ShellQuote(f.Target)).applyTo(s))
	}
	resolved := slices.IndexFunc(st.Summaries, func(s client.Summary) bool { return s.Severity == client.SeverityOK })
	if resolved < 0 {
		resolved = len(st.Summaries)
	}
	return slices.Concat(st.Summaries[:resolved], warnings, st.Summaries[resolved:])
}
