package fencing

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
)

func TestExplain(t *testing.T) {
	bmc := func(kind error, cause string) error {
		return &BMCError{Address: "bmc2:623", Err: fmt.Errorf("ipmi bmc2:623: read power: %w%s", kind, cause)}
	}
	for want, err := range map[string]error{
		"the BMC at bmc2:623 does not answer (timed out)":              bmc(ErrUnreachable, ": "+context.DeadlineExceeded.Error()),
		"the BMC at bmc2:623 does not answer (connection refused)":     bmc(ErrUnreachable, ": dial tcp [fd00::2]:443: connect: connection refused"),
		"the BMC at bmc2:623 refused the credentials (wrong password)": fmt.Errorf("test: %w", bmc(ErrAuth, ": wrong password")),
		"the BMC at bmc2:623 cannot be used (wrong certificate: 0a1b)": bmc(ErrUnsupported, ": wrong certificate: 0a1b"),
		"the BMC at bmc2:623 is busy":                                  bmc(ErrBusy, ""),
		"ipmi bmc2:623: read power: permission denied":                 bmc(os.ErrPermission, ""),
		"fence_apc exited with 1: device is busy":                      errors.New("fence_apc exited with 1: device is busy"),
	} {
		if got := Explain(err); got != want {
			t.Errorf("%v: got %q, want %q", err, got, want)
		}
	}
}
