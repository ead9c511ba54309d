package netx

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestSilentServerKeepsNoConnection(t *testing.T) {
	for _, accepts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var ended atomic.Bool
			dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
				if !accepts {
					<-ctx.Done()
					ended.Store(true)
					return nil, ctx.Err()
				}
				client, server := net.Pipe()
				go func() {
					_, _ = io.Copy(io.Discard, server) // until the client closes
					ended.Store(true)
				}()
				return client, nil
			}
			client := http.Client{Transport: WithConnectTimeout(&http.Transport{DialContext: dial}), Timeout: time.Second}
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://silent.invalid", nil)
			if err != nil {
				t.Fatal(err)
			}
			if resp, err := client.Do(req); err == nil {
				resp.Body.Close()
				t.Fatal("the silent server answered")
			}
			if time.Sleep(connectTimeout); !ended.Load() {
				t.Errorf("the attempt outlasts its timeout (the server accepts: %t)", accepts)
			}
		})
	}
}
