package plain_test

import (
	"testing"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/plain"
)

func TestDeviceError(t *testing.T) {
	for _, tt := range [][2]string{
		{
			"through h1: ipmi 10.0.0.2:623: read power: " + fencing.ErrUnreachable.Error() + ": context deadline exceeded",
			"the BMC at 10.0.0.2:623 does not answer (timed out)",
		},
		{
			"redfish [fd00::2]:443: read power: " + fencing.ErrUnreachable.Error() + ": dial tcp [fd00::2]:443: connect: connection refused",
			"the BMC at [fd00::2]:443 does not answer (connection refused)",
		},
		{
			"ipmi bmc2:623: read power: log in: " + fencing.ErrAuth.Error() + ": wrong user name or password",
			"the BMC at bmc2:623 refused the credentials (wrong user name or password)",
		},
		{
			"redfish bmc2:443: read power: " + fencing.ErrUnsupported.Error() + ": its certificate is not accepted: it has 0a1b",
			"the BMC at bmc2:443 cannot be used (its certificate is not accepted; it has 0a1b)",
		},
		{fencing.ErrUnreachable.Error() + ": through h1: POST /v1/agent/power at h1: context deadline exceeded", "it cannot be reached through h1 (timed out)"},
		{"ipmi bmc2:623: read power: " + fencing.ErrBusy.Error(), "the BMC at bmc2:623 is busy"},
		{"ipmi bmc2:623: open /etc/haven/bmc: permission denied", "ipmi bmc2:623: open /etc/haven/bmc: permission denied"},
		{"fence_apc exited with 1: device 3 is unknown", "fence_apc exited with 1: device 3 is unknown"},
		{"", ""},
	} {
		if got := plain.DeviceError(tt[0]); got != tt[1] {
			t.Errorf("%s\n got %s\nwant %s", tt[0], got, tt[1])
		}
	}
}
