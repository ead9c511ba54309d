//go:build lab

package packages

import (
	"path/filepath"
	"time"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/lab/labdog"
)

// addWatchdog gives a machine the lab's watchdog as /dev/watchdog. If it expires, the test fails.
func (m *machine) addWatchdog() {
	t, at := m.t, m.path("/srv")
	t.Helper()
	m.write("/etc/tmpfiles.d/watchdog.conf", "L /dev/watchdog - - - - /srv/"+labdog.File+"\n")
	m.watchdog = labdog.Control(filepath.Join(t.TempDir(), "control"))
	name := m.run("cat /etc/hostname")
	served := make(chan error, 1)
	go func() {
		served <- labdog.Serve(labdog.Options{
			Mount: at, Control: string(m.watchdog), Identity: "labdog", Timeout: time.Minute,
			Limits:  labdog.Limits{Min: time.Second, Max: 10 * time.Minute},
			Expired: func() { t.Errorf("the watchdog of %s has expired", name) },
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

// stopWatchdog is called when a machine loses its power or reboots.
func (m *machine) stopWatchdog() error {
	if m.watchdog == "" {
		return nil
	}
	return m.watchdog.CutPower(m.t.Context())
}
