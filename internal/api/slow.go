package api

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs"
)

// connTracker logs clients that start a request but never finish it. net/http closes such connections silently.
type connTracker struct {
	refusals *obs.Refusals
	mu       sync.Mutex
	conns    map[net.Conn]*connProgress
}

type connProgress struct {
	active bool        // some data was read
	served atomic.Bool // a request reached the handler
}

type connProgressKey struct{}

// logUnfinishedRequests installs a connTracker in a server that is not running yet.
func logUnfinishedRequests(srv *http.Server, log *slog.Logger) {
	b := &connTracker{refusals: obs.NewRefusals(log, nil), conns: map[net.Conn]*connProgress{}}
	next, conn := srv.Handler, srv.ConnContext
	srv.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if progress, ok := r.Context().Value(connProgressKey{}).(*connProgress); ok {
			progress.served.Store(true)
		}
		next.ServeHTTP(w, r)
	})
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if conn != nil {
			ctx = conn(ctx, c)
		}
		progress := &connProgress{}
		b.mu.Lock()
		b.conns[c] = progress
		b.mu.Unlock()
		return context.WithValue(ctx, connProgressKey{}, progress)
	}
	srv.ConnState = b.changed
}

func (b *connTracker) changed(c net.Conn, state http.ConnState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	progress := b.conns[c]
	switch {
	case progress == nil:
	case state == http.StateActive:
		progress.active = true
	case state == http.StateClosed || state == http.StateHijacked:
		delete(b.conns, c)
		// An HTTP/2 client may connect before it has a request to send.
		if t, ok := c.(*tls.Conn); progress.active && !progress.served.Load() && (!ok || t.ConnectionState().NegotiatedProtocol != "h2") {
			b.refusals.Refuse(netx.IPOf(c.RemoteAddr().String()), "unfinished", "why", "a client did not finish its request in time")
		}
	}
}
