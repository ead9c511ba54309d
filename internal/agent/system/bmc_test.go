package system

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/agent/watch/power"
)

// A standard BMC with an operator's account refuses both workarounds.
func TestIPMIWorkaroundSettingsReachTheDriver(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("s3cret"), 0o600); err != nil {
		t.Fatal(err)
	}
	b, err := ipmitest.Start("127.0.0.1:0", ipmitest.Config{Accounts: []ipmitest.Account{{Name: "haven", Password: "s3cret", Privilege: ipmitest.Operator}}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = b.Close() }()
	for settings, want := range map[string]fencing.Failure{
		"privilege: operator, workaround: none": fencing.FailureNone,
		"privilege: administrator":              fencing.FailurePrivilege,
		"workaround: intel20":                   fencing.FailureAuth,
	} {
		common := fmt.Sprintf("{driver: ipmi, username: haven, port: %d, password_file: %s, %s}", netip.MustParseAddrPort(b.Addr()).Port(), file, settings)
		all, err := buildFenceDevices(t, common, "{address: 127.0.0.1}", "{address: 127.0.0.9}")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := all["kvm-01"][0][0].Driver.Power(t.Context()); fencing.FailureOf(err) != want {
			t.Errorf("%s: %v, want %q", settings, err, want)
		}
		power.CloseSessions(all)
	}
}
