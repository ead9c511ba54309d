package cli

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/test/contract/wording"
)

// runLine runs a command line on a machine without an agent or a configuration.
func runLine(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	env := map[string]string{"HAVEN_SOCKET": "/nonexistent/havend.sock", "HAVEN_CONFIG": "/nonexistent/haven.yaml"}
	code = Run(t.Context(), Env{
		Args: append([]string{}, args...), Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Now: time.Now, Version: "v1.2.3",
		Getenv: func(name string) string { return env[name] },
	})
	return code, out.String(), errs.String()
}

func wantUsageError(t *testing.T, want string, args ...string) {
	t.Helper()
	if code, out, errs := runLine(t, args...); code != ExitUsage || out != "" || !strings.Contains(errs, want) {
		t.Errorf("haven %s: exit %d, %q, %q; want %q", strings.Join(args, " "), code, out, errs, want)
	}
}

// typo doubles a word's last letter.
func typo(word string) string { return word + word[len(word)-1:] }

func pathOf(c *cobra.Command) []string { return slices.Clip(strings.Fields(c.CommandPath())[1:]) }

func TestEveryCommandAndFlagIsSuggested(t *testing.T) {
	race.Skip(t)
	walk(testTree(), func(c *cobra.Command) {
		if c.HasParent() && !c.Hidden {
			mistyped := append(pathOf(c.Parent()), typo(c.Name()))
			wantUsageError(t, "'"+c.CommandPath()+"'", mistyped...)
			wantUsageError(t, "'"+c.CommandPath()+"'", append(mistyped, "--no-such-flag")...)
			wantUsageError(t, "'"+c.CommandPath()+"'", append([]string{"help"}, mistyped...)...)
		}
		wantUsageError(t, "did you mean --output?", append(pathOf(c), "--ouptut", "json")...)
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if _, _, errs := runLine(t, append(pathOf(c), "--"+typo(f.Name))...); !f.Hidden && !regexp.MustCompile(`did you mean.* --`+f.Name+`[ ,?]`).MatchString(errs) {
				t.Errorf("%s --%s: %q", c.CommandPath(), typo(f.Name), errs)
			}
		})
	})
}

// Every command names the arguments that are missing, and the first that is too many.
func TestEveryArgumentCountIsExplained(t *testing.T) {
	walk(testTree(), func(c *cobra.Command) {
		if c.HasSubCommands() || c.Args == nil {
			return
		}
		for n := range 4 {
			if err := c.ValidateArgs(slices.Repeat([]string{"x"}, n)); err != nil {
				if !regexp.MustCompile(`^(missing [A-Z][A-Za-z= ]+|unexpected argument "x"); usage: ` + c.CommandPath() + `|^name the hosts`).MatchString(err.Error()) {
					t.Errorf("%s with %d arguments: %v", c.CommandPath(), n, err)
				}
			}
		}
	})
}

func TestUsageErrors(t *testing.T) {
	for line, want := range map[string]string{
		"stauts":                               `haven: unknown command "stauts"; did you mean 'haven status'?` + "\nSee 'haven --help'.\n",
		"stauts --help":                        "did you mean 'haven status'?",
		"migrate web":                          "did you mean 'haven vm migrate'?",
		"maintenance kvm-03":                   `unknown command "kvm-03"; 'haven maintenance' takes off or on`,
		"completion bsh":                       "'haven completion bash'",
		"hosts --json":                         "unknown flag --json; did you mean -o json?",
		"disarm -reason x":                     "unknown flag -reason; did you mean --reason?",
		"disarm":                               "missing --reason: the reason, for the audit log\n",
		"disarm --reason":                      "--reason needs a value",
		"hosts --timeout 5":                    `--timeout: "5" is not a duration, such as 30s`,
		"token create a --role admin --days x": `--days: "x" is not a whole number`,
		"hosts -o yml":                         `--output must be table, json or yaml, not "yml"; did you mean "yaml"?`,
		"token create ci --role admn":          `did you mean "admin"?`,
		"pki client maria --role veiwer":       `did you mean "viewer"?`,
		"replay x --profile fats":              `did you mean "fast"?`,
		"store check /x --type blok":           `did you mean "block"?`,
		"init --fence-action rebot":            `did you mean "reboot"?`,
		"init --ignore clok":                   `did you mean "clock"?`,
		"nfs fence dney 10.0.0.1":              `did you mean "deny"?`,
		"vm set web priorty=high":              `priorty: unknown field; did you mean "priority"?`,
		"vm unset web gruops":                  `did you mean "groups"?`,
		"vm set web priority=hihg":             `did you mean "high"?`,
		"vm set web groups=a/keep-aprat":       `did you mean "keep-apart"?`,
		"maintenance off KVM_03":               `did you mean "kvm-03"?`,
		"vm set":                               "missing VM and FIELD=VALUE; usage: haven vm set VM FIELD=VALUE…",
		"store check":                          "missing NAME or PATH",
		"vm show a b":                          `unexpected argument "b"; usage: haven vm show VM`,
		"vm migrate":                           "missing VM; usage: haven vm migrate VM… [HOST]",
		"vms web --host h1":                    "either a VM or --host",
		"vm migrate a --cancel --wait":         "--cancel and --wait cannot be used together",
	} {
		wantUsageError(t, want, strings.Fields(line)...)
	}
}

// Help uses none of the source's private terms. "Sign of life" and "proved dead" are defined in the manual.
func TestHelpIsPlain(t *testing.T) {
	defined := regexp.MustCompile(`signs?\s+of\s+life|proved\s+(dead|off)`)
	walk(testTree(), func(c *cobra.Command) {
		text := c.Short + "\n" + c.Long
		c.LocalFlags().VisitAll(func(f *pflag.Flag) { text += "\n" + f.Usage })
		if term := wording.Private(defined.ReplaceAllString(text, "")); term != "" {
			t.Errorf("the help of %s says %q", c.CommandPath(), term)
		}
	})
	if _, out, _ := runLine(t, "--help"); !strings.Contains(out, "maintenance Enter or leave maintenance mode\n") {
		t.Errorf("the list of commands is:\n%s", out)
	}
}

func TestVersionFlag(t *testing.T) {
	for line, want := range map[string]string{"--version": "v1.2.3\n", "version": "v1.2.3\n", "--version -o yaml": "version: v1.2.3\n"} {
		if code, out, errs := runLine(t, strings.Fields(line)...); code != ExitOK || out != want {
			t.Errorf("haven %s: exit %d, %q, %q", line, code, out, errs)
		}
	}
}

func TestNamesOnACommandLine(t *testing.T) {
	for line, want := range map[string]string{
		"vm migrate web db h1": "[{VM web} {VM db}]",
		"vms --host h1":        "[{host h1}]",
		"vm set web a=b":       "[{VM web}]",
		"vm retry a b":         "[{VM a} {VM b}]",
		"doctor h1 h2":         "[{host h1} {host h2}]",
		"fence test h1":        "[{host h1}]",
		"plan --fail h1,h2":    "[{host h1} {host h2}]",
		"drill --fail h1":      "[{host h1}]",
		"host add h4":          "[]",
		"raft --server kvm-01": "[]",
	} {
		c, rest, err := testTree().Find(strings.Fields(line))
		if err != nil || c.ParseFlags(rest) != nil {
			t.Fatalf("%s does not parse", line)
		}
		if got := fmt.Sprint(namesIn(c, c.Flags().Args())); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}
