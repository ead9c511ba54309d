package config

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func readRules(t *testing.T, text string) *Rules {
	t.Helper()
	r := must.Value(ParseRules("rules.yaml", []byte(text)))(t)
	must.NoError(t, r.Err())
	return r
}

func TestEveryFieldOfAPolicySurvivesTheFile(t *testing.T) {
	policy := haven.Policy{
		Priority: haven.PriorityOff, AllowedHosts: []haven.HostID{"a", "b"}, PreferredHosts: []haven.HostID{},
		Groups:          []haven.Group{{Name: "web", Rule: haven.KeepApart, Strength: haven.GroupStrict}},
		StartAfter:      []haven.StartAfter{{VM: "db 1", Ready: "tcp:5432", TimeoutS: 300}, {VM: "dns"}, {VM: "x", Ready: "delay:9", TimeoutS: 61}},
		RestartsInPlace: new(0), StorageLost: haven.StorageLostReport, Isolation: haven.IsolationShutdown, IOError: haven.IOErrorResume,
		Heartbeat: haven.HeartbeatOff, Failback: haven.FailbackOn, NetworkLost: haven.NetworkLostMigrate,
	}
	if got := textsOf(PolicyValues(policy), func(v PolicyValue) string { return v.Field }); !slices.Equal(got, haven.PolicyFields()) {
		t.Errorf("the fields are %v, want %v", got, haven.PolicyFields())
	}
	text := (&Rules{VMs: []VMRules{{Name: "web1", Protect: new(false), Policy: policy, Comment: "a note"}}}).YAML()
	if got := readRules(t, text).VMs[0]; !reflect.DeepEqual(got.Policy, policy) || *got.Protect {
		t.Errorf("%s\nis read as %+v", text, got)
	}
}

func TestNamesThatLookLikeOtherTypesSurviveTheFile(t *testing.T) {
	for _, name := range []string{"no", "007", "1e3", "0x1f", "12:30", "2027-01-10", "null", "~", "<<", "a, b", "#1", "[x]", "x: y", `"q"`, "größe", "x-1"} {
		policy := haven.Policy{StartAfter: []haven.StartAfter{{VM: name}}}
		text := (&Rules{
			Groups: []GroupRules{{Name: "1e3", Rule: haven.KeepApart, Members: []Member{{Name: name}}}},
			VMs:    []VMRules{{Name: name, Policy: policy}},
		}).YAML()
		r := readRules(t, text)
		if r.Groups[0].Name != "1e3" || r.Groups[0].Members[0].Name != name || r.VMs[0].Name != name || !reflect.DeepEqual(r.VMs[0].Policy, policy) {
			t.Errorf("%s\nis read as %+v", text, r)
		}
		var other struct {
			Groups map[any]struct{ Members []any }
		}
		must.NoError(t, yaml.Unmarshal([]byte(text), &other))
		if got := other.Groups["1e3"].Members; len(got) != 1 || got[0] != name {
			t.Errorf("%s\nhas the members %#v for another program", text, got)
		}
	}
}

func TestRulesAreReadAsPeopleWriteThem(t *testing.T) {
	const want = "groups:\n  dc:\n    rule: keep-apart\n    members: [\"no\", \"007\"]\n" +
		"vms:\n  \"1e3\":\n    priority: \"off\"\n    allowed_hosts: [a, b]\n    start_after: [db/delay:120/5m]\n"
	for name, text := range map[string]string{
		"as written":  want,
		"on Windows":  "\ufeff" + strings.ReplaceAll(want, "\n", "\r\n"),
		"by hand":     "vms:\n  1e3: {Priority: Off, allowed-hosts: 'A, b', start_after: db/delay:2m/300}\ngroups:\n  dc:\n    members:\n    - no\n    - 007\n    rule: keep_apart\n",
		"by YAML 1.1": strings.Replace(want, `"off"`, "false", 1),
		"with anchors": "x-two: &two {allowed_hosts: [a, b]}\n" +
			strings.Replace(want, "allowed_hosts: [a, b]", "<<: *two", 1),
	} {
		if got := readRules(t, text).YAML(); got != want {
			t.Errorf("%s: read as\n%s", name, got)
		}
	}
}

func TestAllMistakesInRulesAreReportedWithTheirLines(t *testing.T) {
	lines := []struct{ text, want string }{
		{"groups:", ""},
		{"  dc:", ""},
		{"    rule: keep-aprat", `did you mean "keep-apart"?`},
		{"    memebers: [a, b]", "did you mean members?"},
		{"  web: {members: [a, b]}", "has no rule"},
		{"  cut: {rule: keep-apart}", "has no members"},
		{"  a b: {rule: keep-apart, members: [a, b]}", "1 to 63"},
		{"vms:", ""},
		{"  a:", ""},
		{"    priorty: high", "did you mean priority?"},
		{"    heartbeat: rest", `did you mean "reset"?`},
		{"    start_after:", ""},
		{"      - db/running/soon", "such as 300 or 5m"},
		{"      - db/5m", "db/running/5m for a timeout"},
		{"      - {vm: db}", "such as [db1/tcp:5432/5m]"},
		{"    restarts_in_place: 101", "not from 0 to 100"},
		{"    protect: maybe", "true or false"},
		{"    allowed_hosts:", "has no value"},
		{"  a: {}", "is already set in line 9"},
		{"vm: {}", "did you mean vms?"},
	}
	var text strings.Builder
	var want []int
	for i, line := range lines {
		fmt.Fprintln(&text, line.text)
		if line.want != "" {
			want = append(want, i+1)
		}
	}
	found, _ := errors.AsType[*Error](must.Value(ParseRules("rules.yaml", []byte(text.String())))(t).Err())
	var got []int
	for _, p := range found.Problems {
		got = append(got, p.Line)
		if line := lines[p.Line-1]; !strings.Contains(p.String(), line.want) {
			t.Errorf("%s\nwant %q", p, line.want)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("mistakes in the lines %v, want %v:\n%s", got, want, found)
	}
}

func TestFileWithoutRulesIsRefused(t *testing.T) {
	for _, text := range []string{"", "\n", "# The rules\n", "---\n", "- db1\n"} {
		if _, err := ParseRules("rules.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), "haven rules export") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
