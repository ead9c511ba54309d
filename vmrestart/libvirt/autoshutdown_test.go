package libvirt

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestAutoShutdownTimeFollowsQEMUConf(t *testing.T) {
	dir := t.TempDir()
	for conf, want := range map[string]time.Duration{
		`#auto_shutdown_try_shutdown = "all"`:                            0,
		"auto_shutdown_try_save = \"none\"\nauto_shutdown_wait = 60":     0,
		`auto_shutdown_try_save = "persistent"`:                          150 * time.Second,
		"auto_shutdown_try_shutdown = \"all\"\nauto_shutdown_wait = 0":   150 * time.Second,
		"auto_shutdown_try_shutdown = \"all\"\nauto_shutdown_wait = 300": 7 * time.Minute,
	} {
		if err := os.WriteFile(filepath.Join(dir, "qemu.conf"), []byte(conf), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := (Options{ConfigDir: filepath.Join(dir, "qemu")}).AutoShutdownTime(); got != want {
			t.Errorf("%q: got %s, want %s", conf, got, want)
		}
	}
}
