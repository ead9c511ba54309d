package cli

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/cli/setup"
)

// typist answers questions, and notes which were asked without echo.
type typist struct {
	answers []string
	hidden  []string
}

func (p *typist) Line(context.Context, string) (answer string, err error) {
	if len(p.answers) == 0 {
		return "", errors.New("asked too much")
	}
	answer, p.answers = p.answers[0], p.answers[1:]
	return answer, nil
}

func (p *typist) Password(ctx context.Context, prompt string) (string, error) {
	answer, err := p.Line(ctx, prompt)
	p.hidden = append(p.hidden, answer)
	return answer, err
}

func TestInitAsksForWhatIsMissing(t *testing.T) {
	for name, c := range map[string]struct {
		given   setup.Plan
		file    string
		answers []string // nil: no terminal
		want    string
	}{
		"everything":   {answers: []string{"", " prod ", "/mnt/a", "10.1.0.1", "ha", " pw"}, want: "prod,/mnt/a,10.1.0.1,ha, pw"},
		"no BMC":       {given: setup.Plan{Cluster: "prod", Store: "/mnt/a"}, answers: []string{"none"}, want: "prod,/mnt/a,none,,"},
		"nothing":      {given: setup.Plan{Cluster: "prod", Store: "none", BMC: "10.1.0.1", BMCUser: "ha"}, file: "f", answers: []string{}, want: "prod,none,10.1.0.1,ha,"},
		"no terminal":  {given: setup.Plan{Cluster: "prod", Store: "/mnt/a"}, want: "prod,/mnt/a,none,,"},
		"no name":      {want: "--cluster is required"},
		"no password":  {given: setup.Plan{Cluster: "prod", Store: "/mnt/a", BMC: "10.1.0.1", BMCUser: "ha"}, want: "--bmc needs --bmc-password-file"},
		"no address":   {given: setup.Plan{Cluster: "prod", Store: "/mnt/a", BMCUser: "ha"}, want: "--bmc is required"},
		"empty answer": {answers: []string{"", "", ""}, want: "--cluster is required"},
	} {
		person := &typist{answers: c.answers}
		a := &app{Terminal: person}
		in := &initFlags{setupFlags: &setupFlags{a: a}, plan: c.given, passwordFile: c.file}
		in.plan.Address = netip.MustParseAddr("10.0.0.1")
		err := in.askForMissingValues(&questions{ctx: t.Context(), a: a, interactive: c.answers != nil})
		p := in.plan
		got := strings.Join([]string{p.Cluster, p.Store, p.BMC, p.BMCUser, p.BMCPassword.Reveal()}, ",")
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) || len(person.answers) > 0 || strings.Join(person.hidden, "") != p.BMCPassword.Reveal() {
			t.Errorf("%s: got %q, want %q; typist %+v", name, got, c.want, person)
		}
	}
}

func TestInitAndJoinUsage(t *testing.T) {
	dir := t.TempDir()
	for line, want := range map[string]string{
		"init":                              "add --no-start",
		"init --no-start --ignore libvrt":   "must be libvirt, store",
		"init --no-start --address kvm-01":  "is not an IP address",
		"init --no-start --data-dir " + dir: "must not contain the configuration",
		"init --bmc-password secret":        "unknown flag",
		"join":                              "give the join token once",
		"join havenjoin1_AAAA":              "incomplete or mistyped",
	} {
		var out bytes.Buffer
		args := append(strings.Fields(line), "--config", filepath.Join(dir, "haven.yaml"))
		code := Run(t.Context(), Env{Args: args, Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }, Now: time.Now})
		if code != ExitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d, want %q: %s", line, code, want, &out)
		}
	}
}

func TestAdvisedCommandIsNotWrapped(t *testing.T) {
	const command = "haven config set 'fencing={watchdog: {device: auto, keep_open: true, timeout: 8s, silence: 3s}}'"
	var out bytes.Buffer
	(&app{Stdout: &out}).advice("→ ", "Run: "+command+". Cost: a reset.")
	if want := "→ Run:\n    " + command + "\n  Cost: a reset.\n"; out.String() != want {
		t.Errorf("got:\n%s", &out)
	}
}
