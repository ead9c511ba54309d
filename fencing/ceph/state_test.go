package ceph

import (
	"net/netip"
	"testing"
)

func TestBlocklistFormats(t *testing.T) {
	const (
		entries = `[{"addr":"10.0.0.7:0/0","until":"2036-01-02T03:04:05.000000+0000"}]`
		ranges  = `[{"range":"10.1.0.0:0/24","until":"2036-01-02T03:04:05.000000+0000"}]`
	)
	for output, listed := range map[string]bool{
		entries:                            true,
		entries + ranges:                   true,
		"[" + entries + "," + ranges + "]": true,
		"[]" + ranges:                      false,
		"[[]," + ranges + "]":              false,

		`{"blocklist":` + entries + `,"range_blocklist":` + ranges + "}": true,
		`{"blocklist":[],"range_blocklist":` + ranges + "}":              false,
	} {
		state, err := parseState([]byte(monDump + output))
		if got := state.blocked[netip.MustParseAddr("10.0.0.7")].Year() == 2036; err != nil || got != listed || len(state.blocked) > 1 {
			t.Errorf("%s: got %v, %v", output, state.blocked, err)
		}
	}
	// An unknown format must not read as an empty list, which would verify a readmission.
	for _, output := range []string{"null", "{}", `{"entries":` + entries + "}", `[{"blocklist":` + entries + "}]", "[null]", `{"blocklist":7}`, "[" + entries} {
		if state, err := parseState([]byte(monDump + output)); err == nil {
			t.Errorf("%s: got %v, want an error", output, state.blocked)
		}
	}
}
