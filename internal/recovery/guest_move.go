package recovery

import (
	"github.com/haven-ha/haven/internal/ledger"
)

// CutOffResponse says what Haven does about a VM whose guest is cut off or detached, as a sentence without its full
// stop. final is set if Haven will not move it, so that a person must act.
func CutOffResponse(s *ledger.State, vm *ledger.VM, in *Input, cfg *Config) (response string, final bool) {
	return "Haven does not move it", true
}
