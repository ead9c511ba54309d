package pace

import (
	"net"
	"sync"
)

// Batched wraps a raw connection that will carry a paced TLS connection. TLS writes each 16 KiB record
// separately, and the wrapper joins the records of one paced write into one system call.
func Batched(c net.Conn) net.Conn {
	if queueOf(c) == nil {
		return c
	}
	return &batcher{Conn: c}
}

type batcher struct {
	net.Conn

	mu      sync.Mutex // TLS also writes when it reads or closes
	holding bool
	held    []byte
}

// batcherOf finds the batcher below TLS and other wrappers. It returns nil if there is none.
func batcherOf(c net.Conn) *batcher {
	switch c := c.(type) {
	case *batcher:
		return c
	case interface{ NetConn() net.Conn }:
		return batcherOf(c.NetConn())
	}
	return nil
}

func (b *batcher) NetConn() net.Conn { return b.Conn }

func (b *batcher) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.holding {
		return b.Conn.Write(p)
	}
	b.held = append(b.held, p...)
	return len(p), nil
}

// hold keeps all writes back until flush.
func (b *batcher) hold() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.holding = true
}

func (b *batcher) flush() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, err := b.Conn.Write(b.held)
	b.holding, b.held = false, b.held[:0]
	return err
}
