package rules

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// cluster has the hypervisors kvm-01 to kvm-03, and the witness w.
type cluster struct {
	t      testing.TB
	s      *ledger.State
	listed []Listed
	uuids  int // the last one that was given out
}

// newCluster runs protected VMs on the hosts in turn. Their UUIDs follow firstUUID.
func newCluster(t testing.TB, firstUUID int, names ...string) *cluster {
	c := &cluster{t: t, s: ledger.New("c"), uuids: firstUUID}
	c.s.Level = ledger.Newest
	for _, id := range []haven.HostID{"kvm-01", "kvm-02", "kvm-03"} {
		c.s.Hosts[id] = &ledger.Host{ID: id}
	}
	c.s.Hosts["w"] = &ledger.Host{ID: "w", Role: haven.RoleWitness}
	for _, name := range names {
		c.run(name)
	}
	return c
}

func (c *cluster) newID() haven.VMID {
	c.uuids++
	return haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012x", c.uuids))
}

func (c *cluster) run(name string) *ledger.VM {
	host := haven.HostID(fmt.Sprint("kvm-0", len(c.s.VMs)%3+1))
	vm := &ledger.VM{ID: c.newID(), Name: name, Owner: host, Phase: ledger.PhaseOwned, Desired: ledger.DesiredRunning}
	c.s.VMs[vm.ID] = vm
	return vm
}

func (c *cluster) site() *Site {
	return NewSite(c.s, func(add func(Listed)) {
		for _, l := range c.listed {
			add(l)
		}
	})
}

func (c *cluster) vm(name string) *ledger.VM { return c.site().find(name)[0].record }

func (c *cluster) policy(words string) (p haven.Policy) {
	c.t.Helper()
	for word := range strings.FieldsSeq(words) {
		field, value, _ := strings.Cut(word, "=")
		must.NoError(c.t, config.SetPolicyField(&p, field, value))
	}
	return p
}

// set does what 'haven vm set --force' does.
func (c *cluster) set(name, words string) {
	c.t.Helper()
	must.NoError(c.t, c.s.Apply(ledger.SetOverride{VM: c.site().find(name)[0].ID, Set: c.policy(words), By: "op"}, ledger.Position{}))
}

func (c *cluster) delete(name string) {
	c.t.Helper()
	must.NoError(c.t, c.s.Apply(ledger.ForgetVM{VM: c.vm(name).ID}, ledger.Position{}))
}

func (c *cluster) plan(text string, force bool) (Plan, error) {
	return c.site().Plan(must.Value(config.ParseRules("rules.yaml", []byte(text)))(c.t), force)
}

// apply applies a file, and returns its changes.
func (c *cluster) apply(text string, force bool) (changes []string) {
	c.t.Helper()
	plan := must.Value(c.plan(text, force))(c.t)
	packed := must.Value(ledger.PackOverrides(plan.Overrides))(c.t)
	must.NoError(c.t, c.s.Apply(ledger.ReplaceOverrides{Base: plan.Base, GZ: packed, By: "op"}, ledger.Position{}))
	for _, change := range plan.Changes {
		changes = append(changes, fmt.Sprintf("%s %s: %s > %s", change.Name, change.Field, change.From, change.To))
	}
	return changes
}

// export returns the file without its first line, and checks that it would change nothing.
func (c *cluster) export() string {
	c.t.Helper()
	_, text, _ := strings.Cut(c.site().Export().YAML(), "\n")
	if changes := c.apply(text, false); len(changes) > 0 {
		c.t.Errorf("%s\nchanges %q", text, changes)
	}
	return text
}

func (c *cluster) wantLines(got []string, want ...string) {
	c.t.Helper()
	if !slices.Equal(got, want) {
		c.t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestRulesTravelToAClusterWithOtherUUIDs(t *testing.T) {
	names := []string{"dc1", "dc2", "db", "web", "no", "007", "plain"}
	old := newCluster(t, 0, names...)
	old.set("dc1", "groups=dc/keep-apart/strict priority=highest")
	old.set("dc2", "groups=dc/keep-apart/strict,x/keep-together/preferred")
	old.set("007", "groups=x/keep-together allowed_hosts=kvm-02,kvm-01 io_error=report")
	old.set("web", "start_after=no/running/600,"+string(old.vm("db").ID)+"/tcp:5432/300")
	old.set("no", "priority=off")
	old.set("plain", "priority=medium groups= restarts_in_place=3")
	must.NoError(t, old.s.Apply(ledger.SetOverride{VM: old.vm("db").ID, Protect: ledger.ProtectYes, By: "op"}, ledger.Position{}))
	const want = `groups:
  dc:
    rule: keep-apart
    strength: strict
    members: [dc1, dc2]
  x:
    rule: keep-together
    members: ["007", dc2]
vms:
  "007":
    allowed_hosts: [kvm-01, kvm-02]
  db:
    protect: true
  dc1:
    priority: highest
  "no":
    priority: "off"
  web:
    start_after: [db/tcp:5432/5m, "no"]
`
	if got := old.export(); got != want {
		t.Fatalf("exported\n%s", got)
	}
	next := newCluster(t, 100, names...)
	if changes := next.apply(want, false); len(changes) != 8 {
		t.Errorf("the changes are %q", changes)
	}
	if got := next.export(); got != want {
		t.Errorf("the new cluster exports\n%s", got)
	}
}

func TestExportKeepsWhatIsWrongOrUnusual(t *testing.T) {
	c := newCluster(t, 0, "a", "b", "c", "gone", "twin", "defined", "again")
	c.set("a", "groups=g/keep-apart/strict allowed_hosts=kvm-01,kvm-9 start_after=b")
	c.set("b", "groups=g/keep-apart/strict start_after=a,gone")
	c.set("c", "groups=g/keep-apart")
	c.set("gone", "groups=g/keep-apart/strict")
	c.delete("gone")
	c.set("twin", "priority=low")
	c.run("twin")
	c.vm("defined").Facts.Policy = c.policy("priority=high groups=own/keep-apart heartbeat=reset")
	c.set("defined", "priority=medium groups=")
	c.set("again", "priority=low")
	c.delete("again")
	c.run("again")
	c.set("again", "priority=high")
	c.wantLines(strings.Split(c.export(), "\n"),
		"# Not in this file: the rules in the libvirt definitions of defined",
		"groups:", "  g:", "    rule: keep-apart", "    strength: strict", "    members: [a, b, gone]",
		"vms:",
		"  a:", "    allowed_hosts: [kvm-01, kvm-9]", "    start_after: [b]",
		`  "00000000-0000-4000-8000-000000000007": # an earlier VM "again", which no host reports`, "    priority: low",
		"  again:", "    priority: high",
		"  b:", "    start_after: [a, gone]",
		"  c:", "    groups: [g/keep-apart]",
		"  defined:", "    priority: medium", "    groups: []",
		"  gone: {} # no host reports this VM",
		`  "00000000-0000-4000-8000-000000000005": # "twin"; another VM has the same name`, "    priority: low",
		"")
}

func TestFileRemovesWhatItLeavesOut(t *testing.T) {
	c := newCluster(t, 0, "a", "b", "gone")
	c.set("a", "priority=high heartbeat=reset")
	c.set("b", "priority=low")
	c.set("gone", "priority=low")
	c.delete("gone")
	const file = "vms: {a: {priority: highest}}"
	if plan := must.Value(c.plan(file, false))(t); plan.Had != 3 || plan.Removes != 2 {
		t.Errorf("it removes %d of %d rules", plan.Removes, plan.Had)
	}
	c.wantLines(c.apply(file, false), "a priority: high > highest", "a heartbeat: reset > ", "b priority: low > ", "gone priority: low > ")
	if len(c.s.Overrides) != 1 {
		t.Errorf("the overrides are %v", c.s.Overrides)
	}
}

func TestMistakesInAFileHaveLinesAndSuggestions(t *testing.T) {
	c := newCluster(t, 0, "dc1", "dc2", "db1", "web1", "a", "twin", "twin")
	c.listed = []Listed{{ID: c.newID(), Name: "guest", Host: "kvm-01", Manager: haven.ManagerNova}}
	type line struct{ text, want string }
	forceable := []line{
		{"groups:", ""},
		{"  dc:", ""},
		{"    rule: keep-apart", ""},
		{"    members:", ""},
		{"      - dc1", ""},
		{"      - dc-2", `did you mean "dc2"?`},
		{"vms:", ""},
		{"  web1:", ""},
		{"    allowed_hosts:", ""},
		{"      - kvm-01", ""},
		{"      - kvm-2", `did you mean "kvm-02"?`},
		{"      - w", "is a witness"},
		{"    start_after: [db-1]", `did you mean "db1"?`},
		{"    groups: [dc/keep-apart/strict]", `did you mean "dc/keep-apart"?`},
		{"  a: {start_after: [a]}", "each waits for the next: a, a"},
	}
	never := []line{
		{"  twin: {priority: low}", "use one of their UUIDs"},
		{"  guest: {protect: true}", "could run twice"},
		{"  " + string(c.vm("a").ID) + ": {}", "is the same VM as a"},
		{"  db1: {priority: hihg}", `did you mean "high"?`},
	}
	for _, lines := range [][]line{forceable, slices.Concat(forceable, never)} {
		var text strings.Builder
		var got, want []int
		for i, l := range lines {
			fmt.Fprintln(&text, l.text)
			if l.want != "" {
				want = append(want, i+1)
			}
		}
		_, err := c.plan(text.String(), false)
		found, _ := errors.AsType[*config.Error](err)
		for _, p := range found.Problems {
			got = append(got, p.Line)
			if !strings.Contains(p.String(), lines[p.Line-1].want) {
				t.Errorf("%s\nwant %s", p, lines[p.Line-1].want)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("mistakes in the lines %v, want %v:\n%v", got, want, err)
		}
		_, forced := c.plan(text.String(), true)
		if canForce := len(lines) == len(forceable); errors.Is(err, ErrForceable) != canForce || (forced == nil) != canForce {
			t.Errorf("%d lines: with force, %v", len(lines), forced)
		}
	}
}

func TestForcedRulesWaitForTheirVM(t *testing.T) {
	c := newCluster(t, 0, "web")
	const file = "vms:\n  db: # no host reports this VM\n    priority: high\n  web:\n    start_after: [db]\n"
	c.wantLines(c.apply(file, true), "db priority:  > high", "web start_after:  > db")
	c.wantLines([]string{c.export()}, file)
	c.wantLines(c.site().Warnings(20), `web: start_after: there is no VM "db"`, "there are rules for 1 VM that no host reports: db")
	if w := c.s.Overrides[ledger.PlaceholderID("db")]; w == nil || w.Name != "db" {
		t.Errorf("the overrides are %v", c.s.Overrides)
	}
}

func TestRulesThatWaitCountAsRemovedUntilTheirVMArrives(t *testing.T) {
	c := newCluster(t, 0)
	const file = "vms: {db: {priority: high, heartbeat: reset}}"
	c.apply(file, true)
	if plan := must.Value(c.plan("vms: {}", false))(t); plan.Had != 2 || plan.Removes != 2 {
		t.Errorf("a file that was cut off removes %d of %d rules", plan.Removes, plan.Had)
	}
	c.run("db")
	if plan := must.Value(c.plan(file, false))(t); plan.Removes != 0 {
		t.Errorf("giving the rules to the VM removes %d of them", plan.Removes)
	}
}

func TestOneMemberThatDiffersIsReportedOnceInALargeGroup(t *testing.T) {
	c := newCluster(t, 0)
	all := c.policy("groups=all/keep-apart")
	for i := range 1000 {
		c.run(fmt.Sprint("vm", i)).Facts.Policy = all
	}
	c.wantLines(c.site().Warnings(20))
	c.set("vm500", "groups=all/keep-apart/strict")
	c.wantLines(c.site().Warnings(20), "vm500: groups: the group all is keep-apart/strict for vm500 but keep-apart for vm0, "+
		`so its rule is ignored between them; did you mean "all/keep-apart"?`)
}

func TestGroupWithOneMemberIsReported(t *testing.T) {
	c := newCluster(t, 0, "dc1", "dc2")
	c.set("dc1", "groups=dc/keep-apart/strict")
	if mistakes := c.site().Mistakes(c.vm("dc2").ID, c.policy("groups=dcs/keep-apart/strict")); len(mistakes) > 0 {
		t.Errorf("the first member of a group is refused: %v", mistakes)
	}
	c.set("dc2", "groups=dcs/keep-apart/strict")
	c.wantLines(c.site().ProblemsOf(c.vm("dc2").ID), `groups: the group dcs has one member; did you mean "dc"?`)
	c.wantLines(c.site().Warnings(1), `dc1: groups: the group dc has one member; did you mean "dcs"?`, "1 more problem; 'haven rules' lists all")
}

func TestTyposInAPolicyAreMistakesUnlessTheyAreOld(t *testing.T) {
	for words, want := range map[string]string{
		"allowed_hosts=kvm-01,kvm-2": `allowed_hosts: there is no host "kvm-2"; did you mean "kvm-02"?`,
		"preferred_hosts=kvm-2":      `preferred_hosts: there is no host "kvm-2"; did you mean "kvm-02"?`,
		"start_after=db-1":           `start_after: there is no VM "db-1"; did you mean "db1"?`,
		"start_after=db1":            "start_after: each waits for the next: app, db1, app",
		"groups=dc/keep-apart": "groups: the group dc is keep-apart for app but keep-apart/strict for db1, so its rule is ignored between them; " +
			`did you mean "dc/keep-apart/strict"?`,
	} {
		c := newCluster(t, 0, "app", "db1")
		c.set("db1", "groups=dc/keep-apart/strict start_after=app")
		id := c.vm("app").ID
		c.wantLines([]string{fmt.Sprint(c.site().Mistakes(id, c.policy(words)))}, "["+want+"]")
		c.set("app", words)
		c.wantLines(c.site().ProblemsOf(id), want)
		if again := c.site().Mistakes(id, c.policy(words+" priority=high")); len(again) > 0 {
			t.Errorf("%s was forced, and is refused again: %v", words, again)
		}
	}
}

func TestRulesThatStayedWithTheOldVMAreReported(t *testing.T) {
	c := newCluster(t, 0, "db", "twin", "torn")
	c.set("db", "priority=high")
	c.set("twin", "priority=high")
	renamed := c.vm("db")
	renamed.Name, c.s.Overrides[renamed.ID].FormerName = "db-old", "db"
	c.vm("torn").Facts.PolicyError = "line 3"
	c.run("db")
	c.run("twin")
	c.wantLines(c.site().Warnings(20),
		"db-old: it has the rules from when it was called db, and the new db has none",
		"torn: the policy in its definition is ignored: line 3",
		"twin: another VM has the same name and no rules; it gets these once this one is deleted")
}

func TestStartAfterThatStayedWithTheOldVMIsReported(t *testing.T) {
	c := newCluster(t, 0, "app", "db-old")
	c.set("app", "start_after=db-old")
	c.s.Overrides[c.vm("app").ID].FormerlyAwaited = []string{"db"}
	c.wantLines(c.site().Warnings(20))
	c.run("db")
	c.wantLines(c.site().Warnings(20),
		"app: start_after: it waits for the VM that was called db, and not for the new db; set start_after again, with the VM that you mean")
	c.set("app", "start_after=db-old")
	c.wantLines(c.site().Warnings(20))
}

func TestListSaysWhichRulesHold(t *testing.T) {
	c := newCluster(t, 0, "a1", "a2", "a3", "b1", "off", "loose", "gone") // on the hosts 1, 2, 3, 1, 2, 3, 1
	c.vm("a2").Facts.Policy = c.policy("groups=apart/keep-apart,together/keep-together priority=low heartbeat=reset")
	c.set("a1", "groups=apart/keep-apart,clash/keep-apart allowed_hosts=kvm-01 start_after=a2/tcp:80,a3,off,loose")
	c.set("a2", "priority=high")
	c.set("a3", "groups=together/keep-together preferred_hosts=kvm-01")
	c.set("b1", "groups=clash/keep-apart")
	c.set("off", "allowed_hosts=kvm-01")
	c.set("loose", "priority=high")
	c.set("gone", "priority=low")
	c.delete("gone")
	c.vm("off").Desired = ledger.DesiredStopped
	c.vm("loose").Unprotected = true
	failing := recovery.FailingWait{VM: c.vm("a1").ID, On: c.vm("a2").ID, OnName: "a2", Ready: "tcp:80", Timeout: time.Minute, Why: "no address"}
	var got []string
	for _, r := range c.site().List([]recovery.FailingWait{failing}) {
		var names []string
		for _, vm := range r.VMs {
			names = append(names, vm.Name)
		}
		got = append(got, strings.TrimSpace(fmt.Sprintln(r.Field+r.Group, names, r.Value, r.Sources, r.State, r.Why)))
	}
	c.wantLines(got,
		"priority [a2] high [ledger] holds",
		"priority [gone] low [ledger] broken no host reports gone",
		"priority [loose] high [ledger] idle it is not protected",
		"allowed_hosts [a1] kvm-01 [ledger] holds",
		"allowed_hosts [off] kvm-01 [ledger] idle it does not run",
		"preferred_hosts [a3] kvm-01 [ledger] broken it runs on kvm-03",
		"groupsapart [a1 a2] keep-apart [ledger metadata] holds",
		"groupsclash [a1 b1] keep-apart [ledger] broken a1, b1 run on kvm-01",
		"groupstogether [a2 a3] keep-together [ledger metadata] broken its members run on kvm-02, kvm-03",
		"start_after [a1] a2/tcp:80 [ledger] broken it "+failing.Consequence(),
		"start_after [a1] a3 [ledger] holds",
		"start_after [a1] off [ledger] idle off is stopped, so nothing waits for it",
		"start_after [a1] loose [ledger] broken loose is not protected, so Haven does not wait for it",
		"heartbeat [a2] reset [metadata] holds")
}

// BenchmarkRules has four rules for each VM. "apply" changes all VMs, from the text of the file to the ledger's state.
func BenchmarkRules(b *testing.B) {
	for _, size := range []int{30, 1000} {
		c := newCluster(b, 0, "db")
		var groups, vms strings.Builder
		for i := range size {
			c.run(fmt.Sprint("vm", i))
			fmt.Fprintf(&vms, "  vm%d: {priority: PRIORITY, allowed_hosts: [kvm-01, kvm-02], start_after: [db/tcp:5432/5m]}\n", i)
			if i%2 == 1 {
				fmt.Fprintf(&groups, "  g%d: {rule: keep-apart, members: [vm%d, vm%[1]d]}\n", i, i-1)
			}
		}
		file := func(priority string) string {
			return "groups:\n" + groups.String() + "vms:\n" + strings.ReplaceAll(vms.String(), "PRIORITY", priority)
		}
		files := []string{file("high"), file("low")}
		c.apply(files[1], false)
		for _, job := range []struct {
			name string
			run  func()
		}{
			{"apply", func() { c.apply(files[0], false); slices.Reverse(files) }},
			{"list", func() { c.site().List(nil) }},
			{"export", func() { c.site().Export().YAML() }},
			{"status", func() { c.site().Warnings(20) }},
		} {
			b.Run(fmt.Sprintf("%s/%d", job.name, size), func(b *testing.B) {
				for b.Loop() {
					job.run()
				}
			})
		}
	}
}
