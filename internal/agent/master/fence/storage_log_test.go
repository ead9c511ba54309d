package fence

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

func TestStorageCommandIsLoggedByItsResult(t *testing.T) {
	for _, tt := range []struct {
		action haven.FenceAction
		err    error
		want   string
	}{
		{haven.ActionOff, nil, `WARN msg="storage device accepted the command to cut a host off"`},
		{haven.ActionOn, nil, `WARN msg="storage device accepted the command to let a host back in"`},
		{haven.ActionOff, errors.New("refused"), `WARN msg="storage command not acknowledged" error=refused`},
		{haven.ActionOff, fencing.ErrNotPermitted, `WARN msg="storage command withdrawn"`},
		{haven.ActionOff, fmt.Errorf("%w: %w", fencing.ErrNotPermitted, fencing.ErrNotYet), `DEBUG msg="storage command postponed"`},
	} {
		var out strings.Builder
		logStorageCommand(t.Context(), slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug})), tt.action, tt.err)
		if !strings.Contains(out.String(), tt.want) {
			t.Errorf("no %s in %s", tt.want, &out)
		}
	}
}
