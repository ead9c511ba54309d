package minicluster_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// says runs a command with some input. It must exit with code, and print the patterns.
func (s *site) says(t *testing.T, line, input string, code int, patterns ...string) string {
	t.Helper()
	var out strings.Builder
	got := cli.Run(t.Context(), cli.Env{
		Args:  append(strings.Fields(line), "--socket", s.socket, "--config", s.socket+".yaml"),
		Stdin: strings.NewReader(input), Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }, Now: time.Now,
	})
	t.Logf("$ haven %s\n%.1500s", line, &out)
	if got != code {
		t.Fatalf("exit code %d, want %d", got, code)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out.String()) {
			t.Errorf("the output lacks %s", pattern)
		}
	}
	return out.String()
}

func TestRulesInAFile(t *testing.T) {
	if testing.Short() {
		t.Skip("takes a quarter of a minute in real time")
	}
	s := newSite(t)
	s.add(t, 0, 1, 2)
	const apply = "rules apply -"
	const file = "groups:\n  dc: {rule: keep-apart, strength: strict, members: [vm1, vm2]}\n" +
		"vms:\n  vm1: {priority: high}\n  vm3: {start_after: [vm1/delay:30/5m]}\n"
	s.says(t, "rules", "", cli.ExitOK, "No VM has a rule")
	s.says(t, apply, strings.Replace(file, "vm2", "vm-2", 1), cli.ExitRefused, `^stdin:2:\d+: groups.dc.members: there is no VM "vm-2"`, `did you mean "vm2"`, "--force")
	s.says(t, apply+" --force", strings.Replace(file, "high", "hihg", 1), cli.ExitFailed, `^stdin:4:\d+: .* did you mean "high"`)
	s.says(t, apply+" --dry-run", file, cli.ExitOK, `^vm3 +start_after +- +vm1/delay:30/5m`, "would change 4 rules of 3 VMs")

	var applied client.RulesApplied
	must.NoError(t, s.api.Post(t.Context(), s.follower, client.PathRules, client.RulesAct{File: []byte(file)}, &applied))
	if !applied.Applied || len(applied.Changes) != 4 {
		t.Fatalf("through a follower: %+v", applied)
	}
	s.says(t, apply, file, cli.ExitOK, "The rules match the file")
	s.says(t, apply, s.says(t, "rules export", "", cli.ExitOK, `members: \[vm1, vm2\]`), cli.ExitOK, "The rules match the file")
	s.says(t, apply, s.says(t, "rules export -o yaml", "", cli.ExitOK, `members: \[vm1, vm2\]`), cli.ExitOK, "The rules match the file")
	if log := s.says(t, "audit", "", cli.ExitOK, "applied a file of rules to vm1, vm2 and vm3"); strings.Count(log, "a file of rules") != 1 {
		t.Error("the audit log has a file that changed nothing")
	}
	s.says(t, apply, "", cli.ExitFailed, "has no content")
	s.says(t, apply, "groups:\n", cli.ExitRefused, "would remove 4 of 4 rules", "--prune")
	s.says(t, apply+" --prune --dry-run", "groups:\n", cli.ExitOK, `^vm1 +priority +high +-`)
	s.says(t, "vm set vm3 groups=dc/keep-apart allowed_hosts=kvm-01,kvm-2", "", cli.ExitRefused, `did you mean "dc/keep-apart/strict"`, `did you mean "kvm-02"`, "--force")
	s.says(t, "rules", "", cli.ExitOK, `^group dc +vm1,vm2 +keep-apart/strict +ledger +holds`, `^start_after +vm3 +vm1/delay:30/5m +ledger +holds`)

	exports := func(text string) {
		t.Helper()
		until(t, s.Cluster, client.PathRulesExport, text, func(f client.RulesFile) bool { return strings.Contains(f.YAML, text) })
	}
	machine := s.Hosts()[0].Machine
	machine.UserStop(vmID(1), false)
	until(t, s.Cluster, client.PathVM("vm1"), "a stopped VM", func(v client.VM) bool { return v.Desired == "stopped" })
	machine.UserRename(vmID(1), "db")
	exports("start_after: [db/delay:30/5m]")
	machine.UserUndefine(vmID(1))
	exports("db: # no host reports this VM")
	until(t, s.Cluster, "/v1/status", "two warnings about db, and one about its group", func(st client.Status) bool { return len(st.Policies) == 3 })
	s.says(t, "status", "", cli.ExitOK, `there is no VM "db"`, "the group dc has one member", "rules for 1 VM that no host reports: db")
	must.Value(s.Hosts()[2].Machine.UserStart(world.XML(vmID(77), "db", 512)))(t)
	until(t, s.Cluster, client.PathVM(string(vmID(77))), "the old priority", func(v client.VM) bool { return v.Priority == haven.PriorityHigh })
	if list := s.says(t, "rules", "", cli.ExitOK, `^group dc +db,vm2 .* holds`); strings.Contains(list, "broken") {
		t.Error("a rule has not followed")
	}
}

// TestRulesOfManyVMs logs how long the commands take, for the numbers of VMs in HAVEN_RULES_VMS.
func TestRulesOfManyVMs(t *testing.T) {
	sizes := strings.FieldsFunc(os.Getenv("HAVEN_RULES_VMS"), func(r rune) bool { return r == ',' })
	if len(sizes) == 0 {
		t.Skip("set HAVEN_RULES_VMS, as to 30,1000")
	}
	s := newSite(t)
	for _, word := range sizes {
		size := must.Value(strconv.Atoi(word))(t)
		var groups, vms strings.Builder
		for i := 1; i <= size; i++ {
			if i > s.running {
				must.Value(s.Hosts()[i%3].Machine.UserStart(world.XML(vmID(i), fmt.Sprint("vm", i), 128)))(t)
			}
			if i%2 == 0 {
				fmt.Fprintf(&groups, "  g%d: {rule: keep-apart, members: [vm%d, vm%[1]d]}\n", i, i-1)
				fmt.Fprintf(&vms, "  vm%d: {priority: PRIORITY, start_after: [vm%d/delay:30/5m]}\n", i, i-1)
			} else {
				fmt.Fprintf(&vms, "  vm%d: {priority: PRIORITY, allowed_hosts: [kvm-01, kvm-02, kvm-03]}\n", i)
			}
		}
		s.running = size
		untilWithin(t, s.Cluster, "/v1/vms", "protected VMs", 2*time.Minute, func(all []client.VM) bool {
			return len(slices.DeleteFunc(all, func(v client.VM) bool { return !v.Protected })) == size
		})
		took := map[string][]time.Duration{}
		timed := func(what, line, input, pattern string) {
			begun := time.Now()
			s.says(t, line, input, cli.ExitOK, pattern)
			took[what] = append(took[what], time.Since(begun))
		}
		for _, priority := range []string{"highest", "low", "high", "lowest", "high"} {
			file := "groups:\n" + groups.String() + "vms:\n" + strings.ReplaceAll(vms.String(), "PRIORITY", priority)
			timed("apply", "rules apply -", file, "^Changed")
			timed("list", "rules", "", "^priority +vm1 +"+priority+" ")
			timed("export", "rules export", "", "priority: "+priority+"$")
			timed("apply again", "rules apply -", file, "Nothing was changed")
		}
		for _, what := range []string{"list", "export", "apply", "apply again"} {
			slices.Sort(took[what])
			t.Logf("%d VMs, %s: median %v, longest %v", size, what, took[what][2].Round(time.Millisecond), took[what][4].Round(time.Millisecond))
		}
		s.says(t, "rules apply - --prune", "vms: {}", cli.ExitOK, "^Changed")
	}
}
