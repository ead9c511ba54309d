package api_test

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/netx/tlsmux"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

// ticks streams a line every 20 s until its listener is gone, and says why it ended.
func ticks(ended chan<- error) api.Route {
	return api.Route{Pattern: "GET /ticks", Access: api.AccessViewer, Stream: func(ctx context.Context, _ *api.Call, send func([]byte) error) error {
		for i := 0; ; i++ {
			if err := send(fmt.Appendf(nil, "data: %d\n\n", i)); err != nil {
				ended <- err
				return err
			}
			select {
			case <-ctx.Done():
				ended <- nil
				return nil
			case <-time.After(20 * time.Second):
			}
		}
	}}
}

// TestStreamsOutliveTheDeadlines: the server's time limits for an answer do not cut a
// stream, over HTTP/2 as over HTTP/1.1; the end of the server does, and so does that of
// the listener's network.
func TestStreamsOutliveTheDeadlines(t *testing.T) {
	for _, proto := range []string{"HTTP/2.0", "HTTP/1.1"} {
		for _, end := range []string{"server ends", "listener's network is dead"} {
			t.Run(proto+", "+end, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { streamFor(t, proto, end == "server ends") })
			})
		}
	}
}

func streamFor(t *testing.T, proto string, serverEnds bool) {
	n := simnet.New(1, simnet.Link{Latency: time.Millisecond})
	hostAddr, mine := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	host, me := n.Add(hostAddr), n.Add(mine)
	host.PowerOn()
	me.PowerOn()
	ca, err := pki.NewCA(cluster, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	s, log := server{ca: ca}, slog.New(slog.DiscardHandler)
	pair, err := ca.IssueHost("kvm-01", []netip.Addr{hostAddr}, time.Hour)
	addr := netip.AddrPortFrom(hostAddr, 7947).String()
	mux, err := tlsmux.Listen(tlsmux.Config{Stack: host.Process(), Addr: addr, Credentials: credentials(t, ca, pair, err), Log: log})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	var wg sync.WaitGroup
	wg.Go(func() { _ = mux.Run(ctx) })
	h := api.Handler(api.Config{Cluster: cluster, Routes: []api.Route{ticks(ended)}, Log: log})
	wg.Go(func() { _ = api.Serve(ctx, mux.HTTP(), h, false, log) })
	plain, err := host.Process().Listen("tcp", "0.0.0.0:80")
	if err != nil {
		t.Fatal(err)
	}
	wg.Go(func() { _ = api.Serve(ctx, plain, h, true, log) })

	url := "https://kvm-01/ticks"
	tr := tlsmux.NewTransport(me.Process(), s.operator(t, pki.RoleViewer), func(haven.HostID) (string, bool) { return addr, true })
	if proto == "HTTP/1.1" { // as over the local socket
		tr, url = &http.Transport{DialContext: me.Process().DialContext}, "http://10.0.0.1/ticks"
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	if resp.Proto != proto || resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != "text/event-stream" {
		t.Errorf("%s %s %s", resp.Proto, resp.Status, resp.Header)
	}
	begun, lines := time.Now(), bufio.NewScanner(resp.Body)
	for more, i := true, 0; more && i < 60; i++ {
		more = lines.Scan()
	}
	if took := time.Since(begun); lines.Err() != nil || took < 9*time.Minute {
		t.Errorf("the stream was cut after %s: %v", took, lines.Err())
	}
	if serverEnds {
		stop()
		if err := <-ended; err != nil {
			t.Errorf("the server ended, and its stream with %v", err)
		}
	} else {
		me.PowerOff()
		<-ended //nolint:errcheck // The test is that the stream ends at all.
	}
	stop()
	_ = resp.Body.Close()
	tr.CloseIdleConnections()
	wg.Wait()
	host.PowerOff()
	time.Sleep(3 * time.Minute)
	n.Close()
}
