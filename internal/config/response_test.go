package config

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

// P4: responses are passive by default. A host's setting overrides the cluster's, and a witness stays passive.
func TestResponseDefaultsAndOverrides(t *testing.T) {
	const base = `
cluster: c
gossip: {key_file: /k}
api: {ca_file: /a, cert_file: /b, key_file: /c}
helper: {plain: true}
heartbeat: {stores: [{name: s, type: dir, path: /mnt/s/.haven}]}
`
	hosts := func(own string) string {
		return "hosts:\n  a: {address: 10.0.0.1" + own + "}\n  b: {address: 10.0.0.2}\n  w: {address: 10.0.0.3, role: witness}\n"
	}
	const on = "response: {isolation: {action: power-off, delay: 45s}, storage_lost: {action: restart-elsewhere}}\n"
	tests := []struct {
		name, yaml string
		host       haven.HostID
		want       HostResponse
	}{
		{"default", base + hosts(""), "a", HostResponse{IsolationLeave, StorageLostReport, ShutdownFreeze}},
		{"the cluster's", base + on + hosts(""), "a", HostResponse{IsolationPowerOff, StorageLostRestart, ShutdownFreeze}},
		{"the cluster's, written below the hosts", base + hosts("") + on, "b", HostResponse{IsolationPowerOff, StorageLostRestart, ShutdownFreeze}},
		{"the host's own", base + on + hosts(", response: {isolation: leave}"), "a", HostResponse{IsolationLeave, StorageLostRestart, ShutdownFreeze}},
		{"only the host's own", base + hosts(", response: {isolation: shutdown}"), "a", HostResponse{IsolationShutdown, StorageLostReport, ShutdownFreeze}},
		{"another host's own", base + hosts(", response: {isolation: shutdown}"), "b", HostResponse{IsolationLeave, StorageLostReport, ShutdownFreeze}},
		{"a witness", base + on + hosts(""), "w", HostResponse{IsolationLeave, StorageLostReport, ShutdownFreeze}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c, err := Parse("x.yaml", []byte(tt.yaml))
			if err != nil {
				t.Fatal(err)
			}
			if got := c.Hosts[tt.host].Response; got != tt.want {
				t.Errorf("%+v, want %+v", got, tt.want)
			}
		})
	}
	c, err := Parse("x.yaml", []byte(base+on+hosts("")))
	if err != nil {
		t.Fatal(err)
	}
	if d := c.Response.Isolation.Delay; d != 45*time.Second || c.Response.StorageLost.Delay != time.Minute {
		t.Errorf("delays %s and %s", d, c.Response.StorageLost.Delay)
	}
}

// Without a setting, the VMs of a host that shut down do not wait for ever. Only an operator allows fencing it (P4).
func TestVMsOfAShutDownHostRestartByDefault(t *testing.T) {
	for more, want := range map[string]time.Duration{
		"": 10 * time.Minute,
		"response: {shutdown: {action: migrate}}\n":   10 * time.Minute,
		"response: {shutdown: {restart_after: 0s}}\n": 0,
	} {
		c, err := Parse("haven.yaml", []byte(small+more))
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Response.Shutdown; got.RestartAfter != want || got.Fence {
			t.Errorf("%q: got %+v, want a restart after %s and no fencing", more, got, want)
		}
	}
}

func TestHungShutdownMustNotOutlastTheTrustInAnOutlet(t *testing.T) {
	const outlet = "h1: {address: 10.0.0.1, fencing: {levels: [[strip]], devices: {strip: {driver: command, command: {program: /k/strip, style: fence-agents}}}}}"
	site := strings.Replace(small, "h1: {address: 10.0.0.1, fencing: {devices: {bmc: {address: 10.1.0.1}}}}", outlet, 1)
	for shutdown, want := range map[string][]haven.HostID{
		"{fence: true}":                    {"h1"},
		"{fence: true, restart_after: 8m}": nil,
		"{fence: true, restart_after: 0s}": nil,
		"{fence: false}":                   nil,
	} {
		c := load(t, site+"response: {shutdown: "+shutdown+"}\n")
		if got := c.HungShutdownOutlastsTrust(); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", shutdown, got, want)
		}
	}
}

func TestHungShutdownNeedsADecision(t *testing.T) {
	for _, tt := range []struct {
		key, value string
		undecided  bool
	}{
		{"response.shutdown.action", "migrate", true},
		{"response.shutdown.fence", "true", false},
		{"response.shutdown.fence", "false", false},
		{"response.shutdown.restart_after", "0s", false},
		{"fencing.pulled_plug", "operator", false},
		{"fencing.action", "none", false},
	} {
		c := build(t, small, set(t, load(t, small).Settings(), tt.key, tt.value))
		if got := c.HungShutdownUndecided(); got != tt.undecided {
			t.Errorf("%s=%s: undecided is %t", tt.key, tt.value, got)
		}
	}
	unset, declined := load(t, small), load(t, small+"response: {shutdown: {fence: false}}\n")
	if !unset.HungShutdownUndecided() || declined.HungShutdownUndecided() {
		t.Error("a file does not tell false from unset")
	}
	if build(t, small, declined.Settings()).HungShutdownUndecided() {
		t.Error("the decision is lost when the file's settings are adopted")
	}
	if unset.Fingerprint() != declined.Fingerprint() {
		t.Error("false changes the fingerprint")
	}
}
