// Package systemd runs programs as transient units, and reboots or powers off the host.
package systemd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// commandTimeout bounds one call of systemctl or systemd-run.
const commandTimeout = 10 * time.Second

// Manager is the service manager of the host on which this process is the main process of Service.
// In any other process it does nothing, so an agent that a test started cannot reboot the machine.
type Manager struct {
	Service string
	// Dir records the units that were started. It must last until the host reboots.
	Dir string

	busy sync.Mutex // held from the record of a unit until it is started
}

// run finishes a command even if the caller has given up, so that its effect is known.
func run(ctx context.Context, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %s", name, cmp.Or(strings.Join(strings.Fields(string(out)), " "), err.Error()))
	}
	return string(out), nil
}

// show returns the properties of a unit that this package needs.
func show(ctx context.Context, unit string) (map[string]string, error) {
	out, err := run(ctx, "systemctl", "show", "--property=MainPID,LoadState,ActiveState,Job,Result,ExecMainStatus", "--", unit)
	properties := map[string]string{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		properties[key] = value
	}
	return properties, err
}

// Check returns why these programs could not be run, or the host not be shut down.
func (m *Manager) Check(ctx context.Context, programs ...string) error {
	notOurs := fmt.Errorf("the agent does not run as the systemd unit %s", m.Service)
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return notOurs
	}
	if unit, err := show(ctx, m.Service); err != nil {
		return err
	} else if unit["MainPID"] != strconv.Itoa(os.Getpid()) {
		return notOurs
	}
	for _, path := range programs {
		if err := checkProgram(path); err != nil {
			return err
		}
	}
	return nil
}

func checkProgram(path string) error {
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s does not exist", path)
	case err != nil:
		return err
	case !info.Mode().IsRegular() || info.Mode()&0o111 == 0:
		return fmt.Errorf("%s is not an executable file", path)
	case int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid():
		return fmt.Errorf("%s would run as root, and belongs to another user; run 'chown root %[1]s'", path)
	case info.Mode()&0o022 != 0:
		return fmt.Errorf("%s would run as root, and other users can change it; run 'chmod go-w %[1]s'", path)
	}
	return nil
}

// Run starts a program as a unit, unless that unit was started before, and returns its state.
func (m *Manager) Run(ctx context.Context, unit string, argv []string) (ended bool, failure string, err error) {
	if !strings.HasPrefix(unit, "haven-") || strings.Trim(unit, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
		return false, "", fmt.Errorf("%q is not a valid name for a unit of Haven", unit)
	}
	if !m.busy.TryLock() {
		return false, "", errors.New("systemd has not answered the last request yet")
	}
	defer m.busy.Unlock()
	record := filepath.Join(m.Dir, unit)
	if _, err := os.Stat(record); errors.Is(err, fs.ErrNotExist) {
		if err := m.checkIdle(ctx); err != nil {
			return false, "", err
		}
		if err := checkProgram(argv[0]); err != nil {
			return true, "was not started: " + err.Error(), nil
		}
		if err := errors.Join(os.MkdirAll(m.Dir, 0o700), os.WriteFile(record, nil, 0o600)); err != nil {
			return false, "", err
		}
		_, err := run(ctx, "systemd-run", startArguments(unit, argv)...)
		return false, "", err
	}
	properties, err := show(ctx, unit+".service")
	if err != nil {
		return false, "", err
	}
	ended, failure = result(properties)
	return ended, failure, nil
}

// startArguments describes a unit that keeps its result. It has no timeout, and refuses a restart, as by
// needrestart: an upgrade must be neither interrupted nor repeated.
func startArguments(unit string, argv []string) []string {
	args := []string{"--unit=" + unit, "--no-block", "--service-type=oneshot", "--remain-after-exit", "--uid=root", "--property=RefuseManualStop=yes", "--", argv[0]}
	for _, arg := range argv[1:] {
		args = append(args, strings.ReplaceAll(arg, "$", "$$"))
	}
	return args
}

// result reads the state of a unit that was started.
func result(unit map[string]string) (ended bool, failure string) {
	switch state := unit["ActiveState"]; {
	case state == "active":
		return true, ""
	case state == "failed" && unit["Result"] == "exit-code":
		return true, "failed with exit status " + unit["ExecMainStatus"]
	case state == "failed":
		return true, "failed (" + unit["Result"] + ")"
	case state == "inactive" && unit["Job"] == "":
		return true, "has an unknown result, because its unit is gone"
	}
	return false, ""
}

// checkIdle is Check, and also fails while a program runs that Run started.
func (m *Manager) checkIdle(ctx context.Context) error {
	if err := m.Check(ctx); err != nil {
		return err
	}
	started, err := os.ReadDir(m.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, unit := range started {
		properties, err := show(ctx, unit.Name()+".service")
		if err != nil {
			return err
		}
		if ended, _ := result(properties); !ended {
			return fmt.Errorf("an earlier program still runs; wait for it, or run there 'systemctl kill %s'", unit.Name())
		}
	}
	return nil
}

// Reboot begins an orderly reboot, unless that would interrupt a program.
func (m *Manager) Reboot(ctx context.Context) error {
	if err := m.checkIdle(ctx); err != nil {
		return err
	}
	_, err := run(ctx, "systemctl", "--no-block", "reboot")
	return err
}

// PowerOff sets a timer for an orderly power-off, unless one is set. No inhibitor can block it.
func (m *Manager) PowerOff(ctx context.Context, delay time.Duration) error {
	const unit = "haven-poweroff"
	if err := m.Check(ctx); err != nil {
		return err
	}
	if timer, err := show(ctx, unit+".timer"); err != nil || timer["ActiveState"] == "active" {
		return err
	}
	_, err := run(ctx, "systemd-run", "--unit="+unit, "--collect", fmt.Sprintf("--on-active=%dms", delay.Milliseconds()),
		"--timer-property=AccuracySec=100ms", "--", "systemctl", "--no-block", "--ignore-inhibitors", "poweroff")
	return err
}
