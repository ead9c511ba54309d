package watchdog

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Auto is the device name that asks for [Finder.Choose].
const Auto = "auto"

// ErrNoDevice is returned when a host has no usable watchdog.
var ErrNoDevice = errors.New("no usable watchdog was found")

// Choice is the result of [Finder.Choose].
type Choice struct {
	Device, Identity string
	// Skipped has a line for each other device, with the reason.
	Skipped []string
}

// Kinds of usable device, best first. A BMC can be slow or restart, which delays pets.
const (
	rankChipset = iota
	rankIPMI
	rankRunning // another program probably has it open
	rankSoft
)

type candidate struct {
	device, identity string
	rank             int
}

// Choose selects the best usable device. It reads sysfs and opens nothing, because opening
// starts a watchdog. Open can therefore still refuse the device.
func (f Finder) Choose() (Choice, error) {
	var c Choice
	var usable []candidate
	for _, d := range f.candidates() {
		if err := cmp.Or(f.Check(d.device), f.checkOptions(d)); err != nil {
			c.Skipped = append(c.Skipped, err.Error())
			continue
		}
		usable = append(usable, d)
	}
	if why := f.whyNoIPMIDevice(); why != "" {
		c.Skipped = append(c.Skipped, why)
	}
	switch {
	case len(usable) == 0 && len(c.Skipped) == 0:
		return c, fmt.Errorf("%w: this host has no watchdog device; load its driver now and at every boot with "+
			"'systemctl enable --now haven-watchdog-driver@DRIVER', where DRIVER is iTCO_wdt, sp5100_tco, wdat_wdt, hpwdt or ipmi_watchdog", ErrNoDevice)
	case len(usable) == 0:
		return c, fmt.Errorf("%w: %s", ErrNoDevice, strings.Join(c.Skipped, "; "))
	}
	slices.SortStableFunc(usable, func(a, b candidate) int { return a.rank - b.rank })
	c.Device, c.Identity = usable[0].device, usable[0].identity
	for _, d := range usable[1:] {
		why := c.Device + " is preferred"
		if d.rank == rankRunning {
			why = "it is running already"
		}
		c.Skipped = append(c.Skipped, fmt.Sprintf("watchdog %s: %s", d.device, why))
	}
	return c, nil
}

func (f Finder) candidates() (all []candidate) {
	dev := cmp.Or(f.Dev, "/dev")
	numbered, _ := filepath.Glob(filepath.Join(dev, "watchdog[0-9]*")) // The pattern is valid.
	for _, path := range numbered {
		d := candidate{device: path}
		d.identity, _ = f.attribute(path, "identity")
		if state, _ := f.attribute(path, "state"); state == "active" {
			d.rank = rankRunning
		}
		if d.identity == softIdentity {
			d.rank = rankSoft
		}
		all = append(all, d)
	}
	// The device without a number is another name for watchdog0. If ipmi_watchdog took that name
	// first, the kernel numbers the other devices from 1.
	if plain := filepath.Join(dev, "watchdog"); exists(plain) && !exists(plain+"0") && f.isIPMI(plain) {
		all = append(all, candidate{device: plain, identity: ipmiIdentity, rank: rankIPMI})
	}
	return all
}

// whyNoIPMIDevice explains why ipmi_watchdog is loaded and has no device, or returns "".
func (f Finder) whyNoIPMIDevice() string {
	plain := filepath.Join(cmp.Or(f.Dev, "/dev"), "watchdog")
	switch {
	case !exists(filepath.Join(f.sys(), "module/ipmi_watchdog")):
		return ""
	case exists(plain + "0"):
		identity, _ := f.attribute(plain+"0", "identity")
		return fmt.Sprintf("ipmi_watchdog has no device, because %s took %s first; to use it, blacklist that driver in /etc/modprobe.d and reboot",
			cmp.Or(identity, "another driver"), plain)
	case !exists(plain):
		return "ipmi_watchdog has no device; check that ipmi_si has found the BMC, then unload ipmi_watchdog and load it again"
	}
	return ""
}

// checkOptions applies the tests of Open to the capabilities in sysfs, which older kernels lack.
func (f Finder) checkOptions(d candidate) error {
	text, _ := f.attribute(d.device, "options")
	options, err := strconv.ParseUint(text, 0, 32)
	if d.identity == amtIdentity {
		options, err = unix.WDIOF_ALARMONLY, nil
	}
	if err == nil {
		if err := checkCapabilities(d.identity, uint32(options)); err != nil {
			return fmt.Errorf("watchdog %s: %w", d.device, err)
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
