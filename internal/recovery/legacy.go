package recovery

import (
	"strings"

	"github.com/haven-ha/haven"
)

// legacyRest ends the detail of a hold for a stale paused copy that a migration left behind. Masters before ledger
// level 3 marked such a copy with this text, because haven.HoldRest did not exist yet. Nothing writes the text
// now, but stored ledgers still have it, and such a copy must never be resumed (rule P1 in
// docs/dev/safety-rules.md).
const legacyRest = "is an old rest of its migration: virsh destroy it there, and never resume it"

// isLegacyRest reports whether a hold is the old form of haven.HoldRest.
func isLegacyRest(h haven.Hold) bool {
	return h.Reason == haven.HoldPaused && strings.HasSuffix(h.Detail, legacyRest)
}
