package recovery

import (
	"strings"

	"github.com/haven-ha/haven"
)

// legacyRest is how masters before ledger level 3, which had no hold reason for it, marked a stale
// paused copy. Nothing writes it now, but stored ledgers have it, and such a copy must not be resumed (P1).
const legacyRest = "is an old rest of its migration: virsh destroy it there, and never resume it"

// isLegacyRest reports whether a hold is the old form of haven.HoldRest.
func isLegacyRest(h haven.Hold) bool {
	return h.Reason == haven.HoldPaused && strings.HasSuffix(h.Detail, legacyRest)
}
