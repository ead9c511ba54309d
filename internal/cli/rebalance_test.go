package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
)

func TestRebalanceWaitPrintsTheResult(t *testing.T) {
	t.Parallel()
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		run := &client.RebalanceRun{State: client.RebalanceDone}
		if r.Method == http.MethodPost {
			run.State = client.RebalanceRunning
		}
		w.Header().Set("Content-Type", "application/json")
		if err := json.NewEncoder(w).Encode(client.Rebalance{Run: run}); err != nil {
			t.Error(err)
		}
	}))
	defer agent.Close()
	var stdout, stderr bytes.Buffer
	code := Run(t.Context(), Env{
		Args:   []string{"rebalance", "--apply", "--wait", "-o", "json", "--socket", "unused"},
		Stdout: &stdout, Stderr: &stderr, Now: time.Now, Getenv: func(string) string { return "" },
		Dial: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("tcp", agent.Listener.Addr().String())
		},
	})
	if v, err := decode[client.Rebalance](stdout.Bytes()); code != ExitOK || err != nil || v.Run.State != client.RebalanceDone {
		t.Errorf("exit code %d, %v:\n%s%s", code, err, &stdout, &stderr)
	}
}
