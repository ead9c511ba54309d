package setup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/haven-ha/haven/internal/explain/doctor"
)

// The checks that an operator may ignore.
const (
	checkLibvirt  = "libvirt"
	checkStore    = "store"
	checkClock    = "clock"
	checkBMC      = "bmc"
	checkNetwork  = "network"
	checkWatchdog = "watchdog"
)

// Checks names the values of Host.Ignore.
func Checks() []string {
	return []string{checkLibvirt, checkStore, checkClock, checkBMC, checkNetwork, checkWatchdog}
}

// Failure is a check that failed.
type Failure struct{ Check, Text string }

// CheckError lists the failed checks. Nothing was changed.
type CheckError struct{ Failures []Failure }

func (e *CheckError) Error() string {
	var all []string
	for _, f := range e.Failures {
		all = append(all, f.Check+": "+f.Text)
	}
	return strings.Join(all, "; ")
}

// findings collects the results of the checks.
type findings struct {
	ignore   []string
	failures []Failure
	warnings []string
}

func (f *findings) fail(check, format string, args ...any) {
	if slices.Contains(f.ignore, check) {
		f.warn(check+": "+format, args...)
		return
	}
	f.failures = append(f.failures, Failure{check, fmt.Sprintf(format, args...)})
}

func (f *findings) warn(format string, args ...any) {
	f.warnings = append(f.warnings, fmt.Sprintf(format, args...))
}

func (f *findings) err() error {
	if len(f.failures) == 0 {
		return nil
	}
	return &CheckError{f.failures}
}

// examine has havend check this machine with a trial configuration, which write puts into a temporary directory.
func (h *Host) examine(ctx context.Context, write func(layout) error) (doctor.Collected, error) {
	dir, err := os.MkdirTemp(filepath.Dir(h.Config), tempPrefix)
	if err != nil {
		return doctor.Collected{}, err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // The next run removes it otherwise.
	l := layout{config: filepath.Join(dir, "haven.yaml"), dataDir: dir}
	if err := write(l); err != nil {
		return doctor.Collected{}, err
	}
	seen, err := h.Examine(ctx, l.config)
	switch {
	case err != nil:
		return seen, fmt.Errorf("cannot check this host: %w", err)
	case len(seen.Facts) != 1:
		return seen, fmt.Errorf("cannot check this host: havend reported %d hosts", len(seen.Facts))
	case len(seen.Facts[0].Config.Hosts) > 0:
		return seen, nil
	case len(seen.Facts[0].Config.Problems) > 0:
		p := seen.Facts[0].Config.Problems[0]
		return seen, fmt.Errorf("havend refuses the settings: %s: %s; %s", p.At, p.What, p.Advice)
	}
	return seen, fmt.Errorf("cannot check this host: %s", seen.Facts[0].Data.Error)
}

// checkMachine checks what the first host and a joining one both need.
func (f *findings) checkMachine(facts *doctor.Facts) {
	if facts.Config.MissingAddress != "" {
		f.fail(checkNetwork, "no interface of this host has the address %s; choose another with --address", facts.Config.MissingAddress)
	}
	if facts.VMs != nil && facts.VMs.Error != "" {
		f.fail(checkLibvirt, "%s; start libvirtd or virtqemud, or name its socket with --libvirt-socket", facts.VMs.Error)
	}
	f.warnings = append(f.warnings, doctor.MountWarnings(facts)...)
}

// watchdogProblem says why the configured watchdog cannot be armed, or returns "".
func watchdogProblem(w doctor.Watchdog) string {
	switch {
	case w.Configured == "":
		return ""
	case len(w.Users) > 0:
		return "the watchdog is in use by " + strings.Join(w.Users, ", ")
	case w.Configured == "auto":
		return w.Unusable
	case !slices.Contains(w.Present, w.Configured):
		return "there is no watchdog " + w.Configured
	}
	return ""
}
