package views

import (
	"strings"
	"testing"
	"time"
)

// The warning comes 30 days ahead, and names the date and the command.
func TestCertificateExpiryIsAnnounced(t *testing.T) {
	now := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	for days, want := range map[int]string{-2: "expired on 2026-11-29", 0: "expired on", 12: "expires on 2026-12-13, in 12 days; renew it with 'haven pki renew'", 31: ""} {
		got := CertificateWarning("kvm-01", now.Add(time.Duration(days)*24*time.Hour), now)
		if want == "" && got != "" || !strings.Contains(got, want) {
			t.Errorf("%d days: %q, want %q", days, got, want)
		}
	}
	if got := CertificateWarning("kvm-01", time.Time{}, now); got != "" {
		t.Errorf("without a reported expiry: %q", got)
	}
}
