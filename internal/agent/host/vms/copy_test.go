package vms

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// Data of any size arrives without waiting for more data, also after a pause and just before the connection
// closes.
func TestCopyBothWaysHoldsNoDataBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, a := net.Pipe()
		b, target := net.Pipe()
		go CopyBothWays(t.Context(), a, b)
		sizes := []int{1, 16 << 10, 7, 256 << 10, 1<<20 + 1, 20 << 10}
		for i, size := range sizes {
			sent, got := make([]byte, size), make([]byte, size)
			_, _ = rand.Read(sent)
			go func() {
				if _, _ = source.Write(sent); i == len(sizes)-1 {
					_ = source.Close()
				}
			}()
			if _, err := io.ReadFull(target, got); err != nil || !bytes.Equal(got, sent) {
				t.Fatalf("%d bytes did not arrive as sent: %v", size, err)
			}
			time.Sleep(time.Minute)
		}
		if rest, err := io.ReadAll(target); len(rest) > 0 || err != nil {
			t.Errorf("at the end: %d more bytes, %v", len(rest), err)
		}
	})
}
