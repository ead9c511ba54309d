package fencing

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

func TestOnlyAnAcceptedCommandIsLoggedAsSent(t *testing.T) {
	for _, tt := range []struct {
		action haven.FenceAction
		err    error
		want   string
	}{
		{haven.ActionOff, nil, `msg="power off sent"` + "\n"},
		{haven.ActionOn, nil, `msg="power on sent"` + "\n"},
		{haven.ActionOff, fmt.Errorf("ipmi: %w", ErrNotPermitted), `msg="power command withdrawn" action=off`},
		{haven.ActionOn, ErrUnreachable, `msg="power command not acknowledged" action=on error="device does not answer"`},
	} {
		var out strings.Builder
		logCommand(t.Context(), slog.New(slog.NewTextHandler(&out, nil)), tt.action, tt.err)
		if !strings.Contains(out.String(), tt.want) {
			t.Errorf("no %q in %s", tt.want, &out)
		}
	}
}

func TestPostponedCommandIsNoWarning(t *testing.T) {
	var out strings.Builder
	log := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))
	logCommand(t.Context(), log, haven.ActionOff, fmt.Errorf("%w: %w", ErrNotPermitted, ErrNotYet))
	if !strings.Contains(out.String(), `level=DEBUG msg="power command postponed"`) {
		t.Error(out.String())
	}
}
