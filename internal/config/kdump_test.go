package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestKdump(t *testing.T) {
	const rest = "heartbeat: {stores: [{name: s, type: dir, path: /mnt/s/.haven}]}\nhosts: {a: {address: 10.0.0.1}}\n"
	for fencing, want := range map[string]string{
		"kdump: {enabled: true, wait: 2m, max: 1m}":        "at least 2m",
		"kdump: {enabled: true, port: 7946}":               "is the same as gossip.port",
		"kdump: {trust_network: true}":                     "has no effect",
		"kdump: {enabled: true}, watchdog: {device: auto}": "before the dump is written",
	} {
		c, err := Parse("x.yaml", []byte(watchdogBase+rest+"fencing: {"+fencing+"}\n"))
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(c.Warnings)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %q", fencing, got, want)
		}
	}
}
