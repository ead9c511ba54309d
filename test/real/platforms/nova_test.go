package platforms

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/test/real/openstack"
	"github.com/haven-ha/haven/vmrestart"
	"github.com/haven-ha/haven/vmrestart/nova"
)

// novaSite uses the API for everything but power, so that it serves the fake and the real Nova.
type novaSite struct {
	*openstack.Admin
	dial       dialFunc
	off, on    func(hostOrService string)
	freeze     func(service string) (thaw func())
	bootVolume func(name, host string) (id string) // the server also has a port
	credential string                              // the ID of an application credential whose secret is "app secret"
}

func (n novaSite) boot(name, host string) string { return n.Boot(name, host, "", nil) }
func (n novaSite) remove(id string)              { n.Call("DELETE", openstack.Nova+"/servers/"+id, "", nil) }
func (n novaSite) crash(id string)               { n.Act(id, "os-stop", "SHUTOFF") }
func (n novaSite) powerOff(host string)          { n.off(host) }
func (n novaSite) powerOn(host string)           { n.on(host) }
func (n novaSite) recoveries(id string) int      { return len(n.Evacuations(id)) }

func (n novaSite) runsOn(id string) string {
	if s := n.Server(id); s.Status == "ACTIVE" && s.Task == "" {
		return s.Host
	}
	return ""
}

func (n novaSite) subject(t *testing.T, clouds, secure string) subject {
	t.Helper()
	w := &wire{manager: n.dial}
	client, err := nova.New(nova.Config{Clouds: []byte(clouds), Secure: []byte(secure), Dial: w.dial})
	must.NoError(t, err)
	return subject{n, client, w, `"evacuate"`}
}

func (n novaSite) asAdmin(t *testing.T) subject {
	return n.subject(t, openstack.CloudsYAML("admin", "secret"), "")
}

// testNova holds for the fake and the real Nova. The parts share the cloud.
func testNova(t *testing.T, n novaSite) {
	part := func(name string, test func(*testing.T, novaSite)) {
		t.Run(name, func(t *testing.T) {
			n.Admin = openstack.NewAdmin(t, n.dial)
			test(t, n)
		})
	}
	part("Logins", testNovaLogins)
	part("Conformance", func(t *testing.T, n novaSite) { conform(t, n.asAdmin(t)) })
	part("States", testNovaStates)
	part("Outages", testNovaOutages)
	part("Return", testNovaReturn)
}

func TestFakeNova(t *testing.T) {
	_, n := newFakeNova(t)
	testNova(t, n)
}

func testNovaLogins(t *testing.T, n novaSite) {
	clouds := fmt.Sprintf("clouds: {lab: {auth_type: v3applicationcredential, auth: {auth_url: %q, application_credential_id: %q}}}",
		strings.TrimSuffix(openstack.Keystone, "v3"), n.credential)
	s := n.subject(t, clouds, "clouds: {lab: {auth: {application_credential_secret: app secret}}}")
	if problems, err := s.Check(t.Context(), []string{"c1"}); err != nil || len(problems) != 0 {
		t.Errorf("with an application credential: %+v, %v", problems, err)
	}
	s.wire.once("os-services", func(req *http.Request, forward func() []byte) []byte {
		req.Header.Set("X-Auth-Token", "expired")
		return forward()
	})
	s.host(t, "c1")
	s.host(t, "c1")
	if n := s.wire.count("auth/tokens"); n != 2 {
		t.Errorf("%d logins, want a second one for the expired token", n)
	}

	s = n.subject(t, openstack.CloudsYAML("admin", "hunter2"), "")
	_, err := s.Send(t.Context(), vmrestart.Call{Step: "force-down", Host: "c1"})
	wantError(t, err, "credentials in clouds.yaml are wrong")
	if !errors.Is(err, vmrestart.ErrRefused) || s.wire.count(".") != 1 {
		t.Errorf("a wrong password gave %v after %d requests", err, s.wire.count("."))
	}

	s = n.subject(t, openstack.CloudsYAML("member", "secret"), "")
	if problems, err := s.Check(t.Context(), []string{"c1"}); err != nil || len(problems) != 1 || problems[0].Kind != "role" || !problems[0].Blocking {
		t.Errorf("without the admin role: %+v, %v", problems, err)
	}
	_, err = s.Guests(t.Context(), "c1")
	wantError(t, err, "HTTP 403")
}

func testNovaStates(t *testing.T, n novaSite) {
	s := n.asAdmin(t)
	var made struct {
		Group struct{ ID string } `json:"server_group"`
	}
	for _, name := range []string{"first", "second", "apart"} { // more than a page
		n.Call("POST", openstack.Nova+"/os-server-groups", fmt.Sprintf(`{"server_group": {"name": %q, "policies": ["anti-affinity"]}}`, name), &made)
	}
	apart := map[string]string{}
	for _, host := range []string{"c1", "c2", "c3"} {
		apart[host] = n.Boot("apart", host, made.Group.ID, map[string]string{"HA_Enabled": "True", "haven:priority": "high"})
	}
	n.Act(n.Boot("stopped", "c1", "", map[string]string{"HA_Enabled": "false"}), "os-stop", "SHUTOFF")
	n.Act(n.boot("paused", "c1"), "pause", "PAUSED")
	n.Act(n.boot("locked", "c1"), "lock", "ACTIVE")
	busy := n.boot("stopping", "c1")
	s.powerOff("c1")
	n.Call("POST", openstack.Nova+"/servers/"+busy+"/action", `{"os-stop": null}`, nil)

	guests := s.guests(t, "c1")
	if g := guests["apart"]; g.HA == nil || !*g.HA || g.Priority != "high" || !g.ImageDisk || !slices.Equal(g.Groups, []string{made.Group.ID}) {
		t.Errorf("listed as %+v", g)
	}
	if g := guests["stopped"]; g.HA == nil || *g.HA || guests["paused"].HA != nil {
		t.Errorf("listed as %+v and %+v", g, guests["paused"])
	}
	_, err := s.Send(t.Context(), vmrestart.Call{Step: "evacuate", Host: "c1", Guest: guests["locked"]})
	if wantError(t, err, "still in use"); !errors.Is(err, vmrestart.ErrRefused) {
		t.Errorf("an evacuation before force-down: %v", err)
	}
	s.markDown(t, "c1")
	for name, want := range map[string]string{"stopped": "SHUTOFF", "paused": "SHUTOFF", "stopping": "SHUTOFF", "locked": "ACTIVE"} {
		g := guests[name]
		p := s.follow(t, g, "c1")
		if got := n.Server(g.ID); p.Phase != vmrestart.PhaseDone || p.Stopped != (want == "SHUTOFF") || got.Status != want || got.Host == "c1" || n.recoveries(g.ID) != 1 {
			t.Errorf("%s is %+v; Nova has %+v and %q", name, p, got, n.Evacuations(g.ID))
		}
	}

	g := guests["apart"]
	failed := s.follow(t, g, "c1")
	if failed.Phase != vmrestart.PhaseFailed || failed.Next == "" {
		t.Fatalf("without a valid host: %+v", failed)
	}
	openstack.Until(t, "Nova's fault", func() bool { return strings.Contains(s.progress(t, g, "c1", "").Detail, "No valid host") })
	n.remove(apart["c2"])
	openstack.Until(t, "room on c2", func() bool { return s.progress(t, vmrestart.Guest{ID: apart["c2"]}, "c2", "").Host == "" })
	s.send(t, failed.Next, "c1", g)
	if p := s.follow(t, g, "c1"); p.Phase != vmrestart.PhaseDone || p.Attempt == failed.Attempt || n.runsOn(g.ID) != "c2" {
		t.Errorf("the second attempt: %+v", p)
	}
}

// These states cannot be had from the real Nova at will.
func TestNovaProgress(t *testing.T) {
	tests := []struct {
		name, state, task, host, record string
		phase                           vmrestart.Phase
		next                            vmrestart.Step
	}{
		{"no record yet", "active", "rebuilding", "c1", "", vmrestart.PhaseWorking, ""},
		{"active on the old host", "active", "", "c1", "pre-migrating", vmrestart.PhaseWorking, ""},
		{"finished between the reads", "active", "", "c1", "done", vmrestart.PhaseWorking, ""},
		{"error with an open record", "error", "", "c1", "accepted", vmrestart.PhaseWorking, ""},
		{"evacuated in an earlier failure", "active", "", "c1", "completed", vmrestart.PhaseStranded, "evacuate"},
		{"error before the failure", "error", "", "c1", "", vmrestart.PhaseStranded, "evacuate"},
		{"reset, and failed in an earlier failure", "error", "", "c1", "error", vmrestart.PhaseStranded, "evacuate"},
		{"in a live migration", "active", "migrating", "c1", "", vmrestart.PhaseWorking, ""},
		{"in a resize", "active", "resize_migrating", "c1", "", vmrestart.PhaseWorking, ""},
		{"rebooting", "active", "rebooting_hard", "c1", "", vmrestart.PhaseStranded, "reset-state"},
		{"rescued", "rescued", "", "c1", "", vmrestart.PhaseStranded, "reset-state"},
		{"being deleted", "active", "deleting", "c1", "", vmrestart.PhaseGone, ""},
		{"failed on the target", "error", "", "c2", "done", vmrestart.PhaseFailed, ""},
	}
	fake, n := newFakeNova(t)
	s := n.asAdmin(t)
	for _, tt := range tests {
		id := n.boot(tt.name, "c1")
		fake.change(id, func(server *novaServer) {
			server.state, server.task, server.host = tt.state, tt.task, tt.host
			if tt.record != "" {
				fake.records = append(fake.records, &novaRecord{len(fake.records) + 1, id, id, "c1", "evacuation", tt.record})
			}
		})
		if p := s.progress(t, vmrestart.Guest{ID: id}, "c1", ""); p.Phase != tt.phase || p.Next != tt.next {
			t.Errorf("%s: got %+v, want %s and %q", tt.name, p, tt.phase, tt.next)
		}
	}
}

func TestNovaTellsWhoStoppedAServer(t *testing.T) {
	byOwner, byNova := object{"action": "stop", "user_id": "u1"}, object{"action": "stop", "user_id": nil}
	fake, n := newFakeNova(t)
	s := n.asAdmin(t)
	for _, tt := range []struct {
		name, state, task string
		actions           []object
		want              bool
	}{
		{"stopped by its owner", "stopped", "", []object{{"action": "lock", "user_id": "u1"}, byOwner, byNova}, true},
		{"being stopped by its owner", "active", "powering-off", []object{byOwner}, true},
		{"being suspended", "active", "suspending", nil, true},
		{"found shut off", "stopped", "", []object{byNova, byOwner}, false},
		{"started again", "active", "", []object{byOwner}, false},
		{"being started again", "stopped", "powering-on", []object{byOwner}, false},
	} {
		id := n.boot(tt.name, "c1")
		fake.change(id, func(server *novaServer) { server.state, server.task, server.actions = tt.state, tt.task, tt.actions })
		if p := s.progress(t, vmrestart.Guest{ID: id}, "c1", ""); p.OwnerStopped != tt.want {
			t.Errorf("%s: %+v", tt.name, p)
		}
	}
}

func TestNovaGuests(t *testing.T) {
	fake, n := newFakeNova(t)
	const amphora = "amphora-11111111-2222-4333-8444-555555555555"
	for name, change := range map[string]func(*novaServer){
		amphora:         func(*novaServer) {},
		"amphora-shop":  func(*novaServer) {},
		"tpm":           func(s *novaServer) { s.flavor = object{"extra_specs": object{"hw:tpm_version": "2.0"}} },
		"shelved":       func(s *novaServer) { s.state = "shelved" },
		"volume":        func(s *novaServer) { s.image = "" },
		"scratch":       func(s *novaServer) { s.image, s.flavor = "", object{"ephemeral": 5} },
		"two\x1b\nrows": func(*novaServer) {},
	} {
		fake.change(n.boot(name, "c1"), change)
	}
	guests := n.asAdmin(t).guests(t, "c1")
	for name, want := range map[string]string{amphora: "Octavia", "amphora-shop": "", "tpm": "vTPM", "shelved": "shelved", "volume": "", "scratch": "", "two rows": ""} {
		g, found := guests[name]
		if !found || !strings.Contains(g.Skip, want) || (g.Skip == "") != (want == "") || g.ImageDisk != (name != "volume") {
			t.Errorf("%s is listed as %+v", name, g)
		}
	}
}

func TestNovaMisleadingReplies(t *testing.T) {
	fake, n := newFakeNova(t)
	g := vmrestart.Guest{ID: n.boot("web", "c1")}
	s := n.asAdmin(t)
	s.wire.once("auth/tokens", reply(http.StatusNotFound, "", ""))
	_, err := s.Progress(t.Context(), g, "c1", "")
	wantError(t, err, "log in to Keystone: HTTP 404")

	s.wire.once("os-services", reply(http.StatusOK, "", `{"services": []}`))
	_, err = s.Host(t.Context(), "c1")
	wantError(t, err, "/v2.1")

	const version = "OpenStack-API-Version: compute 2.53\r\n"
	s.wire.once("servers/detail", reply(http.StatusOK, version, `{"servers": [{"id": "1", "name": "mine"}]}`))
	_, err = s.Guests(t.Context(), "c1")
	wantError(t, err, "admin role")

	s.wire.once("os-services", func(req *http.Request, forward func() []byte) []byte {
		return reply(http.StatusBadRequest, "", fmt.Sprintf(`{"badRequest": {"message": "bad\n%s secret"}}`, req.Header.Get("X-Auth-Token")))(req, forward)
	})
	_, err = s.Host(t.Context(), "c1")
	wantError(t, err, "HTTP 400: bad [redacted] [redacted]")

	fake.change(g.ID, func(*novaServer) { fake.absent = true })
	_, err = s.Progress(t.Context(), g, "c1", "")
	wantError(t, err, "HTTP 404")
}

func TestNovaTimeoutLeavesOutcomeUnknown(t *testing.T) {
	_, n := newFakeNova(t)
	s := n.asAdmin(t)
	ctx, cancel := context.WithCancel(t.Context())
	s.wire.once("^PUT", func(*http.Request, func() []byte) []byte {
		cancel()
		<-t.Context().Done()
		return nil
	})
	if _, err := s.Send(ctx, vmrestart.Call{Step: "force-down", Host: "c1"}); !errors.Is(err, context.Canceled) || errors.Is(err, vmrestart.ErrRefused) {
		t.Errorf("got %v", err)
	}
}

func TestNovaCallersShareALogin(t *testing.T) {
	fake, n := newFakeNova(t)
	s := n.asAdmin(t)
	s.host(t, "c1")
	fake.change("", func(*novaServer) { clear(fake.tokens) })
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			if _, err := s.Host(t.Context(), "c1"); err != nil {
				t.Error(err)
			}
		})
	}
	callers.Wait()
	if n := s.wire.count("auth/tokens"); n != 2 {
		t.Errorf("%d logins, want 2", n)
	}
}

func TestNovaFindsMasakari(t *testing.T) {
	fake, n := newFakeNova(t)
	fake.change("", func(*novaServer) { fake.masakari = []string{"c2", "other"} })
	s := n.asAdmin(t)
	problems, err := s.Check(t.Context(), []string{"c1", "c2"})
	if err != nil || len(problems) != 1 || problems[0].Kind != "competing-ha" || problems[0].Host != "c2" {
		t.Errorf("got %+v, %v", problems, err)
	}
	s.wire.once("segments", reply(http.StatusForbidden, "", ""))
	problems, err = s.Check(t.Context(), []string{"c1", "c2"})
	if err != nil || len(problems) != 1 || !strings.Contains(problems[0].Text, "cannot be read") {
		t.Errorf("got %+v, %v", problems, err)
	}
}

func TestCloudsYAML(t *testing.T) {
	const user = "auth_url: 'http://127.0.0.1:5000', username: admin, password: secret"
	const whole = user + ", domain_name: Default, project_name: admin"
	entry := func(auth, more string) string { return "clouds: {lab: {auth: {" + auth + "}, " + more + "}}" }
	tests := []struct{ clouds, secure, cloud, want string }{
		{clouds: entry(whole, "interface: internal, identity_api_version: 3"), secure: "# empty\n"},
		{clouds: "%YAML 1.2\n---\n" + entry(whole, ""), secure: "%YAML 1.2\n---\n"},
		{clouds: entry(user+", default_domain: default, project_name: admin", "")},
		{clouds: entry(user+", user_domain_id: default, user_domain_name: Default, project_id: '1', project_name: admin", "")},
		{clouds: entry(strings.Replace(whole, "secret", "old", 1), ""), secure: entry("password: secret", "")},
		{clouds: "clouds: {lab: {region_name: RegionOne}}", secure: entry(whole, "")},
		{clouds: "clouds: {a: {}, lab: {auth: {" + whole + "}}}", cloud: "lab"},
		{clouds: "clouds: {a: {}, b: {}}", want: "choose one of a, b"},
		{clouds: entry(whole, ""), cloud: "lba", want: `no cloud "lba"; it has lab`},
		{clouds: "", want: "no entry"},
		{clouds: "clouds: {lab: }", want: `no "auth" section`},
		{clouds: "clouds:\n  lab:\n    auth: hunter2", want: "clouds.yaml, line 3"},
		{clouds: entry(whole, ""), secure: "clouds: *hunter2", want: "secure.yaml: invalid YAML"},
		{clouds: entry("username: admin, password: hunter2", ""), want: "auth_url: want"},
		{clouds: entry("auth_url: 'http://a:hunter2@b'", ""), want: "must have no user"},
		{clouds: entry("auth_url: 'http://a', token: hunter2", ""), want: "neither password nor"},
		{clouds: entry("auth_url: 'http://a', application_credential_secret: hunter2", ""), want: "application_credential_id is missing"},
		{clouds: entry(user, ""), want: "user_domain_name is missing"},
		{clouds: entry(user+", user_domain_name: Default", ""), want: "project_name or project_id is missing"},
		{clouds: entry(user+", user_domain_name: Default, project_name: admin", ""), want: "project_domain_name is missing"},
		{clouds: entry(whole, "cacert: "+t.TempDir()+"/ca.pem"), want: "CA cert"},
		{clouds: entry(whole, "region_name: Mars, compute_region_name: RegionOne")},
		{clouds: entry(whole, "interface: admin, compute_interface: internalURL")},
		{clouds: entry(whole, "region_name: Mars, compute_endpoint_override: 'http://127.0.0.1:8774/'")},
		{clouds: entry(whole, "compute_endpoint_override: 'http://127.0.0.1:8774/%(project_id)s'"), want: "HTTP 404"},
		{clouds: entry(whole, "compute_endpoint_override: wrong"), secure: entry(whole, "compute_endpoint_override: '"+openstack.Nova+"'")},
		{clouds: entry(whole, "network_endpoint_override: hunter2"), want: "network_endpoint_override: want"},
		{clouds: entry(whole, "region_name: Mars"), want: `no compute service for interface "public" and region_name "Mars"`},
	}
	for _, name := range []string{"OS_REGION_NAME", "OS_INTERFACE", "OS_CACERT"} {
		t.Setenv(name, "")
	}
	_, n := newFakeNova(t)
	for _, tt := range tests {
		client, err := nova.New(nova.Config{Clouds: []byte(tt.clouds), Secure: []byte(tt.secure), Cloud: tt.cloud, Dial: n.dial})
		if err == nil {
			_, err = client.Host(t.Context(), "c1")
		}
		if got := fmt.Sprint(err); (err == nil) != (tt.want == "") || !strings.Contains(got, tt.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %v, want %q", tt.clouds, err, tt.want)
		}
	}
}
