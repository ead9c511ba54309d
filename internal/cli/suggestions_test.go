package cli

import (
	"regexp"
	"strings"
	"testing"
)

func TestNoSuggestionIsMoreDestructiveThanTheInput(t *testing.T) {
	for line, want := range map[string]string{
		"host shutdown kvm-01":   "'haven host' takes",
		"vm remove mail":         "'haven vm' takes",
		"vm delete mail":         "'haven vm' takes",
		"vm off mail":            "'haven vm' takes",
		"vm reset mail":          "did you mean 'haven vm set'?",
		"vm restore mail":        "'haven vm' takes",
		"shutdown mail":          "unknown command \"shutdown\"\n",
		"restart mail":           "unknown command \"restart\"\n",
		"cluster sh":             "'haven cluster' takes",
		"vm nprotect mail":       "did you mean 'haven vm protect'?",
		"vm shutdown mail --for": "unknown flag --for\n",
		"disarm --no":            "unknown flag --no\n",
		"vm stop mail":           "did you mean 'haven vm shutdown'?",
		"vm shutdwon mail":       "did you mean 'haven vm shutdown'?",
		"vm shutdown x --froce":  "did you mean --force?",
	} {
		wantUsageError(t, want, strings.Fields(line)...)
	}
}

func TestHelpLeadsWithTenCommands(t *testing.T) {
	root := (&app{Getenv: func(string) string { return "" }}).tree()
	daily := regexp.MustCompile(`(?m)^  haven (.*?)  `).FindAllStringSubmatch(strings.Split(root.Long, "\n\n")[1], -1)
	if len(daily) != 10 {
		t.Errorf("the help begins with %d commands, want 10", len(daily))
	}
	for _, line := range daily {
		c, rest, err := root.Find(strings.Fields(line[1]))
		if err != nil || c.ParseFlags(rest) != nil || c.ValidateArgs(c.Flags().Args()) != nil {
			t.Errorf("haven %s is not a valid command line", line[1])
		}
	}
}

func TestVerbAfterAListNamesItsCommand(t *testing.T) {
	for line, want := range map[string]string{
		"hosts add kvm-04":                 "did you mean 'haven host add'?",
		"hosts add kvm-04 --bmc 10.1.0.14": "did you mean 'haven host add'?",
		"vms start web1":                   "did you mean 'haven vm start'?",
		"hosts kvm-03 kvm-04":              `unexpected argument "kvm-04"`,
	} {
		wantUsageError(t, want, strings.Fields(line)...)
	}
}

func TestHelpListsDailyCommandsBeforeInternals(t *testing.T) {
	_, help, _ := runLine(t, "--help")
	at := func(name string) int { return strings.Index(help, "\n  "+name+" ") }
	for _, daily := range []string{"status", "vms", "vm", "maintenance", "doctor", "host", "config"} {
		for _, internal := range []string{"raft", "members", "replay", "keys"} {
			if at(daily) < 0 || at(internal) < at(daily) {
				t.Errorf("the help does not list %s before %s", daily, internal)
			}
		}
	}
}
