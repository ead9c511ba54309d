//go:build lab

package packages

import (
	"path/filepath"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab/labdog"
)

// addWatchdog gives a machine the lab's watchdog as /dev/watchdog.
func (m *machine) addWatchdog() {
	t, at := m.t, m.path("/srv")
	t.Helper()
	m.write("/etc/tmpfiles.d/watchdog.conf", "L /dev/watchdog - - - - /srv/"+labdog.File+"\n")
	m.watchdog = labdog.Control(filepath.Join(t.TempDir(), "control"))
	served := make(chan error, 1)
	go func() {
		served <- labdog.Serve(labdog.Options{
			Mount: at, Control: string(m.watchdog), Identity: "labdog", Timeout: time.Minute,
			Limits:  labdog.Limits{Min: time.Second, Max: 10 * time.Minute},
			Expired: func() { m.watchdogFired.Store(true) },
		})
	}()
	must.Retry(t, limit, 20*time.Millisecond, "the watchdog", func() error {
		_, err := m.watchdog.Status(t.Context())
		return err
	})
	t.Cleanup(func() {
		mustRun(t, "umount", "--force", "--lazy", at)
		must.NoError(t, <-served)
	})
}

// followWatchdog resets a machine whose watchdog has expired. That fails the test unless the machine hangs.
func (s *site) followWatchdog(name string) {
	m := s.hosts[name]
	if !m.watchdogFired.Swap(false) || !m.running() {
		return
	}
	if !m.chassis.hung {
		s.t.Errorf("the watchdog of %s has expired", name)
	}
	must.NoError(s.t, m.cutPower())
	m.beginPOST()
}

// stopWatchdog is called when a machine loses its power or reboots.
func (m *machine) stopWatchdog() error {
	if m.watchdog == "" {
		return nil
	}
	return m.watchdog.CutPower(m.t.Context())
}
