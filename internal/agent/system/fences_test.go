package system

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/config"
)

// configWithDevices returns a configuration with the device "strip": its common settings, and those of each of two
// hosts. more adds further sections.
func configWithDevices(devices, h1, h2 string, more ...string) (*config.Config, error) {
	return config.Parse("test.yaml", []byte(strings.NewReplacer("DEVICES", devices, "H1", h1, "H2", h2).Replace(`
cluster: prod-a
gossip: {key_file: /k/gossip}
api: {ca_file: /k/ca, cert_file: /k/cert, key_file: /k/key}
helper: {cert_file: /k/cert, key_file: /k/key, username: haven, password_file: /k/helper}
heartbeat: {stores: [{name: nfs1, type: dir, path: /mnt/nfs1/.haven}]}
fencing: {levels: [[strip]], devices: {strip: DEVICES}}
hosts:
  kvm-01: {address: 10.0.0.1, fencing: {devices: {strip: H1}}}
  kvm-02: {address: 10.0.0.2, fencing: {devices: {strip: H2}}}
  vote-1: {address: 10.0.0.3, role: witness}
`)+strings.Join(more, "\n")))
}

// buildFenceDevices builds the drivers of such a configuration.
func buildFenceDevices(t *testing.T, devices, h1, h2 string) (map[haven.HostID][][]power.Device, error) {
	t.Helper()
	cfg, err := configWithDevices(devices, h1, h2)
	if err != nil {
		t.Fatal(err)
	}
	return Real{Config: cfg, FenceLauncher: []string{"/bin/sh", "-c", `printf . >&4; exec "$@" 3<&- 4>&-`, "sh"}}.Fences(config.NewSecrets(slog.New(slog.DiscardHandler)))
}

// A fence program receives the configured action name, and its host's address, name and credentials.
func TestFenceProgramGetsItsArguments(t *testing.T) {
	password, mark := filepath.Join(t.TempDir(), "password"), filepath.Join(t.TempDir(), "mark")
	if err := os.WriteFile(password, []byte("s3cret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	common := `{driver: command, address: 10.1.0.1, username: apc, password_file: ` + password + `,
  command: {program: /bin/sh, words: {off: cut, blink_off: dark}, exit_off: 11, arguments: ["-c", "echo $* >>` + mark + `; exit 11", sh, "{action}", "{address}", "{host}", "{username}", "{password_file}"]}}`
	all, err := buildFenceDevices(t, common, "{}", "{}")
	if err != nil {
		t.Fatal(err)
	}
	d := all["kvm-01"][0][0]
	if r, err := d.Driver.Power(t.Context()); err != nil || r.State != haven.PowerOff {
		t.Errorf("status: %s, %v", r.State, err)
	}
	_ = d.Driver.Set(t.Context(), haven.ActionOff, func(context.Context) error { return nil }) // It exits with 11.
	_ = d.Driver.(fencing.Lamp).Light(t.Context(), 0, nil)
	got, err := os.ReadFile(mark)
	rest := " 10.1.0.1 kvm-01 apc " + password + "\n"
	if want := "status" + rest + "cut" + rest + "dark" + rest; err != nil || string(got) != want {
		t.Errorf("the program received %q, %v, want %q", got, err, want)
	}
}

// P2: the configuration check and the agent both detect two hosts with the same outlet. Powering one off would
// prove nothing about the other.
func TestSharedFenceTargetIsDetected(t *testing.T) {
	const agent, script = `command: {style: fence-agents, program: /usr/sbin/fence_apc}`, `command: {program: /bin/true, exit_off: 11, arguments: ["{action}", "{address}"]}`
	for _, tt := range []struct {
		name, common, h1, h2 string
		conflict             bool
	}{
		{"an outlet each", "address: 10.1.0.1, " + agent, "{command: {options: {plug: 1}}}", "{command: {options: {plug: 2}}}", false},
		{"one outlet for both", "address: 10.1.0.1, " + agent, "{command: {options: {plug: 1}}}", "{command: {options: {plug: 1}}}", true},
		{"a community each", "address: 10.1.0.1, " + agent, "{command: {options: {community: a}}}", "{command: {options: {community: b}}}", true},
		{"an address each", script, "{address: 10.1.0.1}", "{address: 10.1.0.2}", false},
		{"one address for both", script, "{address: 10.1.0.1}", "{address: 10.1.0.1}", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if _, err := configWithDevices("{driver: command, "+tt.common+"}", tt.h1, tt.h2); (err != nil) != tt.conflict || tt.conflict && !strings.Contains(err.Error(), "gets the same arguments for kvm-01, kvm-02") {
				t.Errorf("the check: %v", err)
			}
			fences := map[haven.HostID][][]power.Device{} // each from a valid configuration
			for host, own := range map[haven.HostID]string{"kvm-01": tt.h1, "kvm-02": tt.h2} {
				all, err := buildFenceDevices(t, "{driver: command, "+tt.common+"}", own, "{address: 10.1.0.9}")
				if err != nil {
					t.Fatal(err)
				}
				dev := all["kvm-01"][0][0]
				dev.Key = string(host) + "/strip"
				fences[host] = [][]power.Device{{dev}}
			}
			p := power.NewReadings(fences)
			for host := range fences {
				_, why := p.WouldTrust(host, string(host)+"/strip", "", time.Now())
				if got := strings.Contains(why, "kvm-0"); got != tt.conflict {
					t.Errorf("%s: %q", host, why)
				}
			}
		})
	}
}

// The configuration check and the driver accept the same settings.
func TestCheckAndDriverAgreeOnFencePrograms(t *testing.T) {
	good := config.Command{
		Style: "arguments", Program: "/bin/true", Arguments: []string{"{action}", "{host}"}, ExitOff: 11, RunTimeout: time.Minute,
		Words: config.ActionNames{Off: "off", On: "on", Status: "status"}, Proves: config.ProvesPower,
	}
	option := func(name string) func(*config.Command) {
		return func(c *config.Command) {
			c.Style, c.Arguments, c.Options = "fence-agents", nil, map[string]string{name: "1"}
		}
	}
	arguments := func(all ...string) func(*config.Command) { return func(c *config.Command) { c.Arguments = all } }
	for name, tt := range map[string]struct {
		change func(*config.Command)
		good   bool
	}{
		"as it is":               {func(*config.Command) {}, true},
		"all placeholders":       {arguments("--{action}={address}", "{host}{username}", "{password_file}", "{{x}}", "}}{{"), true},
		"three braces":           {arguments("{{{action}}}", "{host}"), true},
		"no action":              {arguments("off", "{host}"), false},
		"an action in braces":    {arguments("{{action}}", "{host}"), false},
		"an unknown placeholder": {arguments("{action}", "{host}", "{password}"), false},
		"an open brace":          {arguments("{action}", "{host}", "{x"), false},
		"a closing brace":        {arguments("{action}", "{host}", "x}"), false},
		"options beside them":    {func(c *config.Command) { c.Options = map[string]string{"plug": "1"} }, false},
		"arguments of an agent":  {func(c *config.Command) { c.Style = "fence-agents" }, false},
		"no action name":         {func(c *config.Command) { c.Words = config.ActionNames{Status: "status"} }, false},
		"a light only":           {func(c *config.Command) { c.Words = config.ActionNames{Blink: "blink"} }, true},
		"one code for both":      {func(c *config.Command) { c.ExitOn = 11 }, false},
		"option plug":            {option("plug"), true}, "option ip": {option("ip"), false}, "option ipaddr": {option("ipaddr"), false},
		"option username": {option("username"), false}, "option login": {option("login"), false}, "option password": {option("password"), false},
		"option passwd": {option("passwd"), false}, "option action": {option("action"), false}, "an option without a name": {option(""), false},
		"a blank": {option("a b"), false}, "an equals sign": {option("a=b"), false},
	} {
		t.Run(name, func(t *testing.T) {
			c := good
			tt.change(&c)
			_, refused := Real{FenceLauncher: []string{"sh"}}.programDevice("kvm-01", "strip", config.Device{Command: c}, nil, nil)
			if (refused == nil) != tt.good {
				t.Errorf("the driver: %v", refused)
			}
			text, err := json.Marshal(map[string]any{ // which is YAML too
				"style": c.Style, "program": c.Program, "arguments": append([]string{}, c.Arguments...), "options": maps.Collect(maps.All(c.Options)), "exit_on": c.ExitOn, "exit_off": c.ExitOff,
				"words": map[string]string{"off": c.Words.Off, "on": c.Words.On, "blink": c.Words.Blink, "status": c.Words.Status},
			})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := configWithDevices("{driver: command, command: "+string(text)+"}", "{address: 10.1.0.1}", "{address: 10.1.0.2}"); (err == nil) != tt.good {
				t.Errorf("the check: %v", err)
			}
		})
	}
}

// The configuration check and each driver have the same limit on a password's length.
func TestCheckAndDriverAgreeOnPasswordLength(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	cancelled, cancel := context.WithCancel(t.Context())
	cancel() // No BMC is contacted.
	for driver, limit := range map[string]int{"driver: ipmi": 20, "driver: redfish, redfish: {ca_file: /etc/hostname}": 256} {
		for _, length := range []int{limit, limit + 1} {
			if err := os.WriteFile(file, []byte(strings.Repeat("x", length)), 0o600); err != nil {
				t.Fatal(err)
			}
			cfg, err := configWithDevices("{"+driver+", username: haven, password_file: "+file+"}", "{address: 127.0.0.8}", "{address: 127.0.0.9}")
			if err != nil {
				t.Fatal(err)
			}
			all, err := buildFenceDevices(t, "{"+driver+", username: haven, password_file: "+file+"}", "{address: 127.0.0.8}", "{address: 127.0.0.9}")
			if err != nil {
				t.Fatal(err)
			}
			problems, _ := cfg.CheckFiles()
			refused := slices.ContainsFunc(problems, func(p config.Problem) bool { return strings.Contains(p.Message, "longer than") })
			_, err = all["kvm-01"][0][0].Driver.Power(cancelled)
			if long := length > limit; refused != long || errors.Is(err, fencing.ErrAuth) != long {
				t.Errorf("%s, %d bytes: %v, %v", driver, length, problems, err)
			}
		}
	}
}
