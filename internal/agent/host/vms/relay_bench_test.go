package vms

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/pace"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// BenchmarkRelayCipher encrypts and decrypts TLS records, which is the least that BenchmarkRelay can cost.
func BenchmarkRelayCipher(b *testing.B) {
	const size = 16 << 10
	block, err := aes.NewCipher(make([]byte, 16))
	must.NoError(b, err)
	gcm, err := cipher.NewGCM(block)
	must.NoError(b, err)
	nonce, record := make([]byte, gcm.NonceSize()), make([]byte, size, size+gcm.Overhead())
	measureCPU(b, size, func() {
		_, err := gcm.Open(record[:0], nonce, gcm.Seal(record[:0], nonce, record, nil), nil)
		must.NoError(b, err)
	})
}

// BenchmarkRelay sends memory through both agents' relays, in the pieces that QEMU writes and reads.
func BenchmarkRelay(b *testing.B) {
	const writeSize, readSize = 128 << 10, 32 << 10
	var tasks sync.WaitGroup
	b.Cleanup(tasks.Wait)
	ctx := b.Context()
	sourceQEMU, source := unixPair(b)
	target, targetQEMU := unixPair(b)
	must.NoError(b, target.SetWriteBuffer(1<<20))
	dialled, accepted := migrationPair(ctx, b, &tasks)
	unlimited := pace.NewLimit(func() int64 { return 0 })
	tasks.Go(func() { CopyBothWays(ctx, source, pace.New(dialled, unlimited)) })
	tasks.Go(func() { CopyBothWays(ctx, accepted, target) })
	tasks.Go(func() {
		pages := make([]byte, writeSize)
		for {
			if _, err := sourceQEMU.Write(pages); err != nil {
				return
			}
		}
	})
	pages := make([]byte, readSize)
	measureCPU(b, readSize, func() {
		_, err := io.ReadFull(targetQEMU, pages)
		must.NoError(b, err)
	})
}

// measureCPU runs a benchmark whose step handles size bytes, and reports the CPU time of the process.
func measureCPU(b *testing.B, size int64, step func()) {
	used := func() time.Duration {
		var usage syscall.Rusage
		must.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	b.SetBytes(size)
	before := used()
	for b.Loop() {
		step()
	}
	gib := float64(int64(b.N)*size) / (1 << 30)
	b.ReportMetric((used()-before).Seconds()/gib, "CPU-s/GiB")
}

// unixPair returns both ends of a connection on a Unix socket.
func unixPair(b *testing.B) (dialled, accepted *net.UnixConn) {
	addr := &net.UnixAddr{Name: filepath.Join(b.TempDir(), "s")}
	ln, err := net.ListenUnix("unix", addr)
	must.NoError(b, err)
	defer ln.Close()
	dialled, err = net.DialUnix("unix", nil, addr)
	must.NoError(b, err)
	accepted, err = ln.AcceptUnix()
	must.NoError(b, err)
	b.Cleanup(func() { _, _ = dialled.Close(), accepted.Close() })
	return dialled, accepted
}

// migrationPair returns both ends of a migration's TLS connection on the loopback interface.
func migrationPair(ctx context.Context, b *testing.B, tasks *sync.WaitGroup) (dialled, accepted net.Conn) {
	ca, err := pki.NewCA("bench", time.Hour)
	must.NoError(b, err)
	pair, err := ca.IssueHost("kvm-1", nil, time.Hour)
	must.NoError(b, err)
	creds, err := pki.NewCredentials(ca.Cluster(), ca.Pair().Cert, pair)
	must.NoError(b, err)
	mux, err := tlsmux.Listen(tlsmux.Config{Stack: netx.Real{}, Addr: "127.0.0.1:0", Credentials: creds, Log: slog.New(slog.DiscardHandler)})
	must.NoError(b, err)
	tasks.Go(func() { _ = mux.Run(ctx) })
	dialled, err = mux.Migrations().Dial(ctx, "kvm-1", mux.Addr().String())
	must.NoError(b, err)
	accepted, _, err = mux.Migrations().Accept()
	must.NoError(b, err)
	return dialled, accepted
}
