package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// unfilteredAgent lists all VMs whatever name is asked for, as an older master does. It sends each action to posted.
func unfilteredAgent(t *testing.T, posted chan<- string) http.Handler {
	vms := []client.VM{
		{VM: "00000000-0000-4000-8000-000000000001", Name: "a", Protected: true, State: haven.VMRunning},
		{VM: "00000000-0000-4000-8000-000000000002", Name: "b", Protected: true, State: haven.VMRunning},
		{VM: "00000000-0000-4000-8000-000000000003", Name: "twin", State: haven.VMShutOff},
		{VM: "00000000-0000-4000-8000-000000000004", Name: "twin", Protected: true, State: haven.VMRunning, ToMove: true},
	}
	answer := func(w http.ResponseWriter, status int, body any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		if err := json.NewEncoder(w).Encode(body); err != nil {
			t.Error(err)
		}
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/vms", func(w http.ResponseWriter, _ *http.Request) { answer(w, http.StatusOK, vms) })
	mux.HandleFunc("GET /v1/hosts", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, http.StatusOK, []client.Host{{Host: "kvm-02"}})
	})
	mux.HandleFunc("GET /v1/vms/{vm}", func(w http.ResponseWriter, r *http.Request) {
		found := slices.DeleteFunc(slices.Clone(vms), func(v client.VM) bool { return v.Name != r.PathValue("vm") })
		switch len(found) {
		case 0:
			answer(w, http.StatusNotFound, client.Problem{Title: "not found", Status: http.StatusNotFound})
		case 1:
			answer(w, http.StatusOK, found[0])
		default:
			answer(w, http.StatusConflict, client.Problem{Title: "refused", Status: http.StatusConflict, Detail: "2 VMs have the name"})
		}
	})
	mux.HandleFunc("POST /v1/vms/{vm}/{action}", func(w http.ResponseWriter, r *http.Request) {
		var act client.Act
		if err := json.NewDecoder(r.Body).Decode(&act); err != nil {
			t.Error(err)
		}
		posted <- r.PathValue("vm") + ">" + string(act.To+act.StartOn)
		answer(w, http.StatusOK, client.Done{Status: "done"})
	})
	return mux
}

func TestArgumentsAreToldApartAlsoByAnOlderMaster(t *testing.T) {
	t.Parallel()
	for line, want := range map[string][]string{
		"start a b":             {"a>", "b>"},
		"start a kvm-02":        {"a>kvm-02"},
		"migrate a kvm-02":      {"a>kvm-02"},
		"migrate a b":           {"a>", "b>"},
		"migrate a b kvm-02":    {"a>kvm-02", "b>kvm-02"},
		"migrate twin kvm-02":   {"twin>kvm-02"},
		"migrate twin --cancel": {"twin>"},
	} {
		posted := make(chan string, 10)
		agent := httptest.NewServer(unfilteredAgent(t, posted))
		var stdout, stderr bytes.Buffer
		code := Run(t.Context(), Env{
			Args:   strings.Fields("vm " + line + " --socket unused"),
			Stdout: &stdout, Stderr: &stderr, Now: time.Now, Getenv: func(string) string { return "" },
			Dial: func(context.Context, string, string) (net.Conn, error) {
				return net.Dial("tcp", agent.Listener.Addr().String())
			},
		})
		agent.Close()
		close(posted)
		var got []string
		for request := range posted {
			got = append(got, request)
		}
		if code != ExitOK || stderr.Len() > 0 || !slices.Equal(got, want) {
			t.Errorf("%s: exit code %d and the requests %q, want %q:\n%s%s", line, code, got, want, &stdout, &stderr)
		}
	}
}
