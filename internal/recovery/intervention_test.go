package recovery

import (
	"fmt"
	"testing"

	"github.com/haven-ha/haven/internal/ledger"
)

func TestVMArgumentIsQuotedForTheShell(t *testing.T) {
	for name, want := range map[string]string{
		"web-1.example": "web-1.example",
		"my vm":         "'my vm'",
		"a;$(b)":        "'a;$(b)'",
		"it's":          `'it'\''s'`,
		"--all":         "-- --all",
	} {
		if got := vmArgument(name); got != want {
			t.Errorf("vmArgument(%q) = %s, want %s", name, got, want)
		}
	}
}

func TestSummaryNamesTenVMs(t *testing.T) {
	iv := Intervention{Down: true, Why: "Recovery is disarmed."}
	for i := range 12 {
		iv.VMs = append(iv.VMs, &ledger.VM{Name: fmt.Sprint("v", i)})
	}
	if got, want := iv.Summary(), "12 VMs are down: v0, v1, v2, v3, v4, v5, v6, v7, v8, v9 and 2 more. Recovery is disarmed."; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
