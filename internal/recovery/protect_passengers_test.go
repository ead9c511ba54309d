package recovery

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/ledger"
)

// A passenger that is undefined loses no protection: it had none.
func TestUndefinedPassenger(t *testing.T) {
	for _, passenger := range []bool{true, false} {
		m := New(Config{})
		m.monitor.forgetVM(&ledger.VM{Name: "web", Unprotected: passenger})
		if text := m.out.Notices[0].Text; strings.Contains(text, "no longer protected") == passenger {
			t.Errorf("passenger %t: %s", passenger, text)
		}
	}
}
