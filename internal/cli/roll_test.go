package cli

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/client"
)

func TestRollAsksOnATerminal(t *testing.T) {
	const plan = "1. kvm-02\nFor each of these hosts in turn, Haven will drain it and reboot it."
	for name, c := range map[string]struct {
		flags, says string
		terminal    Terminal
		width, code int
		problems    []string
	}{
		"yes":             {terminal: &typist{answers: []string{"yes"}}, width: 80, says: plan},
		"no":              {terminal: &typist{answers: []string{""}}, width: 80, says: plan, code: ExitFailed},
		"impossible":      {terminal: &typist{}, width: 80, problems: []string{"no room"}, says: "no room", code: ExitRefused},
		"--yes":           {terminal: &typist{}, width: 80, flags: "--yes"},
		"JSON":            {terminal: &typist{}, width: 80, flags: "-o json"},
		"captured output": {terminal: &typist{}},
		"no terminal":     {width: 80},
	} {
		started := false
		agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var q client.RollRequest
			_ = json.NewDecoder(r.Body).Decode(&q)
			started = started || !q.DryRun
			_ = json.NewEncoder(w).Encode(client.Roll{Hosts: []client.RollHost{{Host: "kvm-02"}}, Problems: c.problems})
		}))
		var out strings.Builder
		code := Run(t.Context(), Env{
			Args:   strings.Fields("roll --reboot --socket agent " + c.flags),
			Stdout: &out, Stderr: &out, Terminal: c.terminal, Width: c.width, Getenv: func(string) string { return "" },
			Dial: func(context.Context, string, string) (net.Conn, error) {
				return net.Dial("tcp", agent.Listener.Addr().String())
			},
		})
		agent.Close()
		if code != c.code || started != (code == ExitOK) || !strings.Contains(out.String(), c.says) {
			t.Errorf("%s: exit %d, started %t:\n%s", name, code, started, &out)
		}
	}
}
