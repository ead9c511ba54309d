package contract

import (
	"strings"
	"testing"
)

func TestGateRunsAllStepsOrTheNamedOnes(t *testing.T) {
	const all = "shellcheck ansiblelint jslint lint test race simtest upgradetest labcore package"
	c := newCheckout(t, "")
	_, listed := c.run(".ci/run --list", 0)
	for _, tt := range []struct {
		line    string
		code    int
		targets string
	}{
		{".ci/run", 0, all},
		{".ci/run " + listed + " test", 0, all + " test"},
		{".ci/run lab", 0, "labcore"},
		{"FAILING=race .ci/run test race lab", 1, "test race"},
		{".ci/run test labs", 2, ""},
	} {
		_, out := c.run(tt.line, tt.code)
		if got := strings.Join(captures(`^make (.*)$`, out), " "); got != tt.targets {
			t.Errorf("%s made %q, want %q", tt.line, got, tt.targets)
		}
	}
}
