package cli

import "github.com/haven-ha/haven/internal/client"

// showActionsRequired prints what waits for an operator. A command stays on one line, so that
// it can be pasted.
func (a *app) showActionsRequired(all []client.ActionRequired) {
	for _, v := range all {
		a.hanging("ACTION REQUIRED  ", v.Summary)
		a.wrapped("  ", v.Advice+":")
		a.printf("    %s\n\n", clean(oneLine(v.Command)))
	}
}
