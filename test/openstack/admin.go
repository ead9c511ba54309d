package openstack

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// The APIs' addresses in the cloud's network, and on attached lab hosts.
const (
	Keystone = "http://127.0.0.1:5000/v3"
	Nova     = "http://127.0.0.1:8774/v2.1"
)

// CloudsYAML returns a clouds.yaml for a user of the project "admin".
func CloudsYAML(user, password string) string {
	return fmt.Sprintf(`clouds:
  lab:
    region_name: RegionOne
    auth:
      auth_url: %s
      username: %s
      password: %s
      user_domain_name: Default
      project_name: admin
      project_domain_name: Default
`, Keystone, user, password)
}

// Admin is the test's own client, which shares no code with Haven's. A failed call fails the test.
type Admin struct {
	t      testing.TB
	client *http.Client
	token  string
}

// NewAdmin logs in as the administrator.
func NewAdmin(t testing.TB, dial func(ctx context.Context, network, address string) (net.Conn, error)) *Admin {
	t.Helper()
	a := &Admin{t: t, client: &http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}}
	resp, err := a.client.Post(Keystone+"/auth/tokens", "application/json", strings.NewReader(`{"auth": {
		"identity": {"methods": ["password"], "password": {"user": {"name": "admin", "password": "secret", "domain": {"id": "default"}}}},
		"scope": {"project": {"name": "admin", "domain": {"id": "default"}}}}}`))
	must(t, err)
	must(t, resp.Body.Close())
	if a.token = resp.Header.Get("X-Subject-Token"); a.token == "" {
		t.Fatalf("log in to Keystone: %s", resp.Status)
	}
	return a
}

// Call sends a request, and decodes the reply unless into is nil.
func (a *Admin) Call(method, url, body string, into any) {
	a.t.Helper()
	must(a.t, a.try(method, url, body, into))
}

func (a *Admin) try(method, url, body string, into any) error {
	req, err := http.NewRequestWithContext(a.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("X-Auth-Token", a.token)
	req.Header.Set("OpenStack-API-Version", "compute 2.53")
	req.Header.Set("Content-Type", "application/json")
	resp, err := a.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // only read
	data, err := io.ReadAll(resp.Body)
	switch {
	case resp.StatusCode >= http.StatusBadRequest:
		return fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, data)
	case err != nil || into == nil:
		return err
	}
	return json.Unmarshal(data, into)
}

// Server is what the tests read of a server.
type Server struct {
	Name   string
	Status string
	Host   string `json:"OS-EXT-SRV-ATTR:host"`
	Task   string `json:"OS-EXT-STS:task_state"`
	Domain string `json:"OS-EXT-SRV-ATTR:instance_name"`
	Fault  struct{ Message string }
}

// Server reads a server.
func (a *Admin) Server(id string) Server {
	a.t.Helper()
	var reply struct{ Server Server }
	a.Call("GET", Nova+"/servers/"+id, "", &reply)
	return reply.Server
}

// ServersOn returns the IDs of a host's servers, of which it may have one page.
func (a *Admin) ServersOn(host string) (ids []string) {
	a.t.Helper()
	var reply struct{ Servers []struct{ ID string } }
	a.Call("GET", Nova+"/servers?host="+host, "", &reply)
	for _, s := range reply.Servers {
		ids = append(ids, s.ID)
	}
	return ids
}

// Boot creates a server on a host and waits until it is active. The group may be empty.
func (a *Admin) Boot(name, host, group string, metadata map[string]string) string {
	a.t.Helper()
	server := map[string]any{"name": name, "availability_zone": "nova:" + host, "imageRef": imageID, "flavorRef": "tiny", "networks": "none"}
	request := map[string]any{"server": server}
	if metadata != nil {
		server["metadata"] = metadata
	}
	if group != "" {
		request["os:scheduler_hints"] = map[string]string{"group": group}
	}
	body, err := json.Marshal(request)
	must(a.t, err)
	var reply struct{ Server struct{ ID string } }
	a.Call("POST", Nova+"/servers", string(body), &reply)
	a.Await(reply.Server.ID, "ACTIVE")
	return reply.Server.ID
}

// Act sends an action to a server and waits for the status that it leads to.
func (a *Admin) Act(id, action, status string) {
	a.t.Helper()
	a.Call("POST", Nova+"/servers/"+id+"/action", fmt.Sprintf(`{%q: null}`, action), nil)
	a.Await(id, status)
}

// Await waits until a server has a status and no task.
func (a *Admin) Await(id, status string) (s Server) {
	a.t.Helper()
	Until(a.t, "server "+id+" to be "+status, func() bool {
		if s = a.Server(id); s.Status == "ERROR" && status != "ERROR" {
			a.t.Fatalf("server %s failed: %s", id, s.Fault.Message)
		}
		return s.Status == status && s.Task == ""
	})
	return s
}

// Evacuations returns the status of each evacuation that Nova has accepted for a server.
func (a *Admin) Evacuations(id string) (statuses []string) {
	a.t.Helper()
	var reply struct{ Migrations []struct{ Status string } }
	a.Call("GET", Nova+"/os-migrations?instance_uuid="+id, "", &reply)
	for _, m := range reply.Migrations {
		statuses = append(statuses, m.Status)
	}
	return statuses
}

// Service is what the tests read of a compute service.
type Service struct {
	ID, State  string
	ForcedDown bool   `json:"forced_down"`
	UpdatedAt  string `json:"updated_at"`
}

// Service reads a host's compute service.
func (a *Admin) Service(host string) Service {
	a.t.Helper()
	var reply struct{ Services []Service }
	a.Call("GET", Nova+"/os-services?binary=nova-compute&host="+host, "", &reply)
	if len(reply.Services) != 1 {
		a.t.Fatalf("%s has %d compute services", host, len(reply.Services))
	}
	return reply.Services[0]
}

// Until polls a condition, at first quickly, and fails the test after three minutes.
func Until(t testing.TB, what string, done func() bool) {
	t.Helper()
	for begin := time.Now(); !done(); time.Sleep(min(time.Since(begin)/10, 250*time.Millisecond)) {
		if time.Since(begin) > 3*time.Minute {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}
