package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// post sends a request of the page.
func post(t *testing.T, h http.Handler, path string, request any) *httptest.ResponseRecorder {
	t.Helper()
	body := strings.NewReader(string(must.Value(json.Marshal(request))(t)))
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+testAddr+path, body)
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// startWholeDemo returns a demo of three hosts and VMs as its page finds it after some seconds.
func startWholeDemo(t *testing.T) (*player, http.Handler) {
	t.Helper()
	d := startDemo(t, options{hosts: 3, vms: 3})
	p := &player{demo: d, out: io.Discard, starts: map[haven.VMID]int{d.vms[0]: 1, d.vms[1]: 1, d.vms[2]: 1}}
	must.NoError(t, p.until(t.Context(), "the cluster is whole", p.whole))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	d.adopt(ctx)
	must.NoError(t, ctx.Err())
	return p, d.handler(testAddr)
}

func TestUserCannotReachOutOfTheDemo(t *testing.T) {
	d := startDemo(t, options{hosts: 3, vms: 3})
	h := d.handler(testAddr)
	file, outside := t.TempDir()+"/private", httptest.NewServer(http.NotFoundHandler())
	defer outside.Close()
	other := netip.MustParseAddrPort(outside.Listener.Addr().String())
	set := func(key, value string) client.SettingsAct {
		return client.SettingsAct{Set: map[string]string{key: value}}
	}
	token := enroll.Token{Cluster: "demo", Host: "kvm-04", Secret: enroll.NewSecret(), Addresses: []netip.AddrPort{other}}
	tests := []struct {
		name, path string
		request    any
		want       string
	}{
		{"a roll's program", client.PathRoll, client.RollRequest{Run: []string{file}}, "run no programs"},
		{"a roll's check", client.PathRoll, client.RollRequest{Reboot: true, Check: []string{file}}, "run no programs"},
		{"a fence program", client.PathConfig, set("fencing.devices.pdu.command.program", file), "does not change"},
		{"a BMC's address", client.PathConfig, set("hosts.kvm-01.fencing.devices.bmc.address", other.Addr().String()), "does not change"},
		{"a BMC's password file", client.PathConfig, set("fencing.devices.bmc.password_file", file), "does not change"},
		{"a store", client.PathConfig, set("heartbeat.stores", "[{name: x, type: dir, path: "+file+"}]"), "does not change"},
		{"a host's removal", client.PathConfig, client.SettingsAct{Unset: []string{"hosts.kvm-01"}}, "does not change"},
		{"a recipient's password file", client.PathConfig, set("notify.email.0.password_file", file), "reads no files"},
		{"a mail's body", client.PathConfig, set("notify.email.0.body_file", "secret:body"), "reads no files"},
		{"a quoted key", client.PathConfig, set(`notify.webhook.0."url_file"`, file), "does not change"},
		{"a whole recipient", client.PathConfig, set("notify.webhook.0", "{name: x, url_file: "+file+"}"), "key by key"},
		{"all recipients", client.PathConfig, set("notify", "{webhook: [{name: x, url_file: "+file+"}]}"), "does not change"},
		{"all settings", client.PathConfig, client.SettingsAct{Replace: true}, "only by set and unset"},
		{"a list of changes", client.PathConfig, client.SettingsAct{Changes: []client.SettingChange{{Key: "zone"}}}, "only by set and unset"},
		{"another host", client.PathInvitations, client.InviteAct{Host: "kvm-09", BMC: "none"}, "is called kvm-04"},
		{"another BMC", client.PathInvitations, client.InviteAct{Host: "kvm-04", BMC: other.Addr().String()}, "is at " + d.spare().BMC},
		{"another address", client.PathInvitations, client.InviteAct{Host: "kvm-04", Address: other.Addr().String()}, "is at " + d.spare().Address},
		{"a new host's settings", client.PathInvitations, client.InviteAct{Host: "kvm-04", Set: map[string]string{"zone": "x"}}, "no further settings"},
		{"another cluster's token", "/demo/join", map[string]string{"token": token.Encode()}, "of another cluster"},
		{"an API token", client.PathTokens, client.TokenAct{Name: "x", Role: "admin"}, "admin"},
		{"a restore", client.PathRestore, client.Act{}, "admin"},
	}
	for _, tt := range tests {
		if w := post(t, h, tt.path, tt.request); w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("%s: %d %s, want 403 with %q", tt.name, w.Code, w.Body, tt.want)
		}
	}
	if conn, err := (hostsOnly{netx.Real{}, d.addresses}).DialContext(t.Context(), "tcp", other.String()); err == nil {
		t.Errorf("an agent can connect to %s; closing: %v", other, conn.Close())
	}
}

func TestRecipientGetsItsMessagesInsideTheDemo(t *testing.T) {
	p, h := startWholeDemo(t)
	var connections atomic.Int32
	outside := httptest.NewUnstartedServer(http.NotFoundHandler())
	outside.Config.ConnState = func(net.Conn, http.ConnState) { connections.Add(1) }
	outside.Start()
	defer outside.Close()
	var saved client.SettingsResult
	decode(t, post(t, h, client.PathConfig, client.SettingsAct{
		Set: map[string]string{"notify.webhook.0.name": "chat", "notify.webhook.0.url_file": "secret:chat"}, Secrets: map[string]string{"chat": outside.URL},
	}), &saved)
	must.NoError(t, p.until(t.Context(), "the test is delivered", func(context.Context) (string, error) {
		w := post(t, h, client.PathNotifyTest, map[string]string{"target": "chat"})
		if slices.ContainsFunc(p.view().Events, func(e eventTruth) bool { return strings.HasPrefix(e.Text, "chat receives from kvm-") }) {
			return "", nil
		}
		return w.Body.String(), nil
	}))
	if n := connections.Load(); n > 0 {
		t.Errorf("the webhook's server saw %d connection events", n)
	}
}

func TestRollRebootsAHost(t *testing.T) {
	if testing.Short() {
		t.Skip("it waits for a host to become ready again")
	}
	p, h := startWholeDemo(t)
	host := p.cluster.Hosts()[1]
	_, before := host.Machine.On()
	var roll client.Roll
	decode(t, post(t, h, client.PathRoll, client.RollRequest{Reboot: true, Hosts: []haven.HostID{host.ID}}), &roll)
	must.NoError(t, p.until(t.Context(), "the roll is done", func(ctx context.Context) (string, error) {
		if err := p.get(ctx, client.PathRoll, &roll); err != nil || roll.State != "done" {
			return fmt.Sprint(roll.Summary, roll.Detail, err), nil
		}
		return p.whole(ctx)
	}))
	if _, boot := host.Machine.On(); boot == before {
		t.Errorf("%s has not rebooted", host.ID)
	}
}

func TestSpareMachineJoins(t *testing.T) {
	if testing.Short() {
		t.Skip("it waits for the new host's storage lease")
	}
	p, h := startWholeDemo(t)
	spare := p.spare()
	var invitation client.NewInvitation
	decode(t, post(t, h, client.PathInvitations, client.InviteAct{Host: spare.Host, BMC: spare.BMC}), &invitation)
	var done client.Done
	decode(t, post(t, h, "/demo/join", map[string]string{"token": invitation.Token}), &done)
	must.NoError(t, p.until(t.Context(), "four hosts are healthy", func(ctx context.Context) (string, error) {
		if st, err := p.status(ctx); err != nil || st.HostsUp != 4 {
			return fmt.Sprint(st.Sentence, err), nil
		}
		return p.whole(ctx)
	}))
	if view := p.view(); view.Spare != nil || len(view.Hosts) != 4 {
		t.Errorf("the machine room has %d hosts and the spare machine %+v", len(view.Hosts), view.Spare)
	}
	if w := post(t, h, "/demo/join", map[string]string{"token": invitation.Token}); w.Code != http.StatusConflict {
		t.Errorf("a second join: %d %s", w.Code, w.Body)
	}
}
