package platforms

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"sync"
	"syscall"
	"testing"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// serve starts a fake, and returns a dialer that reaches it at every address.
func serve(t *testing.T, fake http.Handler) dialFunc {
	server := httptest.NewServer(fake)
	t.Cleanup(server.Close)
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}
}

// fault replaces the reply to a request. It may call forward to let the request arrive.
type fault func(req *http.Request, forward func() []byte) []byte

func loseReply(_ *http.Request, forward func() []byte) []byte {
	forward()
	return nil
}

func reply(status int, headers, body string) fault {
	return func(*http.Request, func() []byte) []byte {
		return fmt.Appendf(nil, "HTTP/1.1 %d X\r\n%sContent-Length: %d\r\n\r\n%s", status, headers, len(body), body)
	}
}

// wire is the network between a client and its manager, real or fake.
type wire struct {
	manager dialFunc

	mu      sync.Mutex
	cut     bool
	pattern *regexp.Regexp
	fault   fault
	seen    []string // each request's method, URL and body
}

func (w *wire) setCut(cut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut = cut
}

// once applies a fault to the next request that matches.
func (w *wire) once(pattern string, f fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pattern, w.fault = regexp.MustCompile(pattern), f
}

// count returns how many of the client's requests matched.
func (w *wire) count(pattern string) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	matches := regexp.MustCompile(pattern).MatchString
	for _, request := range w.seen {
		if matches(request) {
			n++
		}
	}
	return n
}

func (w *wire) dial(ctx context.Context, network, address string) (net.Conn, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cut {
		return nil, syscall.ECONNREFUSED
	}
	near, far := net.Pipe()
	ctx = context.WithoutCancel(ctx) // As with net.Dialer, an open connection outlives the context of its dial.
	go w.carry(far, func() (net.Conn, error) { return w.manager(ctx, network, address) })
	return near, nil
}

func (w *wire) carry(client net.Conn, dial func() (net.Conn, error)) {
	defer client.Close()
	req, err := http.ReadRequest(bufio.NewReader(client))
	if err != nil {
		return
	}
	body, _ := io.ReadAll(req.Body)
	req.Body = io.NopCloser(bytes.NewReader(body))
	if len(body) == 0 {
		req.Body = nil
	}
	forward := func() []byte {
		server, err := dial()
		if err != nil {
			return nil
		}
		defer server.Close()
		_ = req.Write(server)
		answer, _ := io.ReadAll(server)
		return answer
	}
	_, _ = client.Write(w.faultFor(fmt.Sprintf("%s %s %s", req.Method, req.URL, body))(req, forward))
}

func (w *wire) faultFor(request string) fault {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.seen = append(w.seen, request)
	if w.pattern == nil || !w.pattern.MatchString(request) {
		return func(_ *http.Request, forward func() []byte) []byte { return forward() }
	}
	w.pattern = nil
	return w.fault
}
