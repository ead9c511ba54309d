package config_test

import (
	"crypto/sha256"
	"encoding/hex"
	"testing"

	"github.com/haven-ha/haven/internal/config"
)

// Agents compare fingerprints during an upgrade, so keys that are not set must not change them.
func TestFailbackDefaultsKeepTheFingerprint(t *testing.T) {
	sum := sha256.Sum256([]byte(`{"PerHost":2,"Total":8,"Timeout":3600000000000,"Failback":false}`))
	older := hex.EncodeToString(sum[:8])
	c := config.Default(config.ProfileNormal)
	if got := c.SectionFingerprints()["migration"]; got != older {
		t.Errorf("the fingerprint of the defaults is %s, the former version's is %s", got, older)
	}
	c.Migration.FailbackMax++
	if c.SectionFingerprints()["migration"] == older {
		t.Error("another failback_max has the same fingerprint")
	}
}
