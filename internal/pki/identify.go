package pki

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/netip"

	"github.com/haven-ha/haven"
)

// HostAt returns the name of the cluster's host that listens at an address. Its certificate must
// name that address.
func (c *Credentials) HostAt(ctx context.Context, dial Dial, addr netip.AddrPort) (host haven.HostID, err error) {
	raw, err := dial(ctx, "tcp", addr.String())
	if err != nil {
		return "", err
	}
	conf := c.ClientConfig("", nil)
	conf.ServerName = addr.Addr().String()
	conf.VerifyConnection = func(state tls.ConnectionState) error {
		peer, err := c.verifyPeer(state)
		if host = peer.Host; err == nil && !peer.IsHost() {
			err = fmt.Errorf("%w: expected a host, but it is %s", ErrWrongIdentity, peer)
		}
		return err
	}
	conn := tls.Client(raw, conf)
	defer func() { _ = conn.Close() }() // nothing was sent
	if err := conn.HandshakeContext(ctx); err != nil {
		return "", err
	}
	return host, nil
}
