package cli

import (
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/client"
)

func TestPluginCannotTellAfterAnyMistake(t *testing.T) {
	for line, want := range map[string]string{
		"status --nagios":                "the agent on this host is not running",
		"status --nagios=true":           "the agent on this host is not running",
		"status --nagios=maybe":          "true or false",
		"status --nagios --timeuot 5s":   "did you mean --timeout?",
		"status --timeuot 5s --nagios":   "did you mean --timeout?",
		"status --nagios --timeout soon": "is not a duration",
		"status --nagios kvm-01":         `unexpected argument "kvm-01"`,
		"status --nagios --check":        "cannot be used together",
		"status --nagios --watch":        "cannot be used together",
		"status --nagios -o yaml":        "cannot be used together",
		"status --nagios --server kvm-1": "--server needs --ca",
		"stauts --nagios":                "haven status",
	} {
		code, out, errs := runLine(t, strings.Fields(line)...)
		isOneLine := strings.HasPrefix(out, "HAVEN UNKNOWN: ") && strings.Count(out, "\n") == 1
		if code != pluginUnknown || !isOneLine || !strings.Contains(out, want) || errs != "" {
			t.Errorf("haven %s: exit %d, %q, %q; want %q", line, code, out, errs, want)
		}
	}
	if code, out, _ := runLine(t, "status", "--nagios", "--help"); code != pluginUnknown || !strings.Contains(out, "Usage:") {
		t.Errorf("the help exits with %d: %q", code, out)
	}
	wantUsageError(t, "unknown flag", "status", "--nagios=false", "--bogus")
}

func TestPluginPrintsOneLine(t *testing.T) {
	for want, tt := range map[string]struct {
		st   client.Status
		code int
	}{
		"HAVEN OK: All is well. | hosts_up=3;;;0;3 vms_up=5;;;0;5 vms_not_working=0;;;0": {
			client.Status{Sentence: "All is well.", Healthy: true, Hosts: 3, HostsUp: 3, VMs: 5, VMsUp: 5}, 0,
		},
		"HAVEN WARNING: h2 is down. | hosts_up=2;;;0;3 vms_up=5;;;0;5 vms_not_working=0;;;0": {
			client.Status{Sentence: "h2 is down.", Hosts: 3, HostsUp: 2, VMs: 5, VMsUp: 5}, 1,
		},
		"HAVEN CRITICAL: a/b=1 c? is down. | hosts_up=3;;;0;3 vms_up=4;;;0;5 vms_not_working=0;;;0": {
			client.Status{Sentence: "a|b=1\nc\x1b is down.", Hosts: 3, HostsUp: 3, VMs: 5, VMsUp: 4}, 2,
		},
		"HAVEN UNKNOWN: h1 has no quorum.": {client.Status{Sentence: "h1 has no quorum.", Stale: true, Hosts: 3, VMs: 5}, 3},
	} {
		var out strings.Builder
		if code := pluginResultOf(tt.st).write(&out); code != tt.code || out.String() != want+"\n" {
			t.Errorf("exit %d, %q; want %d, %q", code, &out, tt.code, want)
		}
	}
}
