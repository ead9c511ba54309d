package recovery

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/ledger"
)

// A tracked unprotected VM that is undefined had no protection to lose.
func TestUndefinedUnprotectedVMLosesNoProtection(t *testing.T) {
	for _, unprotected := range []bool{true, false} {
		m := New(Config{})
		m.monitor.forgetVM(&ledger.VM{Name: "web", Unprotected: unprotected})
		if text := m.out.Notices[0].Text; strings.Contains(text, "no longer protected") == unprotected {
			t.Errorf("unprotected %t: %s", unprotected, text)
		}
	}
}
