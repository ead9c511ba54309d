package systemd

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"time"
)

// Rebooting reports whether systemd is on its way to a reboot, as opposed to a power-off. It waits a second at most.
func Rebooting(ctx context.Context) bool {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	jobs, err := exec.CommandContext(ctx, "systemctl", "list-jobs", "--no-legend", "--full").Output()
	return err == nil && hasRebootJob(string(jobs))
}

// hasRebootJob reads a list with the columns job, unit, type and state.
func hasRebootJob(jobs string) bool {
	for line := range strings.Lines(jobs) {
		f := strings.Fields(line)
		if len(f) >= 3 && (f[1] == "reboot.target" || f[1] == "kexec.target") && f[2] == "start" {
			return true
		}
	}
	return false
}
