package browser

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
)

// TestDailyWork changes rules and moves VMs on the page, against real agents. Each part leaves the cluster whole,
// except for the last.
func TestDailyWork(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	s.startCluster(t)
	s.admin = s.site(t, "maria", "admin")
	s.whole(t)
	s.post(t, client.PathConfigAdopt, client.AdoptAct{}, &client.SettingsResult{})
	t.Run("two editors", s.twoEditors)
	t.Run("mistyped policy", s.mistypedPolicy)
	t.Run("rules", s.listOfRules)
	t.Run("blank reason", s.blankReason)
	t.Run("refused migration", s.refusedMigration)
	t.Run("waiting migration", s.waitingMigration)
	t.Run("reboot and start", s.rebootAndStart)
	t.Run("roll's fields", s.rollNamesItsFields)
	t.Run("settings' fields", s.settingsNameTheirFields)
	t.Run("join command", s.joinCommand)
	t.Run("even spread", s.evenSpread)
	t.Run("outage", s.listDuringOutage)
}

// noFlags is an expression: a part of the page names no flag, no key and no UUID.
func noFlags(selector string) string {
	return fmt.Sprintf(`!/--[a-z]|url_file|notify\.|when_possible|-4000-8000-/.test(document.querySelector(%q).innerText)`, selector)
}

// openVM opens the page of a VM, whose requests may be refused.
func (s *suite) openVM(t *testing.T, i int) *tab {
	t.Helper()
	p := s.open(t, s.admin.URL)
	p.allow(`status of 40[09]`)
	p.view("#/vms/"+string(vmID(i)), vmName(i))
	return p
}

// choose sets a list of choices in the open dialog.
func (p *tab) choose(field, value string) {
	p.t.Helper()
	p.until(value+" is chosen", fmt.Sprintf(`((e) => (e.value = %q, e.value === %[1]q))(document.querySelector("#ask-%s"))`, value, field))
}

// submit submits the open dialog.
func (p *tab) submit() {
	p.t.Helper()
	p.press("#ask button[type=submit]")
}

func (s *suite) vm(t *testing.T, i int) (d client.VMDetail) {
	t.Helper()
	st, err := s.status(t)
	if err == nil {
		err = s.client.Get(t.Context(), st.Master, client.PathVM(string(vmID(i))), &d)
	}
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func (s *suite) setPolicy(t *testing.T, i int, policy haven.Policy) {
	t.Helper()
	s.post(t, client.PathVMPolicy(string(vmID(i))), client.VMAct{Set: policy}, nil)
}

func (s *suite) clearPolicy(t *testing.T, i int) {
	t.Helper()
	s.post(t, client.PathVMPolicy(string(vmID(i))), client.VMAct{Clear: []string{"priority", "allowed_hosts", "preferred_hosts", "groups", "start_after", "failback"}}, nil)
}

// otherHost returns a host on which a VM does not run.
func (s *suite) otherHost(i int) haven.HostID {
	hosts := s.cluster.Hosts()
	if slices.Contains(s.on(hosts[0].ID), vmID(i)) {
		return hosts[1].ID
	}
	return hosts[0].ID
}

func (s *suite) runsOn(t *testing.T, i int, host haven.HostID) {
	t.Helper()
	s.until(t, fmt.Sprintf("%s runs on %s", vmName(i), host), func() (bool, string) {
		vm := s.vm(t, i)
		return slices.Equal(s.cluster.World.RunsOn(vmID(i)), []haven.HostID{host}) && vm.Owner == host && !vm.ToMove, fmt.Sprint(vm.Owner, vm.State)
	})
}

// twoEditors: a save keeps what somebody else has changed since the dialog opened.
func (s *suite) twoEditors(t *testing.T) {
	defer s.clearPolicy(t, 0)
	s.setPolicy(t, 0, haven.Policy{Priority: haven.PriorityLow})
	p := s.openVM(t, 0)
	p.dialog("policy")
	s.setPolicy(t, 0, haven.Policy{Priority: haven.PriorityHighest})
	p.enter("preferred_hosts", "kvm-02")
	p.until("it is saved", says("#told", "is saved"))
	if got := s.vm(t, 0).Policy; got.Priority != haven.PriorityHighest || !slices.Equal(got.PreferredHosts, []haven.HostID{"kvm-02"}) {
		t.Errorf("the policy is %+v, want both changes", got)
	}
	p.agree("policy")
	p.until("an unchanged dialog saves nothing", says("#told", "You changed nothing"))
}

func (s *suite) mistypedPolicy(t *testing.T) {
	const offered = `document.querySelector("#ask-force").checkVisibility()`
	defer s.clearPolicy(t, 1)
	p := s.openVM(t, 1)
	p.dialog("policy")
	p.enter("start_after", "web-1/running/soon")
	p.until("the time is refused", says("#ask-error", `“Starts after”: "soon" is not a time`)+" && !"+offered)
	p.enter("start_after", "web-1/delay:1m/5m")
	p.until("it is saved", says("#told", "is saved"))
	if got, want := s.vm(t, 1).Policy.StartAfter, (haven.StartAfter{VM: "web-1", Ready: "delay:60", TimeoutS: 300}); !slices.Equal(got, []haven.StartAfter{want}) {
		t.Errorf("it starts after %+v, want %+v", got, want)
	}

	p.dialog("policy")
	p.enter("preferred_hosts", "kvm-2")
	p.until("the host is suggested", says("#ask-error", "“Preferred hosts”")+" && "+says("#ask-error", `Did you mean "kvm-02"?`)+" && "+noFlags("#ask-error"))
	p.until("the field is marked, and it can be forced", has(1, "#ask [aria-invalid]")+" && "+says("#ask-error", "select “Save it anyway”")+" && "+offered)
	p.accessible()
	p.picture("mistyped policy")
	p.click("#ask-force")
	p.write("#ask-preferred_hosts", "2")
	p.until("an edit takes the tick back", "!"+offered+` && !document.querySelector("#ask-force").checked`)
	p.submit()
	p.until("it is offered again", offered)
	p.click("#ask-force")
	p.submit()
	p.until("it is saved, with its problem", says("#ask", "saved, but check this")+" && "+says("#ask", "kvm-22"))
	if got := s.vm(t, 1).Policy.PreferredHosts; !slices.Equal(got, []haven.HostID{"kvm-22"}) {
		t.Errorf("it prefers %v", got)
	}
}

// listOfRules has a row for each entry of the answer that "haven rules" prints.
func (s *suite) listOfRules(t *testing.T) {
	group := func(name string) haven.Policy {
		return haven.Policy{Groups: []haven.Group{{Name: name, Rule: haven.KeepApart, Strength: haven.GroupStrict}}}
	}
	p := s.open(t, s.admin.URL)
	p.view("#/rules", "Rules")
	p.until("there are none", says("#view", "No VM has a rule yet"))
	for i, policy := range []haven.Policy{group("dc"), group("dc"), {Priority: haven.PriorityHigh}} {
		s.setPolicy(t, i, policy)
		defer s.clearPolicy(t, i)
	}
	p.view("#/vms/"+string(vmID(3)), vmName(3))
	defer s.clearPolicy(t, 3)
	p.dialog("policy")
	p.enter("groups", "dcs/keep-apart/strict")
	p.until("the save warns", says("#ask", "Groups: the group dcs has one member"))
	p.click("#ask [data-close]")

	var listed client.Rules
	if err := s.client.Get(t.Context(), s.cluster.Hosts()[0].ID, client.PathRules, &listed); err != nil {
		t.Fatal(err)
	}
	p.view("#/rules", "Rules")
	p.until("all rules are listed", has(len(listed.Rules), "#view tbody tr")+" && "+says("#view", "Group dc web-1, web-2 keep-apart/strict set by an operator holds")+
		" && "+says("#view", "Restart priority web-3 high"))
	p.look("rules")
	p.click(`#view .lead a`)
	p.until("only the broken one is left", has(1, "#view tbody tr")+" && "+says("#view tbody", "one member"))
}

func (s *suite) blankReason(t *testing.T) {
	p := s.open(t, s.admin.URL)
	p.dialog("disarm")
	p.enter("reason", "   ")
	p.until("it is refused", says("#ask-error", "“Reason, for the audit log” has only spaces"))
	if st, err := s.status(t); err != nil || !st.Armed {
		t.Errorf("armed is %v, with %v", st.Armed, err)
	}
}

// refusedMigration names the one reason against the chosen host.
func (s *suite) refusedMigration(t *testing.T) {
	apart := haven.Policy{Groups: []haven.Group{{Name: "dc", Rule: haven.KeepApart, Strength: haven.GroupStrict}}}
	for i := range 2 {
		s.setPolicy(t, i, apart)
		defer s.clearPolicy(t, i)
	}
	p := s.openVM(t, 0)
	p.dialog("migrate")
	p.choose("to", "kvm-02")
	p.submit()
	p.until("the group is the reason", says("#ask-error", "group dc")+" && !"+says("#ask-error", "allowed hosts")+" && "+noFlags("#ask-error"))
	p.until("the dialog names its own box", says("#ask-error", "select “If it cannot migrate now, migrate it once it can”"))
	p.picture("refused migration")
}

// waitingMigration cancels a migration to a host in maintenance, so that it does not run when the maintenance ends.
func (s *suite) waitingMigration(t *testing.T) {
	const maintenance = "/v1/hosts/kvm-02/maintenance"
	s.post(t, maintenance, client.Act{Reason: "new fans"}, nil)
	p := s.openVM(t, 0)
	p.dialog("migrate")
	p.choose("to", "kvm-02")
	p.submit()
	p.until("the maintenance is the reason", says("#ask-error", "maintenance")+" && !"+says("#ask-error", "allowed hosts")+" && "+noFlags("#ask-error"))
	p.click("#ask-later")
	p.submit()
	p.until("the page shows that it waits", says("#view", "Waiting to migrate to kvm-02, as requested by admin maria")+" && "+matches("#view", "maria: .*maintenance"))
	p.picture("waiting migration")
	p.view("#/vms", "VMs")
	p.until("so does the list", says("#view tbody tr", "Waiting to migrate to kvm-02"))
	p.view("#/vms/"+string(vmID(0)), vmName(0))
	p.agree("migrate-cancel")
	p.until("it waits no more", "!"+says("#view", "Waiting to migrate")+" && "+has(1, `[data-do="migrate"]`))
	s.post(t, maintenance+"/end", client.Act{}, nil)
	s.whole(t)
	if vm := s.vm(t, 0); vm.ToMove || vm.Owner != "kvm-01" {
		t.Errorf("it is on %s, and to move: %v", vm.Owner, vm.ToMove)
	}
}

func (s *suite) rebootAndStart(t *testing.T) {
	p := s.openVM(t, 2)
	p.agree("reboot")
	home, target := s.vm(t, 2).Owner, s.otherHost(2)
	s.until(t, "the guest has rebooted", func() (bool, string) { return s.cluster.Host(home).Machine.Reboots(vmID(2)) == 1, "it has not" })
	p.agree("shutdown")
	p.until("a VM that is off cannot be rebooted", says("#view .lead", "shut off")+" && "+has(0, `[data-do="reboot"]`))
	p.dialog("start")
	p.choose("host", string(target))
	p.picture("start on a host")
	p.submit()
	s.runsOn(t, 2, target)
	s.migrate(t, 2, home)
	s.whole(t)
}

func (s *suite) migrate(t *testing.T, i int, to haven.HostID) {
	t.Helper()
	if s.vm(t, i).Owner != to {
		s.post(t, client.PathVM(string(vmID(i)))+"/migrate", client.Act{To: to}, nil)
		s.runsOn(t, i, to)
	}
}

// rollNamesItsFields plans a roll and a maintenance although a VM may not leave its host.
func (s *suite) rollNamesItsFields(t *testing.T) {
	home := s.vm(t, 0).Owner
	defer s.clearPolicy(t, 0)
	s.post(t, client.PathVMPolicy(string(vmID(0))), client.VMAct{Act: client.Act{Force: true}, Set: haven.Policy{AllowedHosts: []haven.HostID{home}}}, nil)
	p := s.open(t, s.admin.URL)
	p.allow(`status of 409`)
	p.view("#/roll", "Rolling update")
	p.agree("roll-plan")
	p.until("the plan names the field", says("#view", "add web-1 to “VMs to shut down instead of migrating”")+" && "+noFlags("#view"))
	p.picture("roll with a VM that cannot migrate")
	p.view("#/hosts/"+string(home), string(home))
	p.dialog("maintenance")
	p.enter("reason", "new fans")
	p.until("so does the maintenance", says("#ask-error", "select “Start even if some VMs cannot migrate now”")+" && "+noFlags("#ask-error"))
}

// settingsNameTheirFields enters a chat's URL in the wrong field, and changes the response to failing hardware.
func (s *suite) settingsNameTheirFields(t *testing.T) {
	const at = "notify.webhook.1000."
	p := s.openSettings(t, s.admin)
	p.press(`[data-add-recipient="notify.webhook"]`)
	p.fill(at+"name", "chat")
	p.fill(at+"format", "sl")
	p.fill(at+"url", "https://chat.invalid/hook")
	p.review()
	p.until("the error names the fields", says("#settings-error", "chat (webhook), “Format”")+" && "+says("#settings-error", "“Or a secret URL”")+" && "+noFlags("#settings"))
	p.until("and marks the first", has(1, field(at+"format")+"[aria-invalid]"))
	p.picture("settings with a chat's URL")
	p.press(`[data-draft="discard"]`)

	p.fill("response.hardware.action", "Only")
	p.picture("hardware setting")
	p.review("response.hardware.action: not set → report")
	p.confirm()
	s.stored(t, map[string]string{"response.hardware.action": "report"})
}

func (s *suite) joinCommand(t *testing.T) {
	p := s.open(t, s.admin.URL)
	p.allow(`status of 400`)
	p.view("#/hosts", "Hosts")
	eval[chromedp.Void](p, `navigator.clipboard.writeText = async (text) => { window.copied = text; }`)
	p.dialog("add-host")
	p.choose("kind", "none")
	p.click("#ask summary")
	p.write("#ask-user", "root")
	p.enter("host", "kvm-04")
	p.until("a user needs an address", says("#ask-error", "“BMC address”")+" && "+noFlags("#ask-error"))
	p.enter("user", "")
	p.click("#ask .toolbar button")
	p.until("the command is copied", says("#ask .toolbar", "Copied.")+` && window.copied === document.querySelector("#ask .command").innerText && copied.startsWith("haven join ")`)
	p.picture("copied join command")
	eval[chromedp.Void](p, `navigator.clipboard.writeText = () => Promise.reject(new Error("denied"))`)
	p.click("#ask .toolbar button")
	p.until("or else selected", says("#ask .toolbar", "Ctrl+C")+` && getSelection().toString() === copied`)
}

// evenSpread gathers all VMs on one host, as two failovers do.
func (s *suite) evenSpread(t *testing.T) {
	for i := range vms {
		s.migrate(t, i, "kvm-01")
	}
	p := s.open(t, s.admin.URL)
	p.view("#/rebalance", "Rebalance")
	p.until("migrations are proposed", `document.querySelector('[aria-label="Proposed migrations"] tbody tr')`)
	p.picture("even spread")
	p.agree("rebalance")
	p.until("the run ends", matches(`[aria-label="Latest run"]`, `(\d) of \1 migrations done`)+" && "+has(0, `[data-do^="rebalance"]`))
	for _, h := range s.cluster.Hosts() {
		if n := len(s.on(h.ID)); n == 0 || n > vms/2 {
			t.Errorf("%s runs %d of the %d VMs", h.ID, n, vms)
		}
	}
}

// listDuringOutage: with one of three hosts down, the list of VMs warns of the quorum once.
func (s *suite) listDuringOutage(t *testing.T) {
	s.failOver(t, s.slave(t))
	p := s.open(t, s.admin.URL)
	p.view("#/vms", "VMs")
	p.until("the warning is above the list", has(1, "#view > .note")+" && "+says("#view > .note", "would end the quorum")+" && !"+says("#view tbody", "quorum"))
	p.look("vms during an outage")
}
