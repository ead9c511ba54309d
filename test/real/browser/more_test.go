package browser

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/web"
)

// login comes in with a token and no certificate, straight to an agent.
func (s *suite) login(t *testing.T) {
	st, err := s.status(t)
	if err != nil {
		t.Fatal(err)
	}
	var token client.NewToken
	if err := s.client.Post(t.Context(), st.Master, client.PathTokens, client.TokenAct{Name: "phone", Role: "operator"}, &token); err != nil {
		t.Fatal(err)
	}
	p := s.open(t, "https://"+netip.AddrPortFrom(s.cluster.Host(st.Master).Addr, minicluster.APIPort).String()+"/")
	p.allow(`status of 401`)
	p.until("it asks for a token", `document.querySelector("#login")`)
	p.picture("login")
	p.write("#token", "haven_guessed"+kb.Enter)
	p.until("a wrong one is refused", says("#login-error", "Not logged in"))
	p.until("that stays to be read", `(window.refusedAt ??= Date.now()) < Date.now() - 1000 && `+says("#login-error", "Not logged in"))
	eval[chromedp.Void](p, `document.querySelector("#token").value = ""`)
	p.write("#token", token.Secret+kb.Enter)
	p.until("it knows who looks", says("#who", "phone, operator"))
	p.until("he may act", `document.querySelector('[data-do="disarm"]')`)
	p.click(`[data-do="logout"]`)
	p.until("it knows nobody again", `document.querySelector("#login")`)
}

// large: a page about 200 hosts and 5000 VMs shows a part of them at a time, and finds one.
func (s *suite) large(t *testing.T) {
	const manyHosts, manyVMs = 200, 5000
	hosts := make([]client.Host, manyHosts)
	for i := range hosts {
		alive := client.PathView{State: "alive"}
		hosts[i] = client.Host{
			Host: haven.HostID(fmt.Sprintf("kvm-%03d", i+1)), Role: haven.RoleHypervisor, Registered: true, Connected: true, Verdict: haven.VerdictHealthy,
			Network: alive, Storage: alive, Helper: alive, Power: client.PathView{State: "on"}, PowerTrusted: true, VMs: manyVMs / manyHosts,
		}
	}
	vms := make([]client.VM, manyVMs)
	for i := range vms {
		vms[i] = client.VM{
			VM: haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", i+1)), Name: fmt.Sprintf("vm-%04d", i+1), Protected: true,
			Phase: "owned", State: haven.VMRunning, Owner: hosts[i%manyHosts].Host, MemoryMiB: 2048,
		}
	}
	mux := http.NewServeMux()
	mux.Handle("/", web.Handler())
	for path, answer := range map[string]any{
		"/v1/whoami": client.WhoAmI{Name: "maria", Role: "viewer"}, client.PathInvitations: []client.Invitation{}, "/v1/hosts": hosts, "/v1/vms": vms, "/v1/incidents": []client.Incident{},
		"/v1/status": client.Status{Cluster: "big", Armed: true, Healthy: true, Sentence: "All is well.", Hosts: manyHosts, HostsUp: manyHosts, VMs: manyVMs, VMsUp: manyVMs},
	} {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(answer) // The page may have gone.
		})
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	p := s.open(t, server.URL)
	p.allow(`/v1/(events|map)`) // There is no stream here, and the map has its own test.
	p.view("#/vms", "VMs")
	p.until("a page of VMs is there", `document.querySelectorAll("tbody tr").length === 100`)
	p.until("the count is told", says("#view", "5000 VMs"))
	p.write("#filter", "vm-4321")
	p.until("one is found", `document.querySelectorAll("tbody tr").length === 1 && document.querySelector("tbody").innerText.includes("vm-4321")`)
	if got := eval[string](p, `location.hash`); got != "#/vms?q=vm-4321" {
		t.Errorf("the address is %s", got)
	}
	if !eval[bool](p, `document.activeElement.id === "filter"`) {
		t.Error("the filter lost the focus")
	}
	p.click(`#views a[href="#/vms"]`)
	p.until("the filter is empty where none counts", `document.querySelector("#filter").value === "" && document.querySelectorAll("tbody tr").length === 100`)
}
