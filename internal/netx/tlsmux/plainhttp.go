package tlsmux

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"
)

const plainHTTPHint = "This is a Haven agent, and this port only accepts HTTPS. Use https:// instead of http://.\n"

// Limits for one answer to plain HTTP.
const (
	plainHTTPTimeout  = time.Second
	plainHTTPMaxBytes = 16 << 10
)

// sentPlainHTTP reports whether a handshake failed because the peer sent an HTTP request.
func sentPlainHTTP(err error) bool {
	e, ok := errors.AsType[tls.RecordHeaderError](err)
	return ok && e.Conn != nil && slices.Contains([]string{"GET /", "HEAD ", "POST ", "PUT /", "DELET", "PATCH", "OPTIO"}, string(e.RecordHeader[:]))
}

// answerPlainHTTP writes a fixed hint to use HTTPS. The caller holds the handshake's slot
// meanwhile, and ctx has the handshake's deadline.
func answerPlainHTTP(ctx context.Context, conn net.Conn) {
	ctx, cancel := context.WithTimeout(ctx, plainHTTPTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, err := fmt.Fprintf(conn, "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
		len(plainHTTPHint), plainHTTPHint)
	if err != nil {
		return
	}
	if half, ok := conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		// Closing with an unread request would reset the connection, and the hint could be lost.
		_, _ = io.CopyN(io.Discard, conn, plainHTTPMaxBytes)
	}
}
