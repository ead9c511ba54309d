package config

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
)

const watchdogBase = `
cluster: c
gossip: {key_file: /k}
api: {ca_file: /a, cert_file: /b, key_file: /c}
helper: {plain: true}
`

// P4: no watchdog is armed by default. A host's setting overrides the cluster's, and a witness has none.
func TestWatchdogDefaultsAndOverrides(t *testing.T) {
	const store = "heartbeat: {stores: [{name: s, type: dir, path: /mnt/s/.haven}]}\n"
	const on = "fencing: {watchdog: {device: /dev/watchdog, timeout: 5s}}\n"
	hosts := func(own string) string {
		return "hosts:\n  a: {address: 10.0.0.1" + own + "}\n  b: {address: 10.0.0.2}\n  w: {address: 10.0.0.3, role: witness}\n"
	}
	const s = time.Second
	tests := []struct {
		name, yaml string
		host       haven.HostID
		want       Watchdog
	}{
		{"default", hosts(""), "a", Watchdog{"", 10 * s, 10 * s, false, false, false}},
		{"calm", "detection: {profile: calm}\n" + hosts(""), "a", Watchdog{"", 10 * s, 20 * s, false, false, false}},
		{"the cluster's", on + hosts(""), "b", Watchdog{"/dev/watchdog", 5 * s, 10 * s, false, false, false}},
		{"the host's own", on + hosts(", fencing: {watchdog: {device: /dev/watchdog1, silence: 20s}}"), "a", Watchdog{"/dev/watchdog1", 5 * s, 20 * s, false, false, false}},
		{"another host's own", on + hosts(", fencing: {watchdog: {device: /dev/watchdog1}}"), "b", Watchdog{"/dev/watchdog", 5 * s, 10 * s, false, false, false}},
		{"not on this host", on + hosts(`, fencing: {watchdog: {device: ""}}`), "a", Watchdog{"", 5 * s, 10 * s, false, false, false}},
		{"only on this host", hosts(", fencing: {watchdog: {device: /dev/watchdog}}"), "b", Watchdog{"", 10 * s, 10 * s, false, false, false}},
		{"the fast setting", "fencing: {watchdog: {device: auto, keep_open: true, timeout: 8s, silence: 3s}}\n" + hosts(""), "a", Watchdog{"auto", 8 * s, 3 * s, false, true, false}},
		{
			"the fast setting, calm", "detection: {profile: calm}\nfencing: {watchdog: {device: auto, keep_open: true, timeout: 8s, silence: 10s}}\n" + hosts(""),
			"a",
			Watchdog{"auto", 8 * s, 10 * s, false, true, false},
		},
		{"a witness", on + hosts(""), "w", Watchdog{}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c, err := Parse("x.yaml", []byte(watchdogBase+store+tt.yaml))
			if err != nil {
				t.Fatal(err)
			}
			if got := c.Hosts[tt.host].Fencing.Watchdog; got != tt.want {
				t.Errorf("%+v, want %+v", got, tt.want)
			}
		})
	}
}

func TestWatchdogDefaultsFitEachProfile(t *testing.T) {
	for _, p := range []Profile{ProfileFast, ProfileNormal, ProfileCalm} {
		text := watchdogBase + "heartbeat: {stores: [{name: s, type: dir, path: /mnt/s/.haven}]}\ndetection: {profile: " + string(p) + "}\n" +
			"fencing: {watchdog: {device: /dev/watchdog}}\nhosts: {a: {address: 10.0.0.1}}\n"
		if _, err := Parse("x.yaml", []byte(text)); err != nil {
			t.Errorf("%s: %v", p, err)
		}
	}
}

// Each problem is reported at the key that needs to be fixed.
func TestWatchdogRelations(t *testing.T) {
	const store = "heartbeat: {stores: [{name: s, type: dir, path: /mnt/s/.haven}]}\n"
	const one = "hosts: {a: {address: 10.0.0.1}, b: {address: 10.0.0.2}}\n"
	tests := []struct {
		name, yaml, at, want string
	}{
		{"no store", "fencing: {watchdog: {device: /dev/watchdog}}\n" + one, "x.yaml:6:30", "proves nothing without a store"},
		{"an empty list of stores", "heartbeat: {stores: []}\nfencing: {watchdog: {device: /dev/watchdog}}\n" + one, "x.yaml:7:30", "proves nothing without a store"},
		{"silence of the cluster", store + "fencing: {watchdog: {device: /dev/watchdog, silence: 3s}}\n" + one, "x.yaml:7:54", "a change of master must not reset any host"},
		{"silence of a host", store + "hosts: {a: {address: 10.0.0.1, fencing: {watchdog: {device: /dev/watchdog, silence: 3s}}}}\n", "x.yaml:7:85", "a change of master must not reset any host"},
		{"slow store", store + "hosts: {a: {address: 10.0.0.1, fencing: {watchdog: {device: /dev/watchdog, silence: 6500ms}}}}\n", "x.yaml:7:85", "a slow store must not reset any host"},
		{"kept open, short silence", store + "fencing: {watchdog: {device: /dev/watchdog, silence: 2s, keep_open: true}}\n" + one, "x.yaml:7:54", "one late heartbeat"},
		{"kept open, short timeout", store + "fencing: {watchdog: {device: /dev/watchdog, silence: 3s, timeout: 4s, keep_open: true}}\n" + one, "x.yaml:7:54", "at least 4s"},
		{"part of a second", store + "fencing: {watchdog: {device: /dev/watchdog, timeout: 2500ms}}\n" + one, "x.yaml:7:54", "not a whole number of seconds"},
		{"too short for the pets", store + "fencing: {watchdog: {device: /dev/watchdog, timeout: 1s}}\n" + one, "x.yaml:7:54", "out of range"},
		{"no path", store + "fencing: {watchdog: {device: watchdog}}\n" + one, "x.yaml:7:30", "not an absolute path"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			_, err := Parse("x.yaml", []byte(watchdogBase+tt.yaml))
			var e *Error
			if !errors.As(err, &e) {
				t.Fatalf("%v, want a problem", err)
			}
			found := slices.ContainsFunc(e.Problems, func(p Problem) bool {
				return strings.HasPrefix(p.String(), tt.at) && strings.Contains(p.String(), tt.want)
			})
			if !found {
				t.Errorf("%v, want %q at %s", err, tt.want, tt.at)
			}
		})
	}
}
