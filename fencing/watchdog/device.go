package watchdog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Errors of a device.
var (
	// ErrBusy is returned when another process has the device open, such as
	// systemd's RuntimeWatchdog or sbd.
	ErrBusy = errors.New("another process has the watchdog open, such as systemd (RuntimeWatchdogSec) or sbd")
	// ErrNoWayOut is returned when the device, once started, cannot be stopped.
	ErrNoWayOut = errors.New("the watchdog cannot be stopped once it runs (nowayout)")
	// ErrSoft is returned for a software watchdog, which depends on the kernel that it monitors.
	ErrSoft = errors.New("it is a software watchdog, which stops if the kernel hangs; set fencing.watchdog.allow_softdog to use it anyway")
	// ErrUnable is returned when the device lacks a required capability.
	ErrUnable = errors.New("the watchdog cannot be used")
	// ErrNotHeld is returned when the holder should have the device open and does not.
	ErrNotHeld = errors.New("the watchdog is no longer kept open by haven-watchdog.service; it is disarmed and armed again")
)

// softIdentity is the identity that the softdog driver reports.
const softIdentity = "Software Watchdog"

// Finder opens watchdog devices.
type Finder struct {
	// AllowSoft also accepts a software watchdog.
	AllowSoft bool
	// Sys is where sysfs is; empty means /sys.
	Sys string
	// Dev is where Choose looks for devices; empty means /dev.
	Dev string
}

// Check returns an error if the device is known to be unusable. It does not open the device, which would
// start it, so Open can still fail.
func (f Finder) Check(path string) error {
	if nowayout, ok := f.attribute(path, "nowayout"); ok && nowayout != "0" {
		return fmt.Errorf("watchdog %s: %w", path, ErrNoWayOut)
	}
	if identity, ok := f.attribute(path, "identity"); ok && identity == softIdentity && !f.AllowSoft {
		return fmt.Errorf("watchdog %s: %w", path, ErrSoft)
	}
	if err := f.checkIPMI(); err != nil && f.mayBeIPMI(path) {
		return fmt.Errorf("watchdog %s: %w", path, err)
	}
	return nil
}

// attribute reads a device's sysfs attribute. "watchdog" is another name for watchdog0.
func (f Finder) attribute(path, name string) (string, bool) {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	base := filepath.Base(path)
	if f.isIPMI(path) {
		return "", false // watchdog0 is another device.
	}
	if base == "watchdog" {
		base = "watchdog0"
	}
	text, err := os.ReadFile(filepath.Join(f.sys(), "class/watchdog", base, name))
	return strings.TrimSpace(string(text)), err == nil
}

// Open opens a device, which starts it or pets it. With takeOver it skips the capability checks, because
// the device is already running.
func (f Finder) Open(path string, takeOver bool) (*Device, error) {
	if !takeOver {
		if err := f.Check(path); err != nil {
			return nil, err
		}
	}
	fd, err := unix.Open(path, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	switch {
	case errors.Is(err, unix.EBUSY):
		return nil, fmt.Errorf("open watchdog %s: %w", path, ErrBusy)
	case err != nil:
		return nil, fmt.Errorf("open watchdog %s: %w", path, err)
	}
	d := &Device{path: path, fd: fd}
	if err := d.inspect(f); err != nil && !takeOver {
		// Stopping is safe: the device was just started, and the cluster does not rely on it yet.
		return nil, errors.Join(fmt.Errorf("watchdog %s: %w", path, err), d.MagicClose())
	}
	return d, nil
}

// Adopt returns the device for a descriptor that another process passed on. It does not pet it.
// The descriptor is closed if it is not that of path.
func Adopt(path string, fd int) (*Device, error) {
	var have, want unix.Stat_t
	err := errors.Join(unix.Fstat(fd, &have), unix.Stat(path, &want))
	if err == nil && (have.Dev != want.Dev || have.Ino != want.Ino) {
		err = errors.New("another device is kept open")
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("take over watchdog %s: %w", path, err), unix.Close(fd))
	}
	return &Device{path: path, fd: fd}, nil
}

// Device is an open watchdog device. It is not safe for concurrent use. Its methods
// block only in the device's driver.
type Device struct {
	path     string
	fd       int
	Identity string
}

// inspect identifies the device, checks its capabilities and clears its pretimeout.
func (d *Device) inspect(f Finder) error {
	info, err := unix.IoctlGetWatchdogInfo(d.fd)
	if err != nil {
		return fmt.Errorf("%w: cannot read its capabilities: %w", ErrUnable, err)
	}
	d.Identity = strings.TrimRight(string(info.Identity[:]), "\x00")
	if d.Identity == ipmiIdentity {
		return errors.Join(d.clearPretimeout(), d.Pet(), f.checkIPMI())
	}
	if err := checkCapabilities(d.Identity, info.Options); err != nil {
		return err
	}
	if d.Identity == softIdentity && !f.AllowSoft {
		return ErrSoft
	}
	return d.clearPretimeout()
}

// checkCapabilities checks the capability flags of a device.
func checkCapabilities(identity string, options uint32) error {
	switch {
	case options&unix.WDIOF_ALARMONLY != 0:
		return fmt.Errorf("%w: %q only raises an alarm and does not reset the host", ErrUnable, identity)
	case options&unix.WDIOF_MAGICCLOSE == 0:
		return fmt.Errorf("%w: %q stops at every close, also when the agent is killed", ErrUnable, identity)
	case options&unix.WDIOF_SETTIMEOUT == 0:
		return fmt.Errorf("%w: %q has a timeout that cannot be set", ErrUnable, identity)
	}
	return nil
}

// Fd returns the descriptor, to pass it to a holder. The device still owns it.
func (d *Device) Fd() int { return d.fd }

// SetTimeout sets the device's timeout in whole seconds, and returns the actual value,
// which the device may have rounded. It also pets the device.
func (d *Device) SetTimeout(t time.Duration) (time.Duration, error) {
	if err := unix.IoctlSetPointerInt(d.fd, unix.WDIOC_SETTIMEOUT, int(t/time.Second)); err != nil {
		return 0, fmt.Errorf("set timeout of watchdog %s to %s: %w", d.path, t, err)
	}
	return d.Timeout()
}

// Timeout is the device's own timeout.
func (d *Device) Timeout() (time.Duration, error) { return d.seconds("timeout", unix.WDIOC_GETTIMEOUT) }

// Left returns the time until the device fires, in whole seconds. Many devices do not support this.
func (d *Device) Left() (time.Duration, error) { return d.seconds("time left", unix.WDIOC_GETTIMELEFT) }

func (d *Device) seconds(what string, request uint) (time.Duration, error) {
	n, err := unix.IoctlGetUint32(d.fd, request)
	if err != nil {
		return 0, fmt.Errorf("get %s of watchdog %s: %w", what, d.path, err)
	}
	return time.Duration(n) * time.Second, nil
}

// Pet restarts the device's countdown.
func (d *Device) Pet() error { return d.write("pet", 0) }

// MagicClose stops and closes the device. A nowayout device keeps running.
func (d *Device) MagicClose() error {
	// The descriptor is released even if close fails.
	return errors.Join(d.write("stop", 'V'), unix.Close(d.fd))
}

// Close leaves the device running. The kernel treats the last close as a pet.
func (d *Device) Close() error { return unix.Close(d.fd) }

func (d *Device) write(what string, b byte) error {
	for {
		_, err := unix.Write(d.fd, []byte{b})
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return fmt.Errorf("%s watchdog %s: %w", what, d.path, err)
		}
		return nil
	}
}
