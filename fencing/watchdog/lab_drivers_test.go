//go:build lab

package watchdog

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab/labdog"
)

func serveModel(t *testing.T, m labdog.Model) stand {
	t.Helper()
	s := serve(t, "labdog")
	if err := s.control.Imitate(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	return s
}

// P4: with hpwdt's pretimeout and the default timeout, a healthy host would panic 1 s after a pet.
func TestLabPretimeoutIsCleared(t *testing.T) {
	for _, takeOver := range []bool{false, true} {
		s := serveModel(t, labdog.HPE)
		d := must.Value(Finder{}.Open(s.path, takeOver))(t)
		must.Value(d.SetTimeout(10 * time.Second))(t)
		if st := s.status(t); st.Pretimeout != 0 || !st.Running {
			t.Errorf("take over %v: %+v", takeOver, st)
		}
		if err := d.MagicClose(); err != nil {
			t.Error(err)
		}
	}
}

func TestLabFixedPretimeoutIsRefused(t *testing.T) {
	s := serveModel(t, labdog.FixedPretimeout)
	if _, err := (Finder{}).Open(s.path, false); !errors.Is(err, ErrUnable) || !strings.Contains(err.Error(), "pretimeout of 9s") {
		t.Fatalf("open: %v", err)
	}
	must.Eventually(t, waitLimit, "the refused device is stopped", func() bool { return !s.status(t).Running })
}

func TestLabIPMIWatchdog(t *testing.T) {
	for _, tt := range []struct {
		nowayout, action string
		want             error
	}{{"N", "reset", nil}, {"N", "power_cycle", nil}, {"Y", "reset", ErrNoWayOut}, {"N", "none", ErrUnable}} {
		s, f := serveModel(t, labdog.IPMI), Finder{Sys: t.TempDir()}
		dir := filepath.Join(f.Sys, "module/ipmi_watchdog/parameters")
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(dir+"/nowayout", []byte(tt.nowayout+"\n"), 0o644),
			os.WriteFile(dir+"/action", []byte(tt.action+"\n"), 0o644)); err != nil {
			t.Fatal(err)
		}
		d, err := f.Open(s.path, false)
		if running := s.status(t).Running; !errors.Is(err, tt.want) || running != (tt.want == nil) {
			t.Fatalf("%+v: %v, running %v", tt, err, running)
		}
		if err != nil {
			continue
		}
		if got := must.Value(d.SetTimeout(7 * time.Second))(t); got != 7*time.Second {
			t.Errorf("timeout %s", got)
		}
		if err := d.MagicClose(); err != nil {
			t.Error(err)
		}
		must.Eventually(t, waitLimit, "it is stopped", func() bool { return !s.status(t).Running })
	}
}
