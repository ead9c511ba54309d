// Package service has what havend and haven-helper share as systemd services: reading the
// configuration, logging, and notifying systemd.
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

// ConfigOptions returns the options with which a service reads the configuration. They include the
// directory in which systemd has put the service's credentials.
func ConfigOptions() []config.Option {
	return []config.Option{config.WithStoreTypes(stores.SupportedTypeNames()...), config.WithCredentials(os.Getenv("CREDENTIALS_DIRECTORY"))}
}

// timerSlack is how late the kernel may fire a timer. Whenever a Go program wakes, the runtime's
// monitor thread polls every 20 µs until the program is idle again. Without slack, that causes two
// thirds of an idle agent's context switches. The detection loop's fast interval is 50 ms.
const timerSlack = 2 * time.Millisecond

// LimitResourceUse limits this process to a number of processors, collects garbage early, and sets the timer
// slack. By default Go uses all of a hypervisor's processors, keeps memory for each, and wakes an idle
// processor whenever a goroutine wakes another. GOMAXPROCS and GOGC in the environment take precedence.
func LimitResourceUse(processors int) {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(min(processors, runtime.GOMAXPROCS(0)))
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(50)
	}
	// Later threads and child processes inherit the slack. The call fails in a build with cgo, so the
	// systemd units set the same value.
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
}

// NewLog returns a logger that writes to w, in the journal's format if w leads to the journal.
func NewLog(c config.Log, w io.Writer) *slog.Logger {
	return obs.NewLog(w, obs.LogOptions{Level: c.Level, Format: c.Format, JournalStream: os.Getenv("JOURNAL_STREAM")})
}

// HostID parses name, or the machine's hostname if name is empty.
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

// LocalHostID returns the configured host that this machine is, by the given name or else by its hostname and certificate.
func LocalHostID(cfg *config.Config, name string) (haven.HostID, error) {
	if name != "" {
		return cfg.FindHost(name)
	}
	hostname, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("find the host's name: %w; set it with --host", err)
	}
	return cfg.HostOfMachine(hostname)
}

// KernelBootID is the file in which Linux has the ID of this boot.
const KernelBootID = "/proc/sys/kernel/random/boot_id"

// BootID reads the ID of this boot from path, or from KernelBootID if path is empty.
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

// States for Notify; see sd_notify(3).
const (
	Ready    = daemon.SdNotifyReady
	Stopping = daemon.SdNotifyStopping
)

// Reloading returns the state to send before a reload. It includes the time, by which systemd
// distinguishes this reload from the previous one.
func Reloading() string {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts); err != nil {
		return daemon.SdNotifyReloading
	}
	return fmt.Sprintf("%s\nMONOTONIC_USEC=%d", daemon.SdNotifyReloading, ts.Nano()/1000)
}

// Notify sends this service's state to systemd. Without systemd it does nothing.
func Notify(log *slog.Logger, state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		log.Warn("cannot notify systemd", "state", state, "error", err)
	}
}
