package system

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// askSlowLibvirt asks for ten minutes, as the start guard does, while each test takes 70 s.
func askSlowLibvirt(t *testing.T, reached bool) (tests int32, last error) {
	script := filepath.Join(t.TempDir(), "hook")
	must.NoError(t, os.WriteFile(script, nil, 0o700))
	synctest.Test(t, func(t *testing.T) {
		var begun atomic.Int32
		test := &hookTest{
			watch: &hookWatch{script: script, nextRun: time.Now().Add(time.Hour)},
			startTestVM: func(ctx context.Context) (bool, error) {
				begun.Add(1)
				select {
				case <-time.After(70 * time.Second):
					return reached, nil
				case <-ctx.Done():
					return false, ctx.Err()
				}
			},
		}
		for end := time.Now().Add(10 * time.Minute); time.Now().Before(end); time.Sleep(10 * time.Second) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			last = test.run(ctx, false)
			cancel()
		}
		tests = begun.Load()
	})
	return tests, last
}

func TestSlowHookTestPassesOnce(t *testing.T) {
	if tests, err := askSlowLibvirt(t, true); tests != 1 || err != nil {
		t.Errorf("after %d tests, the result is %v", tests, err)
	}
}

func TestSlowHookTestThatFailsLeavesLibvirtTime(t *testing.T) {
	if tests, err := askSlowLibvirt(t, false); tests != 2 || err == nil {
		t.Errorf("after %d tests, the result is %v", tests, err)
	}
}
