package report

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

// P4: a master of the previous version receives reports, even if the TLS handshake takes longer than a report's
// timeout.
func TestReportsReachAnOlderMaster(t *testing.T) {
	for latency, attempts := range map[time.Duration]int{time.Millisecond: 1, 400 * time.Millisecond: 5} {
		synctest.Test(t, func(t *testing.T) {
			n := simnet.New(1, simnet.Link{Latency: latency})
			defer n.Close()
			rp, end := reporterWithOldMaster(t, n)
			defer end()
			l := masterLine{rp: rp}
			defer l.Close()
			var err error
			for range attempts {
				ctx, cancel := context.WithTimeout(t.Context(), Timeout)
				_, err = l.Report(ctx, "old", peer.Report{})
				cancel()
				time.Sleep(500 * time.Millisecond)
			}
			if err != nil {
				t.Errorf("report %d at a latency of %s: %v", attempts, latency, err)
			}
		})
	}
}

// reporterWithOldMaster returns a reporter whose peer "old" speaks only HTTP/2 and accepts every report.
func reporterWithOldMaster(t *testing.T, n *simnet.Net) (rp *Reporter, end func()) {
	ca, err := pki.NewCA("c", time.Hour)
	must.NoError(t, err)
	cfg := config.Default(config.ProfileNormal)
	cfg.Hosts = map[haven.HostID]config.Host{}
	host := func(id haven.HostID, addr string) (*simnet.Process, *pki.Credentials, string) {
		cfg.Hosts[id] = config.Host{Address: netip.MustParseAddr(addr)}
		m := n.Add(cfg.Hosts[id].Address)
		m.PowerOn()
		pair, err := ca.IssueHost(id, nil, time.Hour)
		must.NoError(t, err)
		creds, err := pki.NewCredentials("c", ca.Pair().Cert, pair)
		must.NoError(t, err)
		port, _ := members.New(members.Deps{Config: config.NewLive(cfg)}).APIAddress(id)
		return m.Process(), creds, port
	}
	old, creds, port := host("old", "10.0.0.1")
	l, err := old.Listen("tcp", port)
	must.NoError(t, err)
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") })}
	l = tls.NewListener(l, creds.ServerConfig([]string{"h2"}, nil))
	go func() { _ = server.Serve(l) }()

	own, creds, port := host("new", "10.0.0.2")
	mux, err := tlsmux.Listen(tlsmux.Config{Stack: own, Addr: port, Credentials: creds, Log: slog.New(slog.DiscardHandler)})
	must.NoError(t, err)
	hosts := members.New(members.Deps{Config: config.NewLive(cfg)})
	peers := peer.New("new", client.New(tlsmux.NewTransport(own, creds, hosts.APIAddress)))
	return New(Deps{Config: config.NewLive(cfg), Host: "new", Hosts: hosts, Mux: mux, Peers: peers}), func() { own.Kill(); old.Kill(); time.Sleep(time.Minute) }
}
