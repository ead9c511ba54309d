package netx

import (
	"context"
	"net"
	"net/http"
	"time"
)

// connectTimeout bounds an attempt to connect, and separately its TLS handshake. It must not be
// shorter than the longest detection.probe_timeout.
const connectTimeout = 30 * time.Second

// WithConnectTimeout adds timeouts to a transport's DialContext and TLS handshake, and returns it.
// net/http goes on connecting after a request has ended, so without them every request to a
// silent server leaves a socket and a goroutine behind.
func WithConnectTimeout(t *http.Transport) *http.Transport {
	dial := t.DialContext
	if dial == nil {
		dial = Real{}.DialContext
	}
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		return dial(ctx, network, addr)
	}
	t.TLSHandshakeTimeout = connectTimeout
	return t
}
