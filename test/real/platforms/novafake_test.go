package platforms

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/haven-ha/haven/test/real/openstack"
)

type object = map[string]any

const fakePage = 2

func fakeID(n int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", n) }

type novaServer struct {
	id, name, host, state, task, group, fault string
	metadata                                  map[string]string
	image, flavor                             any
	properties                                object // of its image or boot volume
	ports                                     []object
	actions                                   []object // newest first
	stages                                    []func() // one runs after each read of the server
}

type novaRecord struct {
	ID     int    `json:"id"`
	UUID   string `json:"uuid"`
	Server string `json:"instance_uuid"`
	Source string `json:"source_compute"`
	Type   string `json:"migration_type"`
	Status string `json:"status"`
}

// fakeNova is Keystone, Nova, and a little of Neutron and Cinder. Like Nova, it accepts a second
// evacuation of a server.
type fakeNova struct {
	mu          sync.Mutex
	mux         *http.ServeMux
	ids         int
	tokens      map[string]string // the role of each
	off, forced map[string]bool
	servers     []*novaServer
	records     []*novaRecord
	groups      []string
	masakari    []string // the hosts of its one segment
	newest      string   // microversion
	absent      bool     // only a proxy answers
}

func newFakeNova(t *testing.T) (*fakeNova, novaSite) {
	f := &fakeNova{newest: "2.99", mux: http.NewServeMux(), tokens: map[string]string{}, off: map[string]bool{}, forced: map[string]bool{}}
	f.mux.HandleFunc("POST /v3/auth/tokens", f.login)
	for pattern, handler := range map[string]func(*http.Request) (int, any){
		"GET /v2.1/os-services": f.listServices, "PUT /v2.1/os-services/{host}": f.updateService, "GET /v2.1/os-migrations": f.listRecords,
		"GET /v2.1/servers/detail": f.listServers, "POST /v2.1/servers": f.create, "/v2.1/servers/{id}": f.onServer, "POST /v2.1/servers/{id}/action": f.onServer,
		"GET /v2.1/servers/{id}/os-instance-actions": f.listActions, "GET /v2.1/servers/{id}/os-instance-actions/{request}": f.showAction,
		"GET /v2.0/ports": f.onPorts, "PUT /v2.0/ports/{id}": f.onPorts, "GET /v3/volumes/{id}": f.showVolume,
		"/v2.1/os-server-groups": f.onGroups, "GET /v1/segments": f.segments, "GET /v1/segments/s1/hosts": f.segments,
	} {
		f.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { f.authorize(w, r, handler) })
	}
	dial := serve(t, f)
	n := novaSite{
		Admin: openstack.NewAdmin(t, dial), dial: dial, credential: "app",
		off: func(name string) { f.change("", func(*novaServer) { f.stop(name) }) },
		on:  func(name string) { f.change("", func(*novaServer) { f.start(name) }) },
	}
	n.freeze = func(name string) func() {
		n.off(name)
		return func() { n.on(name) }
	}
	n.bootVolume = func(name, host string) string {
		id := n.boot(name, host)
		f.change(id, func(s *novaServer) { s.image, s.ports = "", []object{{"id": id, "binding:host_id": host}} })
		return id
	}
	return f, n
}

func (f *fakeNova) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.absent {
		http.NotFound(w, r)
		return
	}
	f.mux.ServeHTTP(w, r)
}

// change runs do under the lock, with the server of an ID if there is one.
func (f *fakeNova) change(id string, do func(*novaServer)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do(f.server(id))
}

func (f *fakeNova) server(id string) *novaServer {
	if i := slices.IndexFunc(f.servers, func(s *novaServer) bool { return s.id == id }); i >= 0 {
		return f.servers[i]
	}
	return nil
}

func (f *fakeNova) newID() string {
	f.ids++
	return fakeID(f.ids)
}

// microversion returns a request's version. Those in use have two digits, so they compare as text.
func microversion(r *http.Request) string {
	return strings.TrimPrefix(r.Header.Get("OpenStack-API-Version"), "compute ")
}

func unexpected(class string) (int, any) {
	return novaFault(http.StatusInternalServerError, "Unexpected API Error.\n<class '"+class+"'>")
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	if body != nil {
		_ = json.NewEncoder(w).Encode(body)
	}
}

func novaFault(status int, message string) (int, any) {
	return status, object{"fault": object{"code": status, "message": message}}
}

func (f *fakeNova) login(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Auth struct {
			Identity struct {
				Password struct {
					User struct{ Name, Password string }
				}
				Credential struct{ ID, Secret string } `json:"application_credential"`
			}
			Scope object
		}
	}
	_ = json.NewDecoder(r.Body).Decode(&body)
	user, credential := body.Auth.Identity.Password.User, body.Auth.Identity.Credential
	role := user.Name
	if credential.ID == "app" && credential.Secret == "app secret" && body.Auth.Scope == nil {
		role = "admin"
	} else if user.Password != "secret" || body.Auth.Scope == nil {
		writeJSON(w, http.StatusUnauthorized, object{"error": object{"message": "The request you have made requires authentication."}})
		return
	}
	service := func(kind, url string) object {
		return object{"type": kind, "endpoints": []object{
			{"interface": "public", "region": "RegionOne", "url": url}, {"interface": "internal", "region": "RegionOne", "url": strings.TrimSuffix(url, "v2.1")},
		}}
	}
	catalog := []object{service("compute", openstack.Nova), service("network", openstack.Neutron), service("volumev3", openstack.Cinder)}
	if f.masakari != nil {
		catalog = append(catalog, service("instance-ha", "http://127.0.0.1:15868"))
	}
	token := "token-" + f.newID()
	f.tokens[token] = role
	w.Header().Set("X-Subject-Token", token)
	writeJSON(w, http.StatusCreated, object{"token": object{"project": object{"id": "p1"}, "roles": []object{{"name": role}}, "catalog": catalog}})
}

func (f *fakeNova) authorize(w http.ResponseWriter, r *http.Request, handler func(*http.Request) (int, any)) {
	status, body := novaFault(http.StatusUnauthorized, "The request you have made requires authentication.")
	switch role := f.tokens[r.Header.Get("X-Auth-Token")]; {
	case role == "":
	case role != "admin":
		status, body = novaFault(http.StatusForbidden, "Policy doesn't allow this to be performed.")
	case strings.HasPrefix(r.URL.Path, "/v2.1") != (microversion(r) != ""), microversion(r) > f.newest, r.Method == http.MethodPost && microversion(r) != "2.53":
		status, body = novaFault(http.StatusNotAcceptable, "wrong microversion")
	default:
		w.Header().Set("OpenStack-API-Version", "compute "+microversion(r))
		status, body = handler(r)
	}
	writeJSON(w, status, body)
}

func (f *fakeNova) listServices(r *http.Request) (int, any) {
	services := []object{}
	for _, host := range []string{"c1", "c2", "c3"} {
		if cmp.Or(r.FormValue("host"), host) == host {
			services = append(services, object{"id": host, "host": host, "forced_down": f.forced[host]})
		}
	}
	return http.StatusOK, object{"services": services}
}

func (f *fakeNova) updateService(r *http.Request) (int, any) {
	var body object
	err := json.NewDecoder(r.Body).Decode(&body)
	down, given := body["forced_down"].(bool)
	host := r.PathValue("host")
	switch {
	case host == "force-down" && microversion(r) < "2.53" && body["binary"] == "nova-compute":
		host = fmt.Sprint(body["host"])
	case err != nil || !given || len(body) != 1:
		return novaFault(http.StatusBadRequest, "No updates were requested.")
	case f.off["other-cell"]: // compute.api._find_service_in_cell
		return unexpected("oslo_db.exception.DBConnectionError")
	}
	if !down && slices.ContainsFunc(f.records, func(r *novaRecord) bool { return r.Source == host && r.Status == "done" }) {
		return novaFault(http.StatusBadRequest, "Unable to force up host as `done` evacuation migration records remain.")
	}
	f.forced[host] = down
	return http.StatusOK, object{"service": object{}}
}

func (f *fakeNova) listRecords(r *http.Request) (int, any) {
	records := slices.DeleteFunc(slices.Clone(f.records), func(m *novaRecord) bool {
		return cmp.Or(r.FormValue("instance_uuid"), m.Server) != m.Server || cmp.Or(r.FormValue("source_compute"), m.Source) != m.Source
	})
	switch {
	case microversion(r) >= "2.59": // compute.API.get_migrations_sorted skips a cell that is down.
		slices.Reverse(records)
		records = records[1+slices.IndexFunc(records, func(m *novaRecord) bool { return m.UUID == r.FormValue("marker") }):]
		if len(records) >= fakePage {
			return http.StatusOK, object{"migrations": records[:fakePage], "migrations_links": []object{{"rel": "next"}}}
		}
	case f.off["other-cell"]: // compute.API.get_migrations
		return unexpected("oslo_db.exception.DBConnectionError")
	}
	return http.StatusOK, object{"migrations": records}
}

func (f *fakeNova) listActions(r *http.Request) (int, any) {
	s := f.server(r.PathValue("id"))
	if f.off["neutron"] { // The server itself cannot be read.
		f.advance(s)
	}
	return http.StatusOK, object{"instanceActions": s.actions}
}

func (s *novaServer) view(r *http.Request) object {
	status := cmp.Or(map[string]string{"stopped": "SHUTOFF"}[s.state], strings.ToUpper(s.state))
	v := object{
		"id": s.id, "name": s.name, "status": status, "metadata": s.metadata, "image": s.image, "flavor": s.flavor,
		"OS-EXT-SRV-ATTR:host": s.host, "OS-EXT-SRV-ATTR:instance_name": "instance-" + s.id[28:],
		"OS-EXT-STS:vm_state": s.state, "OS-EXT-STS:task_state": nil, "OS-EXT-STS:power_state": 1,
	}
	if s.image == "" {
		v["OS-EXT-SRV-ATTR:root_device_name"], v["os-extended-volumes:volumes_attached"] = "/dev/vda", []object{{"id": s.id}}
	} else if microversion(r) >= "2.98" {
		v["image"] = object{"id": "image", "properties": s.properties}
	}
	if microversion(r) >= "2.71" && r.PathValue("id") != "" {
		v["server_groups"] = strings.Fields(s.group)
	}
	if s.task != "" {
		v["OS-EXT-STS:task_state"] = s.task
	}
	if s.state == "error" {
		v["fault"] = object{"message": s.fault}
	}
	return v
}

func (f *fakeNova) listServers(r *http.Request) (int, any) {
	servers, page := []object{}, object{}
	for _, s := range f.servers {
		if s.host == r.FormValue("host") && s.id > r.FormValue("marker") && r.FormValue("all_tenants") != "" && len(servers) < fakePage {
			servers = append(servers, s.view(r))
		}
	}
	if page["servers"] = servers; len(servers) == fakePage {
		page["servers_links"] = []object{{"rel": "next", "href": "http://behind-the-proxy.invalid/"}}
	}
	return http.StatusOK, page
}

func (f *fakeNova) create(r *http.Request) (int, any) {
	var body struct {
		Server struct {
			Name     string
			Zone     string `json:"availability_zone"`
			Metadata map[string]string
		}
		Hints struct{ Group string } `json:"os:scheduler_hints"`
	}
	_ = json.NewDecoder(r.Body).Decode(&body)
	s := &novaServer{
		id: f.newID(), name: body.Server.Name, host: strings.TrimPrefix(body.Server.Zone, "nova:"), state: "active",
		group: body.Hints.Group, metadata: body.Server.Metadata, image: object{"id": "image"},
	}
	if f.forced[s.host] {
		s.state = "error"
	}
	f.servers = append(f.servers, s)
	return http.StatusAccepted, object{"server": s.view(r)}
}

func (f *fakeNova) onServer(r *http.Request) (int, any) {
	s := f.server(r.PathValue("id"))
	switch {
	case s == nil:
		return novaFault(http.StatusNotFound, "Instance could not be found.")
	case r.Method == http.MethodDelete:
		f.servers = slices.DeleteFunc(f.servers, func(other *novaServer) bool { return other == s })
		return http.StatusNoContent, nil
	case r.Method == http.MethodPost:
		return f.act(s, r)
	case f.off["neutron"]: // views.servers.ViewBuilder._add_security_grps
		return unexpected("keystoneauth1.exceptions.connection.ConnectFailure")
	}
	view := s.view(r)
	f.advance(s)
	return http.StatusOK, object{"server": view}
}

func (f *fakeNova) act(s *novaServer, r *http.Request) (int, any) {
	var body object
	_ = json.NewDecoder(r.Body).Decode(&body)
	task := func(task, state string) {
		if s.task = task; !f.off[s.host] {
			s.stages = append(s.stages, func() { s.state, s.task = state, "" })
		}
	}
	switch action, _ := json.Marshal(body); string(action) {
	case `{"evacuate":{}}`:
		return f.evacuate(s)
	case `{"os-resetState":{"state":"error"}}`:
		s.state, s.task = "error", ""
	case `{"reboot":{"type":"HARD"}}`:
		if s.task == "rebuilding" { // task_states.ALLOW_REBOOT
			return novaFault(http.StatusConflict, "Cannot 'reboot' instance while it is in task_state rebuilding")
		}
		task("rebooting_hard", "active")
	case `{"os-stop":null}`:
		task("powering-off", "stopped")
	case `{"pause":null}`:
		task("pausing", "paused")
	case `{"lock":null}`:
	default:
		return novaFault(http.StatusBadRequest, "Invalid input: "+string(action))
	}
	return http.StatusAccepted, nil
}

func (f *fakeNova) onGroups(r *http.Request) (int, any) {
	if r.Method == http.MethodPost {
		f.groups = append(f.groups, f.newID())
		return http.StatusOK, object{"server_group": object{"id": f.groups[len(f.groups)-1]}}
	}
	offset, _ := strconv.Atoi(r.FormValue("offset"))
	groups := []object{}
	for _, id := range f.groups[min(offset, len(f.groups)):min(offset+fakePage, len(f.groups))] {
		var members []string
		for _, s := range f.servers {
			if s.group == id {
				members = append(members, s.id)
			}
		}
		groups = append(groups, object{"id": id, "members": members})
	}
	return http.StatusOK, object{"server_groups": groups}
}

func (f *fakeNova) segments(r *http.Request) (int, any) {
	if !strings.HasSuffix(r.URL.Path, "/hosts") {
		return http.StatusOK, object{"segments": []object{{"uuid": "s1", "name": "rack"}}}
	}
	var hosts []object
	for _, name := range f.masakari {
		hosts = append(hosts, object{"name": name})
	}
	return http.StatusOK, object{"hosts": hosts}
}
