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

// beginnings notes who begins a request and does not end it: net/http cuts such a
// connection, and says nothing.
type beginnings struct {
	refusals *obs.Refusals
	mu       sync.Mutex
	conns    map[net.Conn]*beginning
}

type beginning struct {
	active bool        // something was read
	served atomic.Bool // a whole request was
}

type beginningKey struct{}

// watchBeginnings hooks them into a server that is not running yet.
func watchBeginnings(srv *http.Server, log *slog.Logger) {
	b := &beginnings{refusals: obs.NewRefusals(log, nil), conns: map[net.Conn]*beginning{}}
	next, conn := srv.Handler, srv.ConnContext
	srv.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if one, ok := r.Context().Value(beginningKey{}).(*beginning); ok {
			one.served.Store(true)
		}
		next.ServeHTTP(w, r)
	})
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if conn != nil {
			ctx = conn(ctx, c)
		}
		one := &beginning{}
		b.mu.Lock()
		b.conns[c] = one
		b.mu.Unlock()
		return context.WithValue(ctx, beginningKey{}, one)
	}
	srv.ConnState = b.changed
}

func (b *beginnings) changed(c net.Conn, state http.ConnState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	one := b.conns[c]
	switch {
	case one == nil:
	case state == http.StateActive:
		one.active = true
	case state == http.StateClosed || state == http.StateHijacked:
		delete(b.conns, c)
		// Over HTTP/2 a client may connect before it has anything to ask.
		if t, ok := c.(*tls.Conn); one.active && !one.served.Load() && (!ok || t.ConnectionState().NegotiatedProtocol != "h2") {
			b.refusals.Refuse(netx.IPOf(c.RemoteAddr().String()), "unfinished", "why", "a client did not finish its request in time")
		}
	}
}
