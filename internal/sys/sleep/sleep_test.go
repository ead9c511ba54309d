package sleep

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestEndsWithTimeOrContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if !For(ctx, time.Second) || time.Since(start) != time.Second {
			t.Errorf("a full sleep failed, or took %v", time.Since(start))
		}
		if For(ctx, time.Hour) || For(ctx, 0) || time.Since(start) != time.Minute {
			t.Errorf("an interrupted sleep succeeded, or took %v", time.Since(start))
		}
	})
}
