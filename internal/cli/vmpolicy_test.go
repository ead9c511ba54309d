package cli

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

// What 'haven vm show' writes is what 'haven vm set' reads.
func TestPolicyWords(t *testing.T) {
	two := 2
	want := haven.Policy{
		Priority: haven.PriorityHigh, AllowedHosts: []haven.HostID{"a", "b"}, PreferredHosts: []haven.HostID{"b"},
		Groups:          []haven.Group{{Name: "web", Rule: haven.KeepApart, Strength: haven.GroupStrict}, {Name: "x", Rule: haven.KeepTogether, Strength: haven.GroupPreferred}},
		StartAfter:      []haven.StartAfter{{VM: "db 1", Ready: "tcp:5432", TimeoutS: 300}, {VM: "dns", Ready: haven.ReadyRunning, TimeoutS: 600}},
		RestartsInPlace: &two, StorageLost: haven.StorageLostReport, Isolation: haven.IsolationShutdown, IOError: haven.IOErrorResume,
		Heartbeat: haven.HeartbeatReset, Failback: haven.FailbackOff, NetworkLost: haven.NetworkLostMigrate,
	}
	var words, names []string
	for _, f := range policyFields(want) {
		words, names = append(words, f[0]+"="+f[1]), append(names, f[0])
	}
	if !slices.Equal(names, haven.PolicyFields()) {
		t.Errorf("fields %v, want %v", names, haven.PolicyFields())
	}
	if got, err := parsePolicy(words); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%q is read as %+v, %v", words, got, err)
	}
	got, err := parsePolicy([]string{"allowed-hosts=", `groups=[{"name":"web","rule":"keep-apart"}]`, "start_after=dns"})
	if err != nil || got.AllowedHosts == nil || len(got.AllowedHosts) != 0 || len(got.Groups) != 1 || got.StartAfter[0].VM != "dns" {
		t.Errorf("none, JSON and the short form: %+v, %v", got, err)
	}
	got, err = parsePolicy([]string{"start_after=db/delay:2m/5m"})
	if want := []haven.StartAfter{{VM: "db", Ready: "delay:120", TimeoutS: 300}}; err != nil || !slices.Equal(got.StartAfter, want) {
		t.Errorf("durations: %+v, %v", got.StartAfter, err)
	}
}

func TestPolicyWordsRefused(t *testing.T) {
	for word, want := range map[string]string{
		"priority":                       "not FIELD=VALUE",
		"priority=":                      "unset",
		"priority=huge":                  "must be highest, high, medium",
		"colour=red":                     "unknown field; the fields are priority",
		"restarts_in_place=few":          "whole number",
		"groups=web":                     "NAME/RULE",
		"groups=[{":                      "JSON",
		"start_after=a/running/soon":     "not a timeout",
		"start_after=a/running/1500ms":   "not a timeout",
		`start_after=[{"timeout":"5m"}]`: `unknown field "timeout"`,
		"start_after=a/running/1/2":      "VM/READY",
		"allowed_hosts=Not A Host":       "allowed_hosts",
		"start_after=a/tcp:0":            "from 1 to",
		"preferred_hosts=a,a":            "named twice",
		"priority=low\x00priority=lower": "must be highest, high, medium",
	} {
		if _, err := parsePolicy([]string{word}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", word, err, want)
		}
	}
	if _, err := parsePolicy([]string{"priority=low", "priority=high"}); err == nil {
		t.Error("one field twice is taken")
	}
}
