package power

import (
	"context"
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/ipmi"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// The requester's time limit ends the reading before the driver gives up.
func TestDelegateReportsASilentBMCAsUnreachable(t *testing.T) {
	silent := must.Value(new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { _ = silent.Close() })
	driver := must.Value(ipmi.New(ipmi.Config{
		Net: netx.Real{}, Address: silent.LocalAddr().String(), Username: "haven",
		Password: func() (string, error) { return "s3cret", nil },
	}))(t)
	pw, _ := newDevices(map[haven.HostID][][]Device{"kvm-03": {{{Name: "bmc", Key: "k", Driver: driver}}}})
	pw.d.Reliable = func() bool { return true }
	for _, identity := range []bool{false, true} {
		answer := must.Value(pw.ServePower(t.Context(), "kvm-02", peer.PowerRequest{Host: "kvm-03", Device: "k", Identity: identity, Limit: 50}))(t)
		if answer.Failed != string(fencing.FailureUnreachable) {
			t.Errorf("got %+v", answer)
		}
	}
}

func TestDelegateKeepsTheKindOfOtherErrors(t *testing.T) {
	for err, want := range map[error]fencing.Failure{
		fmt.Errorf("%w: %w", fencing.ErrOursIsAtIt, context.DeadlineExceeded):   fencing.FailureUnreachable,
		fmt.Errorf("%w: %w", fencing.ErrNotPermitted, context.DeadlineExceeded): fencing.FailureNotPermitted,
		fencing.ErrAuth:             fencing.FailureAuth,
		errors.New("exit status 1"): fencing.FailureOther,
	} {
		if got := failedPower(err).Failed; got != string(want) {
			t.Errorf("%v is %s, want %s", err, got, want)
		}
	}
}
