//go:build lab

package packages

import (
	"strings"
	"testing"
)

// slowSystemctl answers as on an overloaded host: first with a timeout, later than havend's
// TimeoutStopSec, and then slowly.
const slowSystemctl = `#!/bin/sh
if mkdir /root/timed-out; then sleep 25; echo unknown; exit 1; fi
sleep 3
exec /bin/systemctl "$@"
`

func TestSlowRebootIsAnnouncedAsReboot(t *testing.T) {
	s := newSite(t, 1)
	m := s.hosts["kvm-01"]
	s.follow(installPage, "Automate it")
	m.write("/usr/local/bin/systemctl", slowSystemctl) // Only services have this directory in their path.
	m.run("chmod +x /usr/local/bin/systemctl; touch /run/first-boot")
	m.run("systemctl start --no-block reboot.target") // Nothing comes from logind.
	log := s.comesAcrossBoots("kvm-01", "test ! -e /run/first-boot; journalctl -u havend -o cat")
	for _, want := range []string{"reason=host-shutdown", "this host is rebooting", "havend.service: Deactivated successfully"} {
		if !strings.Contains(log, want) {
			t.Errorf("the log lacks %q:\n%s", want, log)
		}
	}
}
