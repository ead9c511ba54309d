package cli

import (
	"fmt"
	"slices"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/plain"
)

// showLocks prints, for each mount, how long VMs would wait for the failed hosts' disk locks to end.
func (a *app) showLocks(waits []client.LockWait) {
	for _, w := range waits {
		a.printField("Locks", fmt.Sprintf("%s of %s on %s.", plain.Count(len(w.VMs), "VM"), w.Host, w.Sentence))
		if w.Advice != "" {
			a.printField("", "→ "+w.Advice)
		}
	}
}

// plusUnknownWait returns a suffix for a time estimate if a wait for locks has an unknown length, or else "".
func plusUnknownWait(waits []client.LockWait) string {
	if slices.ContainsFunc(waits, func(w client.LockWait) bool { return w.End == client.LockEndUnknown }) {
		return ", plus an unknown wait for locks"
	}
	return ""
}
