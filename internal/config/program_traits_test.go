package config

import (
	"strings"
	"testing"
	"time"
)

// TestKindsOfFenceAgents: well-known agents need no settings, and others can be given them.
func TestKindsOfFenceAgents(t *testing.T) {
	for _, tt := range []struct {
		keys              string
		limit             time.Duration
		unfences, chassis bool
		refused           string
	}{
		{keys: "fence_apc"},
		{keys: "fence_sbd", limit: 10 * time.Minute},
		{keys: "fence_sbd, off_timeout: 3m", limit: 3 * time.Minute},
		{keys: "own, off_must_complete: true", limit: 10 * time.Minute},
		{keys: "fence_scsi, proves: storage", unfences: true},
		{keys: "fence_mpath, proves: storage", unfences: true},
		{keys: "own, proves: storage, on_at_boot: true", unfences: true},
		{keys: "fence_ilo5", chassis: true},
		{keys: "own, reads_chassis: true", chassis: true},
		{keys: "own, on_at_boot: true", refused: "add proves: storage"},
		{keys: "own, off_timeout: 3m", refused: "add off_must_complete"},
	} {
		c, err := Parse("test.yaml", []byte(strings.Replace(small, "driver: ipmi, username: haven, password_file: /k/bmc",
			"driver: command, command: {style: fence-agents, program: /usr/sbin/"+tt.keys+"}", 1)))
		if (err != nil) != (tt.refused != "") || err != nil && !strings.Contains(err.Error(), tt.refused) {
			t.Errorf("%s: %v", tt.keys, err)
		}
		if err != nil {
			continue
		}
		h, _ := c.Host("h1")
		if got := h.Fencing.Devices["bmc"].Command; got.OffCompletionTimeout() != tt.limit || got.UnfencesAtBoot() != tt.unfences || got.ReportsHostPower() != tt.chassis {
			t.Errorf("%s: limit %s, unfences %v, chassis %v", tt.keys, got.OffCompletionTimeout(), got.UnfencesAtBoot(), got.ReportsHostPower())
		}
	}
}
