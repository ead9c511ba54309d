package tlsmux

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

// Nobody keeps his rights by keeping his connection open.
func TestLapsedConnectionsAreCut(t *testing.T) {
	for _, tt := range []struct {
		name     string
		operator string // empty: a host
		dropCA   bool
		wait     time.Duration
		cut      bool
	}{
		{"operator whose certificate is good", "eve", false, time.Minute, false},
		{"operator whose certificate ends", "eve", false, 2 * time.Hour, true},
		{"operator whose authority is dropped", "eve", true, time.Minute, true},
		{"host whose certificate ends", "", false, 2 * time.Hour, false},
		{"host whose authority is dropped", "", true, time.Minute, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if cut := keptOpen(t, tt.operator, tt.dropCA, tt.wait); cut != tt.cut {
					t.Errorf("cut: %v, want %v", cut, tt.cut)
				}
			})
		})
	}
}

// keptOpen connects with a certificate of the old one of two authorities, and tells
// whether the connection is cut within the time.
func keptOpen(t *testing.T, operator string, dropCA bool, wait time.Duration) bool {
	const self haven.HostID = "kvm-01"
	old, next, dir, log := newCA(t), newCA(t), t.TempDir(), slog.New(slog.DiscardHandler)
	both := slices.Concat(old.Pair().Cert, next.Pair().Cert)
	files := pki.Files{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "host.pem"), Key: filepath.Join(dir, "host.key")}
	pair, err := next.IssueHost(self, nil, time.Hour)
	must.NoError(t, errors.Join(err, pki.SavePair(pair, files.Cert, files.Key, false), os.WriteFile(files.CA, both, 0o600)))
	own, err := pki.LoadCredentials(next.Cluster(), files, log)
	must.NoError(t, err)
	if operator == "" {
		pair, err = old.IssueHost("kvm-02", nil, time.Hour)
	} else {
		pair, err = old.IssueOperator(operator, pki.RoleAdmin, time.Hour)
	}
	must.NoError(t, err)
	peer, err := pki.NewCredentials(old.Cluster(), both, pair)
	must.NoError(t, err)

	n := simnet.New(1, simnet.Link{Latency: time.Millisecond})
	defer n.Close()
	here, there := n.Add(netip.MustParseAddr("10.0.0.1")), n.Add(netip.MustParseAddr("10.0.0.2"))
	here.PowerOn()
	there.PowerOn()
	m, err := Listen(Config{Stack: here.Process(), Addr: "10.0.0.1:7947", Credentials: own, Log: log})
	must.NoError(t, err)
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	wg.Go(func() { _ = m.Run(ctx) })
	conn, err := dial(ctx, there.Process(), peer, self, "10.0.0.1:7947", []string{protoH2})
	must.NoError(t, err)
	defer conn.Close()
	taken, err := m.HTTP().Accept()
	must.NoError(t, err)
	defer taken.Close()

	if dropCA {
		must.NoError(t, errors.Join(os.WriteFile(files.CA, next.Pair().Cert, 0o600), own.Reload()))
	}
	must.NoError(t, conn.SetReadDeadline(time.Now().Add(wait)))
	_, err = conn.Read(make([]byte, 1))
	return !errors.Is(err, os.ErrDeadlineExceeded)
}
