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

	"github.com/haven-ha/haven/internal/testkit/must"
)

// The APIs' addresses in the cloud's network. Attached lab hosts have all but Placement.
const (
	Keystone  = "http://127.0.0.1:5000/v3"
	Nova      = "http://127.0.0.1:8774/v2.1"
	Neutron   = "http://127.0.0.1:9696/v2.0"
	Cinder    = "http://127.0.0.1:8776/v3"
	Placement = "http://127.0.0.1:8778"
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
	must.NoError(t, err)
	must.NoError(t, resp.Body.Close())
	if a.token = resp.Header.Get("X-Subject-Token"); a.token == "" {
		t.Fatalf("log in to Keystone: %s", resp.Status)
	}
	return a
}

// Call sends a request, and decodes the reply unless into is nil.
func (a *Admin) Call(method, url, body string, into any) {
	a.t.Helper()
	must.NoError(a.t, a.try(method, url, body, into))
}

func (a *Admin) try(method, url, body string, into any) error {
	req, err := http.NewRequestWithContext(a.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("X-Auth-Token", a.token)
	for api, version := range map[string]string{Nova: "compute 2.53", Placement: "placement 1.6"} {
		if strings.HasPrefix(url, api) {
			req.Header.Set("OpenStack-API-Version", version)
		}
	}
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

// AddUser creates a user with the password "secret" and roles in the project "admin".
func (a *Admin) AddUser(name string, roles ...string) {
	a.t.Helper()
	var found struct {
		Projects, Roles []struct{ ID string }
		User            struct{ ID string }
	}
	a.Call("GET", Keystone+"/projects?name=admin", "", &found)
	a.Call("POST", Keystone+"/users", fmt.Sprintf(`{"user": {"name": %q, "password": "secret", "domain_id": "default"}}`, name), &found)
	for _, role := range roles {
		a.Call("GET", Keystone+"/roles?name="+role, "", &found)
		a.Call("PUT", Keystone+"/projects/"+found.Projects[0].ID+"/users/"+found.User.ID+"/roles/"+found.Roles[0].ID, "", nil)
	}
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

// ServersOn returns the IDs of a host's servers.
func (a *Admin) ServersOn(host string) (ids []string) {
	a.t.Helper()
	for marker := ""; ; marker = "&marker=" + ids[len(ids)-1] {
		var reply struct{ Servers []struct{ ID string } }
		if a.Call("GET", Nova+"/servers?host="+host+marker, "", &reply); len(reply.Servers) == 0 {
			return ids
		}
		for _, s := range reply.Servers {
			ids = append(ids, s.ID)
		}
	}
}

// Boot creates a server on a host and waits until it is active. The group may be empty.
func (a *Admin) Boot(name, host, group string, metadata map[string]string) string {
	a.t.Helper()
	server := map[string]any{"imageRef": imageID, "networks": "none"}
	if metadata != nil {
		server["metadata"] = metadata
	}
	return a.create(name, host, group, server)
}

// BootImage is Boot with another image.
func (a *Admin) BootImage(name, host, image string) string {
	a.t.Helper()
	return a.create(name, host, "", map[string]any{"imageRef": image, "networks": "none"})
}

func (a *Admin) create(name, host, group string, server map[string]any) string {
	a.t.Helper()
	server["name"], server["availability_zone"], server["flavorRef"] = name, "nova:"+host, "tiny"
	request := map[string]any{"server": server}
	if group != "" {
		request["os:scheduler_hints"] = map[string]string{"group": group}
	}
	body, err := json.Marshal(request)
	must.NoError(a.t, err)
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

// AwaitFailedAction waits until an event of a server's latest action has failed.
func (a *Admin) AwaitFailedAction(id string) {
	a.t.Helper()
	Until(a.t, "an action of server "+id+" to fail", func() bool {
		var reply struct{ InstanceActions []struct{ Message string } }
		a.Call("GET", Nova+"/servers/"+id+"/os-instance-actions", "", &reply)
		return reply.InstanceActions[0].Message == "Error"
	})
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
	return a.service("binary=nova-compute&host=" + host)
}

func (a *Admin) service(query string) Service {
	a.t.Helper()
	var reply struct{ Services []Service }
	a.Call("GET", Nova+"/os-services?"+query, "", &reply)
	if len(reply.Services) != 1 {
		a.t.Fatalf("%s selects %d services", query, len(reply.Services))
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
