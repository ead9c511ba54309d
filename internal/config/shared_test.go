package config_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/config"
)

const sharedBase = `cluster: prod-a
gossip: {key_file: /etc/haven/gossip.key}
api: {ca_file: /etc/haven/ca.pem, cert_file: /etc/haven/host.pem, key_file: /etc/haven/host.key}
helper: {plain: true}
hosts:
  kvm-01: {address: 10.0.0.11}
  kvm-02: {address: 10.0.0.12}
  kvm-03: {address: 10.0.0.13}
`

// Local keys change no fingerprint. Any other key changes only that of its section.
func TestFingerprintsExcludeLocalKeys(t *testing.T) {
	of := func(text string) map[string]string {
		t.Helper()
		c, err := config.Parse("haven.yaml", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return c.SectionFingerprints()
	}
	base := of(sharedBase)
	tests := []struct {
		name, old, with string
		want            []string // sections that differ
	}{
		{"other files", "/etc/haven/", "/srv/own/", nil},
		{"own data and log", "helper:", "data_dir: /srv/haven\nlog: {level: debug}\nlibvirt: {socket: /run/x}\nhelper:", nil},
		{"a default written out", "helper:", "restart: {protect: all}\nhelper:", nil},
		{"newer defaults written out", "helper:", "restart: {start_guard: enforce}\nfencing: {pulled_plug: restart}\nhelper:", nil},
		{"an accepted pulled plug", "helper:", "fencing: {pulled_plug: operator}\nhelper:", []string{"fencing"}},
		{"a guard that only warns", "helper:", "restart: {start_guard: warn}\nhelper:", []string{"restart"}},
		{"a time", "helper:", "detection: {disk_idle: 40s}\nhelper:", []string{"detection"}},
		{"an address", "10.0.0.12", "10.0.0.22", []string{"hosts"}},
		{"a port", "api: {", "api: {port: 7999, ", []string{"api"}},
		{"the name", "prod-a", "prod-b", []string{"cluster"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var got []string
			other := of(strings.ReplaceAll(sharedBase, tt.old, tt.with))
			for _, k := range slices.Sorted(maps.Keys(base)) {
				if other[k] != base[k] {
					got = append(got, k)
				}
			}
			if !slices.Equal(got, tt.want) {
				t.Errorf("%v differ, want %v", got, tt.want)
			}
		})
	}
}
