package setup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/haven-ha/haven"
)

const (
	agentUnit   = "havend.service"
	helperUnit  = "haven-helper.service"
	unfenceUnit = "haven-unfence.service"
)

// startServices starts the units that a host of this role needs, unless they run.
func (h *Host) startServices(ctx context.Context, role haven.Role) (started bool, err error) {
	units := []string{helperUnit, agentUnit}
	if role == haven.RoleWitness {
		units = []string{agentUnit}
	}
	for _, unit := range units {
		if h.Services.Running(ctx, unit) {
			continue
		}
		h.Progress("Starting " + unit + ".")
		if err := h.Services.Start(ctx, unit); err != nil {
			return true, fmt.Errorf("cannot start %s: %w; see 'journalctl -u %s'", unit, err, unit)
		}
		started = true
	}
	return started, nil
}

// stopServices stops the agent first, so that the helper answers while it leaves.
func (h *Host) stopServices(ctx context.Context) (err error) {
	if h.Services == nil {
		if h.watchdogArmed() {
			return UnsafeError{errors.New("the watchdog is still armed, and will REBOOT this host unless havend runs. " +
				"Start it now if it is stopped, stop it while it reaches a master or a store, and repeat this command")}
		}
		return nil
	}
	for _, unit := range []string{agentUnit, helperUnit} {
		if failed := h.Services.Stop(ctx, unit); failed != nil {
			err = errors.Join(err, fmt.Errorf("cannot stop %s: %w", unit, failed))
		}
		if unit == agentUnit && h.watchdogArmed() {
			return errors.Join(err, h.restartAgentForWatchdog(ctx))
		}
	}
	return err
}

func (h *Host) running(ctx context.Context, unit string) bool {
	return h.Services != nil && h.Services.Running(ctx, unit)
}

// watchdogArmed reports whether an agent has left the watchdog armed. It disarms it when it stops,
// but only after the master or a store has recorded that (P2).
func (h *Host) watchdogArmed() bool {
	// This is a part of watchdog.Record, whose package the CLI must not link. "auto" means that no device was found.
	var left struct {
		Armed  bool   `json:"armed"`
		Device string `json:"device"`
	}
	data, err := os.ReadFile(h.WatchdogFile) // It does not outlive a boot.
	return err == nil && json.Unmarshal(data, &left) == nil && left.Armed && left.Device != "auto"
}

// restartAgentForWatchdog starts the agent again before the watchdog fires, and returns the refusal.
func (h *Host) restartAgentForWatchdog(ctx context.Context) error {
	if err := h.Services.Start(context.WithoutCancel(ctx), agentUnit); err != nil {
		return fmt.Errorf("the watchdog is still armed, and will REBOOT this host, because the agent does not start again: %w", err)
	}
	return UnsafeError{errors.New("the watchdog is still armed and would reboot this host, so the agent was started again. " +
		"It needs a master or a store to disarm it: check 'haven status', and repeat this command")}
}

// Systemd manages the services with systemctl.
type Systemd struct{}

// systemctlTimeout is longer than the units' own start and stop timeouts.
const systemctlTimeout = 90 * time.Second

// Usable returns an error unless systemd runs and knows the agent's unit.
func (Systemd) Usable(ctx context.Context) error {
	if !exists("/run/systemd/system") {
		return errors.New("systemd is not running on this host; with --no-start you can start the services yourself")
	}
	if systemctl(ctx, "cat", agentUnit) != nil {
		return errors.New("there is no " + agentUnit + " on this host: install the package haven")
	}
	return nil
}

// Running implements Services.
func (Systemd) Running(ctx context.Context, unit string) bool {
	return systemctl(ctx, "is-enabled", unit) == nil && systemctl(ctx, "is-active", unit) == nil
}

// Start implements Services.
func (Systemd) Start(ctx context.Context, unit string) error {
	return systemctl(ctx, "enable", "--now", unit)
}

// Stop implements Services.
func (Systemd) Stop(ctx context.Context, unit string) error {
	return errors.Join(systemctl(ctx, "stop", unit), systemctl(ctx, "disable", unit))
}

// StopWatchdogHolder implements Services. The service refuses "systemctl stop", and exits at a signal.
func (Systemd) StopWatchdogHolder(ctx context.Context) (err error) {
	for _, step := range [][2]string{{"stop", "haven-watchdog.socket"}, {"kill", "haven-watchdog.service"}} {
		if systemctl(ctx, "is-active", step[1]) == nil {
			err = errors.Join(err, systemctl(ctx, step[:]...))
		}
	}
	return err
}

func systemctl(ctx context.Context, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "systemctl", append([]string{"--quiet"}, args...)...)
	cmd.WaitDelay = time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", args[0], err, strings.Join(strings.Fields(string(out)), " "))
	}
	return nil
}
