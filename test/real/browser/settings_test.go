package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

const (
	hostile  = `<img src=x onerror="alert(1)">, 'a' & [b]`
	readOnly = `[...document.querySelectorAll("[data-setting]")].every((e) => e.readOnly || e.disabled) && !document.querySelector("#settings-save, [data-reset], [data-add-device]")`
)

// settingsOfFile shows a file-based cluster, and adopts it for the tests that follow.
func (s *suite) settingsOfFile(t *testing.T) {
	p := s.openSettings(t, s.admin)
	p.until("it points to adopt", says("#settings", "haven config adopt"))
	p.until("it shows the values read-only", holds("fencing.devices.bmc.username", "haven")+" && "+readOnly)
	p.picture("settings of a file")
	s.post(t, client.PathConfigAdopt, client.AdoptAct{}, &client.SettingsResult{})
	p.until("the form can be edited", says("#settings", "Version 1.")+` && document.querySelector("#settings-save")`)
}

// clusterSettings changes the defaults, with a wrong value and a concurrent change on the way.
func (s *suite) clusterSettings(t *testing.T) {
	p := s.openSettings(t, s.admin)
	p.accessible()
	p.picture("settings")
	p.onPhone("settings on a phone")
	p.fill("fencing.action", "Reb")
	p.fill("fencing.limit.count", "many")
	p.review()
	p.until("the wrong value is named", says("#settings-error", "Not saved: Power-off limit, “In the cluster, at most”")+" && "+says("#settings-error", "Correct it"))
	p.until("its field is marked and focused", fmt.Sprintf(`document.activeElement.matches(%q) && `, field("fencing.limit.count")+"[aria-invalid]")+holds("fencing.limit.count", "many"))
	p.picture("settings with a wrong value")
	p.fill("fencing.limit.count", "5")
	p.review("fencing.action: off → reboot", "fencing.limit.count: not set → 5")
	p.picture("settings preview")

	s.post(t, client.PathConfig, client.SettingsAct{Set: map[string]string{"fencing.limit.window": "2h"}}, &client.SettingsResult{})
	p.press("#ask button[type=submit]")
	p.until("the conflict is explained", says("#ask-error", "Somebody else saved version 2"))
	s.stored(t, map[string]string{"fencing.action": "off"})
	p.press("#ask [data-close]")
	p.until("the other change is shown", says("#settings-newer", "fencing.limit.window: not set → 2h"))
	p.until("the edits outlast the refresh", holds("fencing.action", "reboot")+" && "+holds("fencing.limit.count", "5"))
	p.picture("settings conflict")
	p.onPhone("settings conflict on a phone")
	p.press(`[data-draft="rebase"]`)
	p.review("version 2", "off → reboot")
	p.confirm()
	s.stored(t, map[string]string{"fencing.action": "reboot", "fencing.limit.count": "5", "fencing.limit.window": "2h"})

	p.fill("fencing.limit.count", "7")
	p.view("#/raft", "Internals")
	p.view("#/settings", "Settings")
	p.until("an edit outlasts another view", holds("fencing.limit.count", "7"))
	p.press(`[data-draft="discard"]`)
	p.until("it is discarded", holds("fencing.limit.count", "5"))
	p.fill("fencing.action", "Pow")
	p.review("reboot → off")
	p.confirm()
}

// hostSettings overrides the action and the password on one host, and resets them.
func (s *suite) hostSettings(t *testing.T) {
	const password = "second-bmc-secret"
	host := s.slave(t)
	name := string(host.ID)
	action, secret := "hosts."+name+".fencing.action", "hosts."+name+".fencing.devices.bmc.password_file"
	p := s.openSettings(t, s.admin)
	p.view("#/hosts/"+name, name)
	p.press(`.tabs a[href$="fencing"]`)
	p.until("the action is inherited", says(row(action), "Inherited from the cluster: Power off"))
	p.accessible()
	p.fill(action, "Bli")
	p.fill(secret, password)
	p.review("not set → blink", "a new secret")
	p.press("#ask button[type=submit]")
	p.until("the BMC refuses the password", says("#ask-error", "fence device bmc of "+name)+" && "+says("#ask-error", "check address, user and password"))
	p.until("the password is kept", holds(secret, password))
	p.picture("settings with a failed test")
	s.stored(t, map[string]string{action: "", secret: ""})
	if err := host.BMC.SetPassword("haven", password); err != nil {
		t.Fatal(err)
	}
	p.confirm()
	s.stored(t, map[string]string{action: "blink", secret: "secret:" + strings.TrimSuffix(secret, "_file"), "fencing.action": "off"})
	p.until("the override is shown", says(row(action), "Set for this host. Overrides: Power off")+" && "+holds(secret, ""))
	p.press(`[data-do="fence-test"]`)
	p.press("#ask button[type=submit]")
	p.until("the new password works", says("#ask", "passed")+" && "+says("#ask", "the power is on"))
	p.press("#ask [data-close]")
	sent := len(host.BMC.Commands())
	p.press(`[data-do="blink"]`)
	p.press("#ask button[type=submit]")
	p.until("the light blinks", says("#told", "The identify light of "+name+" is blinking."))
	if got := strings.Join(host.BMC.Commands()[sent:], ", "); !strings.Contains(got, "blink") {
		t.Errorf("the BMC got %q, want blink", got)
	}
	p.picture("host fencing")
	p.onPhone("host fencing on a phone")
	s.hidden(p, password)
	s.hidden(p, bmcPassword)

	if err := host.BMC.SetPassword("haven", bmcPassword); err != nil {
		t.Fatal(err)
	}
	p.press(fmt.Sprintf(`a[href="#/hosts/%s?tab=fencing"]`, name))
	p.press(row(action) + " [data-reset]")
	p.press(row(secret) + " [data-reset]")
	p.review("blink → not set")
	p.confirm()
	s.stored(t, map[string]string{action: "", secret: ""})
	p.until("it inherits again", says(row(action), "Inherited from the cluster: Power off"))
}

// fenceProgram adds a device with a program, arguments and action words, and removes it.
func (s *suite) fenceProgram(t *testing.T) {
	const at = "fencing.devices.pdu."
	if err := os.WriteFile(s.program, []byte("#!/bin/sh\ntest \"$1\" = state && exit 10\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	p := s.openSettings(t, s.admin)
	p.press("[data-add-device]")
	p.write("#ask-name", "pdu"+kb.Tab+"Com")
	p.press("#ask button[type=submit]")
	p.fill(at+"command.program", s.program+"-other")
	p.fill(at+"command.arguments", "{action}"+kb.Enter+"{host}"+kb.Enter+hostile)
	p.fill(at+"command.words.status", "state")
	p.fill(at+"command.exit_on", "10")
	p.fill(at+"command.exit_off", "11")
	p.review()
	p.until("the program is refused", says("#settings-error", "allowed_programs")+" && "+says("#settings-error", "cannot be edited here"))
	p.picture("settings with a refused program")
	p.fill(at+"command.program", s.program)
	p.review("[[bmc]] → [[bmc], [pdu]]", "<img src=x")
	p.confirm()
	s.stored(t, map[string]string{at + "command.arguments": fmt.Sprintf(`["{action}", "{host}", %q]`, hostile), at + "command.words.status": "state"})
	p.until("the arguments come back as text", holds(at+"command.arguments", "{action}\n{host}\n"+hostile))
	p.view("#/hosts/kvm-01?tab=fencing", "kvm-01")
	p.until("a host inherits them as text", says("#settings", hostile)+` && !document.querySelector("img")`)
	p.onPhone("inherited program on a phone")
	p.view("#/settings", "Settings")
	p.press(`[data-remove-device="pdu"]`)
	p.review("[[bmc], [pdu]] → [[bmc]]")
	p.confirm()
	s.stored(t, map[string]string{at + "driver": "", "fencing.levels": "[[bmc]]"})
}

// recipients adds one recipient of each kind, tests a webhook, and edits a list whose numbers change.
func (s *suite) recipients(t *testing.T) {
	const key = "signing-key-of-the-hook"
	var reached atomic.Bool
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { reached.CompareAndSwap(false, r.URL.Path == "/chat") }))
	t.Cleanup(hook.Close)
	p := s.openSettings(t, s.admin)
	add := func(list string, index int, pairs ...string) {
		p.press(fmt.Sprintf(`[data-add-recipient=%q]`, list))
		for i := 0; i < len(pairs); i += 2 {
			p.fill(fmt.Sprintf("%s.%d.%s", list, index, pairs[i]), pairs[i+1])
		}
	}
	server := hook.Listener.Addr().String()
	add("notify.webhook", 1000, "name", "first", "format", "slack", "url_file", hook.URL+"/first")
	add("notify.webhook", 1001, "name", "chat", "url", hook.URL+"/chat", "secret_file", key)
	add("notify.email", 1000, "name", hostile, "to", "a@example.com"+kb.Enter+"b@example.com", "from", "haven@example.com", "server", server)
	add("notify.snmp", 1000, "name", "nms", "address", server, "version", "v2", "community_file", "private-community")
	p.review()
	p.until("the name is refused, and stays text", says("#settings-error", "(mail recipient), “Name”")+" && "+says("legend", hostile)+` && !document.querySelector("img")`)
	p.fill("notify.email.1000.name", "ops")
	p.review("notify.webhook.1.name: not set → chat")
	p.confirm()
	s.stored(t, map[string]string{"notify.webhook.0.format": "slack", "notify.snmp.0.version": "v2c", "notify.email.0.name": "ops"})
	p.until("the addresses come back", holds("notify.email.0.to", "a@example.com\nb@example.com"))
	p.press(`[data-test-recipient="chat"]`)
	p.press("#ask button[type=submit]")
	p.until("the test is sent", says("#ask", "sent the test to chat"))
	if !reached.Load() {
		t.Error("the webhook got no request")
	}
	p.press("#ask [data-close]")
	p.accessible()
	p.picture("recipients")
	p.onPhone("recipients on a phone")
	s.hidden(p, key)

	p.fill("notify.webhook.1.url", hook.URL+"/moved")
	p.press(`[data-remove-recipient="notify.email.0"]`)
	s.post(t, client.PathConfig, client.SettingsAct{Unset: []string{"notify.webhook.0"}}, &client.SettingsResult{})
	p.press(`[data-draft="rebase"]`)
	p.review("notify.webhook.0.url")
	p.confirm()
	s.stored(t, map[string]string{"notify.webhook.0.name": "chat", "notify.webhook.0.url": hook.URL + "/moved", "notify.webhook.1.url": "", "notify.email.0.name": ""})
	s.post(t, client.PathConfig, client.SettingsAct{Unset: []string{"notify"}}, &client.SettingsResult{})
}

// settingsByRole uses the form as a viewer, and with the tokens of an operator and an admin.
func (s *suite) settingsByRole(t *testing.T) {
	const user = "fencing.devices.bmc.username"
	viewer := s.openSettings(t, s.viewer)
	viewer.until("a viewer only reads", says("#settings", "read-only")+" && "+readOnly)

	p := s.open(t, "https://"+netip.AddrPortFrom(s.slave(t).Addr, minicluster.APIPort).String()+"/#/settings")
	p.allow(`status of 401`)
	login := func(role string) {
		var token client.NewToken
		s.post(t, client.PathTokens, client.TokenAct{Name: "settings-" + role, Role: role}, &token)
		p.write("#token", token.Secret+kb.Enter)
		p.until("the session has the role", says("#who", ", "+role))
	}
	login("operator")
	p.until("an admin's field says so", says(row(user), "admin only")+fmt.Sprintf(` && document.querySelector(%q).readOnly`, field(user)))
	p.picture("settings of an operator")
	p.fill("fencing.limit.count", "")
	p.review("5 → not set")
	p.confirm()
	p.press(`[data-do="logout"]`)
	p.until("the page has reloaded", `document.querySelector("#login") && performance.getEntriesByType("navigation")[0].type === "reload"`)
	login("admin")
	p.fill("fencing.devices.bmc.password_file", bmcPassword)
	p.review("a new secret")
	p.confirm()
	p.press(`[data-do="logout"]`)
	p.until("the session is over", `document.querySelector("#login")`)
	s.whole(t)
}
