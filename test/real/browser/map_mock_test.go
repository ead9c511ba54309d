package browser

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/web"
)

// mockAPI serves the page with fixed answers, for clusters that are too large or too odd to run here.
type mockAPI struct {
	*httptest.Server
	t testing.TB

	mu      sync.Mutex
	answers map[string][]byte
	asked   map[string]int
}

// openMock opens the overview of a made-up cluster.
func (s *suite) openMock(t testing.TB, m client.Map) (*tab, *mockAPI) {
	t.Helper()
	api := &mockAPI{t: t, answers: map[string][]byte{}, asked: map[string]int{}}
	api.set("/v1/whoami", client.WhoAmI{Name: "maria", Role: "operator"})
	api.set("/v1/status", statusOf(m))
	api.set("/v1/hosts", []client.Host{})
	api.set(client.PathMap, m)
	mux := http.NewServeMux()
	mux.Handle("/", web.Handler())
	mux.HandleFunc("GET /v1/", api.answer)
	api.Server = httptest.NewServer(mux)
	t.Cleanup(api.Close)
	p := s.open(t, api.URL)
	p.allow(`status of 404`) // There is no event stream.
	p.until("the map is there", `document.querySelector("#map .host")`)
	return p, api
}

// set changes the answer to a path; nil removes it.
func (a *mockAPI) set(path string, answer any) {
	data, err := json.Marshal(answer)
	if err != nil {
		a.t.Fatal(err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.answers[path] = data
	if answer == nil {
		delete(a.answers, path)
	}
}

func (a *mockAPI) count(path string) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.asked[path]
}

func (a *mockAPI) answer(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	data, ok := a.answers[r.URL.Path]
	a.asked[r.URL.Path]++
	a.mu.Unlock()
	if !ok {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(data) // The page may have gone.
}

// healthyMap has the hosts kvm-001 and so on in zones of equal size, and the VMs vm-0001 and so on.
func healthyMap(zones, hosts, vmsEach int) client.Map {
	m := client.Map{Master: "kvm-001", Stores: []string{"nfs1", "ceph"}}
	for i := range hosts {
		h := client.MapHost{
			Host: haven.HostID(fmt.Sprintf("kvm-%03d", i+1)), Zone: fmt.Sprintf("rack-%c", 'a'+i*zones/hosts), Role: haven.RoleHypervisor,
			State: client.HostUp, Verdict: haven.VerdictHealthy,
			Load: haven.HostLoad{MemoryMiB: 256 << 10, MemoryFreeMiB: uint64(20+i*37%150) << 10, CPUs: 64, VCPUsRunning: 2 * vmsEach, BusyPercent: 10 + i*23%60},
			Paths: []client.MapPath{
				{Kind: "network", State: client.PathOK, Text: "OK"},
				{Kind: "store", Name: "nfs1", State: client.PathOK, Text: "OK"},
				{Kind: "store", Name: "ceph", State: client.PathOK, Text: "OK"},
				{Kind: "bmc", State: client.PathOK, Text: "On"},
				{Kind: "watchdog", State: client.PathNone, Text: "Not armed"},
			},
		}
		for j := range vmsEach {
			n := i*vmsEach + j + 1
			h.VMs = append(h.VMs, client.MapVM{
				VM: haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", n)), Name: fmt.Sprintf("vm-%04d", n), MemoryMiB: 8192, VCPUs: 2, State: client.RunRunning,
			})
		}
		m.Hosts = append(m.Hosts, h)
	}
	m.Hosts[0].Vote = "master"
	return m
}

// loseMains makes a host and its BMC silent, so that its VMs are presumed down.
func loseMains(h *client.MapHost) {
	h.State, h.Verdict = client.HostDown, haven.VerdictFailed
	for i := range h.Paths[:3] {
		h.Paths[i].State, h.Paths[i].Text = client.PathDown, "No heartbeat"
	}
	h.Paths[3].State, h.Paths[3].Text = client.PathUnknown, "Unreachable"
	for i := range h.VMs {
		h.VMs[i].State = client.RunUnknown
	}
}

func statusOf(m client.Map) client.Status {
	st := client.Status{Cluster: "mock", Self: m.Master, Master: m.Master, Armed: true, Healthy: true, Sentence: "All is well.", Hosts: len(m.Hosts)}
	for _, h := range m.Hosts {
		st.VMs += len(h.VMs)
		if h.State == client.HostUp {
			st.HostsUp, st.VMsUp = st.HostsUp+1, st.VMsUp+len(h.VMs)
			continue
		}
		st.Healthy, st.Sentence, st.Incidents = false, fmt.Sprintf("%s has failed.", h.Host), st.Incidents+1
		st.Summaries = append(st.Summaries, client.Summary{
			Severity: client.SeverityCritical, Host: h.Host, Title: string(h.Host) + " failed", Happened: "It and its BMC do not answer.", Affected: "Its VMs are down.",
			Next: "Check that it is off, then run:", Command: "haven fence confirm " + string(h.Host), Step: "confirm-off",
		})
	}
	return st
}

// card is the selector of a host on the map.
func card(host haven.HostID) string { return fmt.Sprintf(`#map .host[data-key=%q]`, host) }

// has is an expression: the page has exactly n such elements.
func has(n int, selector string) string {
	return fmt.Sprintf(`document.querySelectorAll(%q).length === %d`, selector, n)
}
