package recovery

import (
	"strings"

	"github.com/haven-ha/haven"
)

// legacyStaleCopySuffix ends the detail of a hold for a stale paused copy that a migration left behind. Old versions
// marked such a copy with this text, because haven.HoldRest did not exist yet. Nothing writes the text
// now, but stored ledgers still have it, and such a copy must never be resumed (rule P1 in
// docs/dev/safety-rules.md).
const legacyStaleCopySuffix = "is an old rest of its migration: virsh destroy it there, and never resume it"

// isLegacyStaleCopyHold reports whether a hold is the old form of haven.HoldRest.
func isLegacyStaleCopyHold(h haven.Hold) bool {
	return h.Reason == haven.HoldPaused && strings.HasSuffix(h.Detail, legacyStaleCopySuffix)
}
