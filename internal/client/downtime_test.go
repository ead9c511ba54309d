package client

import (
	"strings"
	"testing"
	"time"
)

func TestParseSince(t *testing.T) {
	now := time.Date(2026, 10, 11, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Duration{"90d": 90 * 24 * time.Hour, "12h": 12 * time.Hour, "2026-10-10": 36 * time.Hour} {
		if since, err := ParseSince(text, now); err != nil || now.Sub(since) != want {
			t.Errorf("%s: got %s, %v; want %s ago", text, since, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "not a period", "90": "not a period", "d": "not a period", "1.5d": "not a period", "99999999999d": "not a period",
		"0d": "in the past", "-3d": "in the past", "2026-10-12": "in the past", "999999999d": "at most 36500 days",
	} {
		if _, err := ParseSince(text, now); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", text, err, want)
		}
	}
}
