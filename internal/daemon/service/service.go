// Package service is what havend and haven-helper have in common as services of
// systemd: how they read the configuration, where they log, and what they tell it.
package service

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/daemon/stores"
	"github.com/haven-ha/haven/internal/obs"
)

// ConfigOptions are how a service reads the configuration. Systemd says where it put
// the credentials of the service.
func ConfigOptions() []config.Option {
	return []config.Option{config.WithStoreTypes(stores.Usable()...), config.WithCredentials(os.Getenv("CREDENTIALS_DIRECTORY"))}
}

// timerSlack is by how much the kernel may let a timer of a service be late. Whenever a Go
// program wakes, its runtime's monitor thread polls every 20 µs until all is quiet again: that
// was two thirds of all the times that an idle agent was switched in. The shortest time that
// Haven goes by is 50 ms.
const timerSlack = 2 * time.Millisecond

// Economize has this process work on so many processors at most, collect its garbage
// early, and wake seldom. Go would take all of a hypervisor's, keep memory for each, and wake an
// idle one whenever a goroutine wakes another. GOMAXPROCS and GOGC in the environment go first.
func Economize(processors int) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(min(processors, runtime.GOMAXPROCS(0)))
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(50)
	}
	// Later threads and child processes inherit it. A build with cgo refuses; its unit says the same.
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
}

// NewLog logs as configured to w, in the journal's way when that reads it.
func NewLog(c config.Log, w io.Writer) *slog.Logger {
	return obs.NewLog(w, obs.LogOptions{Level: c.Level, Format: c.Format, JournalStream: os.Getenv("JOURNAL_STREAM")})
}

// HostID is the name given, or the machine's own.
func HostID(name string) (haven.HostID, error) {
	if name == "" {
		hostname, err := os.Hostname()
		if err != nil {
			return "", fmt.Errorf("find the host's name: %w; set it with --host", err)
		}
		name = strings.ToLower(hostname)
	}
	return haven.ParseHostID(name)
}

// Self returns the configured host that this machine is, by the given name or its hostname.
func Self(cfg *config.Config, name string) (haven.HostID, error) {
	if name == "" {
		var err error
		if name, err = os.Hostname(); err != nil {
			return "", fmt.Errorf("find the host's name: %w; set it with --host", err)
		}
	}
	return cfg.FindHost(name)
}

// KernelBootID is where Linux names its boot.
const KernelBootID = "/proc/sys/kernel/random/boot_id"

// BootID reads the name of this boot from a file; without one, from the kernel.
func BootID(path string) (haven.BootID, error) {
	if path == "" {
		path = KernelBootID
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("read boot id: %w", err)
	}
	id := strings.TrimSpace(string(data))
	if id == "" || len(id) > 64 {
		return "", fmt.Errorf("read boot id: %s has %d bytes, want 1 to 64", path, len(id))
	}
	return haven.BootID(id), nil
}

// States to tell; see sd_notify(3).
const (
	Ready    = daemon.SdNotifyReady
	Stopping = daemon.SdNotifyStopping
)

// Reloading is what systemd wants to hear before a reload, with the time by which
// it tells this one from the one before.
func Reloading() string {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		return daemon.SdNotifyReloading
	}
	return fmt.Sprintf("%s\nMONOTONIC_USEC=%d", daemon.SdNotifyReloading, ts.Nano()/1000)
}

// Tell tells systemd how this service is. Without systemd it does nothing.
func Tell(log *slog.Logger, state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		log.Warn("cannot notify systemd", "state", state, "error", err)
	}
}
