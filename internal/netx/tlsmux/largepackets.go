package tlsmux

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/pki"
)

// DropsLargePackets reports whether the path to a host's API port loses packets of the full MTU. It makes a TLS
// handshake whose first message is larger than a jumbo frame, and sends no request. The answer is Yes only if that
// hangs, and then works with small segments.
func DropsLargePackets(ctx context.Context, stack netx.Stack, creds *pki.Credentials, host haven.HostID, addr string) haven.Tri {
	// A server ignores the names of protocols that it does not know.
	padded := append(slices.Repeat([]string{strings.Repeat("-", 250)}, 40), protoHTTP1)
	handshake := func(ctx context.Context) error {
		conn, err := dial(ctx, stack, creds, host, addr, padded)
		if err == nil {
			_ = conn.Close() // Nothing was sent.
		}
		return err
	}
	begun := time.Now()
	switch err := handshake(netx.WithBulk(ctx)); {
	case err == nil:
		return haven.No
	case time.Since(begun) >= dialTimeout/2 && handshake(ctx) == nil: // Either end may be the first to give up.
		return haven.Yes
	}
	return haven.Unknown
}
