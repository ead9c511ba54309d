package systemd

import "testing"

func TestPowerOffIsNoReboot(t *testing.T) {
	for jobs, want := range map[string]bool{
		"412 havend.service stop  running\n371 reboot.target  start waiting\n":   true,
		"412 havend.service  stop  running\n371 poweroff.target start waiting\n": false,
		"No jobs running.\n": false,
	} {
		if got := hasRebootJob(jobs); got != want {
			t.Errorf("%q: got %t", jobs, got)
		}
	}
}
