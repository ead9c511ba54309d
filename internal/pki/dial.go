package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"time"
)

// dialTimeout bounds connecting and the handshake together, because http.Transport continues both
// after a request is cancelled.
const dialTimeout = 5 * time.Second

// Dial opens a connection. It has the signature of http.Transport.DialContext.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// TLS returns a Dial that adds a TLS handshake. It calls roots for each connection, because the
// trusted CAs can change at run time.
func (d Dial) TLS(roots func() *x509.CertPool) Dial {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, fmt.Errorf("connect with TLS: %w", err)
		}
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		conn, err := d(ctx, network, address)
		if err != nil {
			return nil, err
		}
		secured := tls.Client(conn, &tls.Config{MinVersion: tls.VersionTLS12, ServerName: host, RootCAs: roots()})
		if err := secured.HandshakeContext(ctx); err != nil {
			_ = conn.Close()
			return nil, fmt.Errorf("connect with TLS: %w", err)
		}
		return secured, nil
	}
}
