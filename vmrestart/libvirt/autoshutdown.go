package libvirt

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"
)

var (
	autoShutdownOn   = regexp.MustCompile(`(?m)^\s*auto_shutdown_(try_save|try_shutdown|poweroff)\s*=\s*["'](all|persistent|transient)["']`)
	autoShutdownWait = regexp.MustCompile(`(?m)^\s*auto_shutdown_wait\s*=\s*([1-9][0-9]{0,3})\b`)
)

const (
	// defaultAutoShutdownWait is how long libvirt waits for guests to shut down.
	defaultAutoShutdownWait = 30 * time.Second
	// autoSaveAllowance is for saving memory and for forced stops, on which libvirt puts no limit.
	autoSaveAllowance = 2 * time.Minute
)

// HasAutoShutdown reports whether the text of a qemu.conf has libvirt's daemon stop the guests in a shutdown of the host.
func HasAutoShutdown(qemuConf []byte) bool { return autoShutdownOn.Match(qemuConf) }

// AutoShutdownTime returns how long libvirt's daemon may take to stop the guests in a shutdown of the host. It is 0 if
// qemu.conf leaves that to libvirt-guests, which is the default.
func (o Options) AutoShutdownTime() time.Duration {
	text, _ := os.ReadFile(o.qemuConf()) // Without it, libvirt has its defaults.
	if !HasAutoShutdown(text) {
		return 0
	}
	wait := defaultAutoShutdownWait
	if found := autoShutdownWait.FindSubmatch(text); found != nil {
		seconds, _ := strconv.Atoi(string(found[1])) // It has only digits.
		wait = time.Duration(seconds) * time.Second
	}
	return wait + autoSaveAllowance
}

func (o Options) qemuConf() string {
	return filepath.Join(filepath.Dir(o.withDefaults().ConfigDir), "qemu.conf")
}
