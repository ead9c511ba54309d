package cli

import (
	"slices"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain/holds"
)

// showActionsRequired prints what waits for an operator. A command stays on one line, so that
// it can be pasted.
func (a *app) showActionsRequired(all []client.ActionRequired) {
	for _, v := range all {
		a.printHanging("ACTION REQUIRED: ", v.Summary)
		a.printWrapped("  ", v.Advice+":")
		a.printf("    %s\n\n", sanitizeText(oneLine(v.Command)))
	}
}

// otherActions returns the actions that a summary does not cover. Whether to confirm a host is
// left to the summary, which knows its signs of life.
func otherActions(all []client.ActionRequired, s client.Summary) []client.ActionRequired {
	return slices.DeleteFunc(slices.Clone(all), func(v client.ActionRequired) bool { return v.Command == s.Command || v.Step == holds.StepConfirmOff })
}
