package power

import (
	"testing"

	"github.com/haven-ha/haven/internal/config"
)

// A reload that allows a program, or no longer does, must replace the device that runs it.
func TestADeviceIsRebuiltWhenItsProgramBecomesAllowed(t *testing.T) {
	s, err := config.ParseSettings("test.yaml", []byte(`
cluster: lab
helper: {plain: true}
fencing: {levels: [[pdu]], devices: {pdu: {driver: command, command: {program: /usr/sbin/fence_apc, style: fence-agents}}}}
hosts: {h1: {address: 10.0.0.1}}
`))
	if err != nil {
		t.Fatal(err)
	}
	allowing := func(programs ...string) *config.Config {
		local := config.Default(config.ProfileNormal)
		local.AllowedPrograms = programs
		c, err := local.WithSettings(s, 1)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	if sameDevices(allowing(), allowing("/usr/sbin/fence_apc"), "h1", "h1") || !sameDevices(allowing(), allowing("/usr/sbin/fence_other"), "h1", "h1") {
		t.Error("the device must be rebuilt if, and only if, its own program is concerned")
	}
}
