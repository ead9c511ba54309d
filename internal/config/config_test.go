package config

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/property"
)

const sample = "../../packaging/haven.yaml"

func load(t *testing.T, text string) *Config {
	t.Helper()
	c, err := Parse("test.yaml", []byte(text))
	if err != nil {
		t.Fatalf("Parse:\n%v", err)
	}
	return c
}

// small is a valid file of three hosts, without sections that tests add.
const small = `
cluster: lab
gossip: {key_file: /k/gossip}
api: {ca_file: /k/ca, cert_file: /k/cert, key_file: /k/key}
helper: {cert_file: /k/cert, key_file: /k/key, username: haven, password_file: /k/helper}
heartbeat: {stores: [{name: nfs1, type: dir, path: /mnt/nfs1/.haven}]}
fencing:
  levels: [[bmc]]
  devices: {bmc: {driver: ipmi, username: haven, password_file: /k/bmc}}
hosts:
  h3: {address: 10.0.0.3, fencing: {devices: {bmc: {address: 10.1.0.3}}}}
  h1: {address: 10.0.0.1, fencing: {devices: {bmc: {address: 10.1.0.1}}}}
  h2: {address: 10.0.0.2, fencing: {devices: {bmc: {address: 10.1.0.2}}}}
`

func TestPackagedSampleLoadsWithoutWarnings(t *testing.T) {
	c, err := Load(sample)
	if err != nil {
		t.Fatalf("the sample does not load:\n%v", err)
	}
	if len(c.Warnings) > 0 {
		t.Errorf("the sample has warnings: %v", c.Warnings)
	}
	if got := c.HostIDs(); !reflect.DeepEqual(got, []haven.HostID{"kvm-01", "kvm-02", "vote-1"}) {
		t.Errorf("hosts %v", got)
	}
	if c.Majority() != 2 || c.HostsToBootstrap() != 3 {
		t.Errorf("majority %d, hosts to bootstrap %d, want 2 and 3", c.Majority(), c.HostsToBootstrap())
	}
	if h, ok := c.Host("vote-1"); !ok || h.Role != haven.RoleWitness || h.Fencing.Action != haven.ActionNone || len(h.Fencing.Levels) != 0 {
		t.Errorf("witness: %+v", h)
	}
	if _, ok := c.Host("kvm-09"); ok {
		t.Error("a host that is not configured was found")
	}
}

// The commented lines of the sample claim to be the defaults.
func TestSampleShowsDefaults(t *testing.T) {
	data, err := os.ReadFile(sample)
	if err != nil {
		t.Fatal(err)
	}
	known := Default(ProfileNormal).keys()
	var lines []string
	changed := 0
	for line := range strings.Lines(string(data)) {
		bare := strings.TrimLeft(line, " ")
		indent := line[:len(line)-len(bare)]
		if key, isComment := strings.CutPrefix(bare, "# "); isComment {
			word, _, isKey := strings.Cut(strings.TrimSpace(key), ":")
			if isKey && len(findKey(known, "", word)) > 0 {
				line = indent + key
				changed++
			}
		}
		lines = append(lines, line)
	}
	if changed < 12 {
		t.Fatalf("only %d commented keys were found", changed)
	}
	full := load(t, strings.Join(lines, ""))
	plain, err := Load(sample)
	if err != nil {
		t.Fatal(err)
	}
	full.src, plain.src = nil, nil
	if !reflect.DeepEqual(full, plain) {
		t.Errorf("a commented value is not the default:\n%+v\n%+v", full, plain)
	}
}

func TestProfilesAreConsistent(t *testing.T) {
	for _, p := range []Profile{ProfileFast, ProfileNormal, ProfileCalm} {
		t.Run(string(p), func(t *testing.T) {
			c := load(t, small+"detection: {profile: "+string(p)+"}\n")
			want := Default(p)
			if !reflect.DeepEqual(c.Detection, want.Detection) || c.Raft != want.Raft || c.Heartbeat.StaleAfter != want.Heartbeat.StaleAfter || c.Gossip.ProbeInterval != want.Gossip.ProbeInterval {
				t.Errorf("the profile's times were not taken over")
			}
			// No profile may weaken these safety settings.
			if c.Detection.OffReadings < 2 || c.Detection.OffReadingGap < 300*time.Millisecond {
				t.Errorf("P2: %d readings, %s apart", c.Detection.OffReadings, c.Detection.OffReadingGap)
			}
			if c.Fencing.Limit != (Limit{Count: 3, Window: time.Hour, PerHost: HostLimit{Window: time.Hour}}) {
				t.Errorf("P6: cap %+v", c.Fencing.Limit)
			}
		})
	}
	if n := Default(ProfileNormal); n.Detection.Silence != 8*time.Second || n.Detection.Rounds != 3 || n.Heartbeat.StaleAfter != 4*time.Second {
		t.Errorf("normal is not the design's default: %+v", n.Detection)
	}
}

func TestExplicitKeysOverrideProfile(t *testing.T) {
	// The profile is applied first, even if it comes last in the file.
	c := load(t, small+"raft: {heartbeat_timeout: 3s, election_timeout: 3s, lease_timeout: 3s}\ndetection: {silence: 30s, profile: fast}\n")
	if c.Detection.Silence != 30*time.Second || c.Raft.Heartbeat != 3*time.Second {
		t.Errorf("silence %s, heartbeat %s", c.Detection.Silence, c.Raft.Heartbeat)
	}
	if c.Detection.ReportInterval != 250*time.Millisecond {
		t.Errorf("report interval %s is not that of fast", c.Detection.ReportInterval)
	}
}

func TestLongIOTimeoutOnlyWarns(t *testing.T) {
	for ioTimeout, warned := range map[string]bool{"2500ms": false, "3s": true} {
		text := strings.Replace(small, "heartbeat: {", "heartbeat: {stale_after: 10s, io_timeout: "+ioTimeout+", ", 1) + "detection: {silence: 15s}\n"
		path := filepath.Join(t.TempDir(), "haven.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, problems, warnings, err := Examine(path) // This also reports the missing key files, which are ignored here.
		if err != nil || slices.ContainsFunc(problems, func(p Problem) bool { return strings.HasPrefix(p.Key, "heartbeat.") }) {
			t.Errorf("%s: %v, %v", ioTimeout, problems, err)
		}
		if slices.ContainsFunc(warnings, func(p Problem) bool { return p.Key == "heartbeat.io_timeout" }) != warned {
			t.Errorf("%s: %v", ioTimeout, warnings)
		}
	}
}

// The IPMI driver would otherwise reject the name only when the agent starts.
func TestNameTooLongForIPMI(t *testing.T) {
	for name, good := range map[string]bool{"sixteen-of-them-": true, "seventeen-of-them": false} {
		_, err := Parse("test.yaml", []byte(strings.Replace(small, "driver: ipmi, username: haven", "driver: ipmi, username: "+name, 1)))
		if (err == nil) != good || !good && !strings.Contains(err.Error(), "16 characters") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Several hosts share one power strip: the cluster's device has the common settings, and each host
// sets its outlet.
func TestCommandDevice(t *testing.T) {
	c := load(t, strings.NewReplacer(
		"devices: {bmc: {driver: ipmi, username: haven, password_file: /k/bmc}}",
		"devices: {bmc: {driver: command, address: 10.1.0.1, username: apc, command: {style: fence-agents, program: /usr/sbin/fence_apc, options: {ssh: \"1\"}, words: {test: monitor}, exit_off: 3}}}",
		"devices: {bmc: {address: 10.1.0.1}}", "devices: {bmc: {command: {options: {plug: 1}}}}",
		"devices: {bmc: {address: 10.1.0.2}}", "devices: {bmc: {command: {options: {plug: 2}, run_timeout: 40s}}}",
	).Replace(small))
	h1, _ := c.Host("h1")
	h2, _ := c.Host("h2")
	want := Device{
		Driver: "command", Address: netip.MustParseAddr("10.1.0.1"), Port: 623, Username: "apc", Timeout: 2 * time.Second, CipherSuite: "auto", Redfish: defaultDevice().Redfish,
		Command: Command{
			Style: "fence-agents", Program: "/usr/sbin/fence_apc", Options: map[string]string{"plug": "1"},
			Words: ActionNames{Off: "off", On: "on", Status: "status", Test: "monitor"}, ExitOff: 3, RunTimeout: 20 * time.Second, Proves: ProvesPower,
		},
	}
	if got := h1.Fencing.Devices["bmc"]; !reflect.DeepEqual(got, want) {
		t.Errorf("h1:\n got %+v\nwant %+v", got, want)
	}
	want.Command.Options, want.Command.RunTimeout = map[string]string{"plug": "2"}, 40*time.Second
	if got := h2.Fencing.Devices["bmc"]; !reflect.DeepEqual(got, want) {
		t.Errorf("h2:\n got %+v\nwant %+v", got, want)
	}
}

func TestHostOverridesAffectOnlyThatHost(t *testing.T) {
	c := load(t, strings.Replace(small, "h2: {address: 10.0.0.2, fencing: {devices: {bmc: {address: 10.1.0.2}}}}",
		"h2: {zone: b, address: '::ffff:10.0.0.2', fencing: {action: none, levels: [[pdu, bmc]], devices: {bmc: {address: 'fd00::2', username: root, port: 624, timeout: 5s, cipher_suite: 3}, pdu: {driver: ipmi, address: 10.1.0.9, username: u, password_file: /k/pdu}}}}", 1))
	h2, _ := c.Host("h2")
	if h2.Address != netip.MustParseAddr("10.0.0.2") || h2.Zone != "b" || h2.Fencing.Action != haven.ActionNone {
		t.Errorf("h2: %+v", h2)
	}
	want := map[string]Device{
		"pdu": {Driver: "ipmi", Address: netip.MustParseAddr("10.1.0.9"), Port: 623, Username: "u", PasswordFile: "/k/pdu", Timeout: 2 * time.Second, CipherSuite: "auto", Redfish: defaultDevice().Redfish, Command: defaultDevice().Command},
		"bmc": {Driver: "ipmi", Address: netip.MustParseAddr("fd00::2"), Port: 624, Username: "root", PasswordFile: "/k/bmc", Timeout: 5 * time.Second, CipherSuite: "3", Redfish: defaultDevice().Redfish, Command: defaultDevice().Command},
	}
	if got := h2.Fencing; !reflect.DeepEqual(got.Devices, want) || !reflect.DeepEqual(got.Levels, [][]string{{"pdu", "bmc"}}) {
		t.Errorf("h2's levels %v, devices:\n got %+v\nwant %+v", got.Levels, got.Devices, want)
	}
	h1, _ := c.Host("h1")
	if v := h1.Fencing.Devices["bmc"]; v.Username != "haven" || v.Port != 623 || len(h1.Fencing.Devices) != 1 || h1.Fencing.Action != haven.ActionOff {
		t.Errorf("h2's overrides reached h1: %+v", h1.Fencing)
	}
	if v := c.Fencing.Devices["bmc"]; v.Username != "haven" || v.Address.IsValid() {
		t.Errorf("h2's overrides reached the cluster's defaults: %+v", v)
	}
}

func TestCipherSuites(t *testing.T) {
	for suite, want := range map[CipherSuite][]uint8{"auto": {17, 3}, "17": {17}, "3": {3}, "": {17, 3}} {
		if got := suite.Suites(); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %v, want %v", suite, got, want)
		}
	}
}

func TestFenceActions(t *testing.T) {
	with := func(action string) (*Config, error) {
		return Parse("f", []byte(strings.Replace(small, "levels:", "action: "+action+"\n  levels:", 1)))
	}
	for _, action := range []haven.FenceAction{haven.ActionNone, haven.ActionOff, haven.ActionReboot, haven.ActionBlink} {
		if c, err := with(string(action)); err != nil || c.Fencing.Action != action || c.Hosts["h1"].Fencing.Action != action {
			t.Errorf("%s: %v", action, err)
		}
	}
	if _, err := with("burn"); err == nil || !strings.Contains(err.Error(), "choose from none, off, reboot, blink") {
		t.Errorf("an invented action: %v", err)
	}
}

func TestWarnings(t *testing.T) {
	hosts := func(n int, rest string) string {
		head, _, _ := strings.Cut(small, "hosts:")
		var b strings.Builder
		b.WriteString(head + rest + "hosts:\n")
		for i := range n {
			fmt.Fprintf(&b, "  h%d: {address: 10.0.0.%d, fencing: {devices: {bmc: {address: 10.1.0.%d}}}}\n", i, i+1, i+1)
		}
		return b.String()
	}
	withCommand := func(more string) string {
		return strings.Replace(small, "{driver: ipmi, username: haven, password_file: /k/bmc}",
			"{driver: command, command: {program: /usr/local/sbin/strip, "+more+"}}", 1)
	}
	tests := []struct{ name, text, want string }{
		{"two hosts and a store", hosts(2, ""), ""},
		{"two hosts and no store", strings.Replace(hosts(2, ""), "heartbeat:", "heartbeat: {}\n#", 1), "no third vote"},
		{"one host", hosts(1, ""), "no other host can detect its failure"},
		{"even number", hosts(4, ""), "two equal halves"},
		{"odd number", hosts(3, ""), ""},
		{"no store", strings.Replace(small, "heartbeat:", "heartbeat: {}\n#", 1), "there is no store"},
		{"no store, fence all the same", strings.Replace(small, "heartbeat:", "fence_without_store: true\n#", 1), "only through the network and the helper"},
		{"store and fence without", hosts(3, "fence_without_store: true\n"), "has no effect"},
		{"plain helper", strings.Replace(small, "helper:", "helper: {plain: true}\n#", 1), "serves plain HTTP"},
		{"no action", strings.Replace(small, "levels:", "action: none\n  levels:", 1), "only reported"},
		{"no device", strings.Replace(small, "levels: [[bmc]]", "levels: []", 1), "no fence device for h1, h2, h3"},
		{"off by a code of its own", withCommand("arguments: [\"{action}\", \"{host}\"], exit_off: 11"), ""},
		{"a fence agent", withCommand("style: fence-agents"), ""},
		{"no status", withCommand("arguments: [\"{action}\", \"{host}\"], words: {status: \"\"}"), "proves nothing"},
		{"a brace that is meant", withCommand("arguments: [\"{action}\", \"{address}\", \"{{username}}\"], exit_off: 11"), ""},
		{"no user", withCommand("arguments: [\"{action}\", \"{address}\", \"{username}\"], exit_off: 11"), "{username} would be empty"},
		{"a board's key for a program", strings.Replace(withCommand("style: fence-agents"), "{driver: command,", "{driver: command, kg_file: /k/kg,", 1), "does not support kg_file"},
		{"many migrations", small + "migration: {max_per_host: 3}\n", "at most 2 VMs migrate from a host"},
		{"lost storage without a store", strings.Replace(small, "heartbeat:", "response: {storage_lost: {action: restart-elsewhere}}\n#", 1), "has no effect, because no store is configured"},
		{"slow gossip", strings.Replace(small, "gossip: {", "gossip: {probe_interval: 3s, ", 1), "gossip needs about 18s"},
		{"slow gossip that is not waited for", strings.Replace(small, "gossip: {", "gossip: {probe_interval: 3s, ", 1) + "detection: {profile: fast}\n", ""},
		{"unused device", strings.Replace(small, "devices: {bmc:", "devices: {old: {}, bmc:", 1), "never used"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := load(t, tt.text)
			var all []string
			for _, w := range c.Warnings {
				all = append(all, w.Message)
			}
			if got := strings.Join(all, "\n"); tt.want == "" && got != "" || !strings.Contains(got, tt.want) {
				t.Errorf("warnings %q, want %q", got, tt.want)
			}
		})
	}
}

// The defaults must not cause the warning about slow gossip, even in the largest cluster.
func TestDefaultGossipTimingFitsLargestCluster(t *testing.T) {
	for _, p := range []Profile{ProfileNormal, ProfileCalm} {
		c := Default(p)
		for i := range maxHosts {
			c.Hosts[haven.HostID(fmt.Sprint(i))] = Host{}
		}
		if needs := c.GossipDetectionTime(); needs <= 8*time.Second || needs > 2*c.Detection.Silence {
			t.Errorf("%s: %s", p, needs)
		}
	}
}

func TestPlainHelperPort(t *testing.T) {
	if c := load(t, small); c.Helper.Port != 8443 {
		t.Errorf("with TLS: %d", c.Helper.Port)
	}
	if c := load(t, strings.Replace(small, "helper:", "helper: {plain: true}\n#", 1)); c.Helper.Port != 8080 {
		t.Errorf("plain: %d", c.Helper.Port)
	}
	if c := load(t, strings.Replace(small, "helper:", "helper: {plain: true, port: 8081}\n#", 1)); c.Helper.Port != 8081 {
		t.Errorf("plain with port: %d", c.Helper.Port)
	}
}

// Settings that the command driver would reject must fail validation before the agent starts.
func TestInvalidFenceProgramsAreRejected(t *testing.T) {
	for more, want := range map[string]string{
		`arguments: ["{action}"], exit_on: 11, exit_off: 11`:          "exit code 11 of device bmc means both on and off",
		`arguments: ["{action}"]`:                                     "exit code 2 of device bmc means off, but programs also return it on errors",
		`style: fence-agents, words: {"off": kill, status: kill}`:     "the status action of device bmc would fence running hosts",
		`style: fence-agents, words: {test: Reboot}`:                  "the test action of device bmc would fence running hosts",
		`arguments: ["off"]`:                                          "no argument of device bmc has {action} in it",
		`exit_off: 11`:                                                "no argument of device bmc has {action} in it",
		`arguments: ["{action}"], exit_off: 11, options: {plug: "1"}`: "options are for fence agents",
		`style: fence-agents, arguments: ["{action}"]`:                "a fence agent gets its options on standard input",
		`arguments: ["{action}", "{password}"], exit_off: 11`:         "arguments.1: has an unknown placeholder",
		`style: fence-agents, options: {ipaddr: 10.1.0.1}`:            "options.ipaddr: is set by Haven itself",
		`arguments: ["{action}"], exit_off: 11`:                       "gets the same arguments for h1, h2, h3",
	} {
		text := strings.Replace(small, "{driver: ipmi, username: haven, password_file: /k/bmc}",
			"{driver: command, command: {program: /usr/local/sbin/strip, "+more+"}}", 1)
		if _, err := Parse("t.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", more, err, want)
		}
	}
}

func TestProgramErrorIsReportedAtHostOverride(t *testing.T) {
	text := strings.NewReplacer("{driver: ipmi, username: haven, password_file: /k/bmc}", "{driver: command, command: {program: /usr/local/sbin/strip, arguments: [\"{action}\", \"{host}\"], exit_off: 11}}",
		"{address: 10.1.0.2}", "{command: {exit_off: 2}}").Replace(small)
	if _, err := Parse("t.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), "hosts.h2.fencing.devices.bmc.command.exit_off: exit code 2") {
		t.Error(err)
	}
}

// Random timings near the bounds are checked against an independent list of the inequalities.
func TestTimingRelationsAreEnforced(t *testing.T) {
	var byBroken [20]int // number of draws by the number of rules that they broke
	draw := func(t *rapid.T) {
		sections, v := map[string][]string{}, map[string]int{}
		put := func(section, key string, ms int) int {
			v[section+"."+key] = ms
			sections[section] = append(sections[section], fmt.Sprintf("%s: %dms", key, ms))
			return ms
		}
		draw := func(section, key string, least, most int) int {
			return put(section, key, rapid.IntRange(least, most).Draw(t, key))
		}
		// near returns a value at or safely within the bound or, one time in six, just outside it.
		near := func(section, key string, bound, sign int) int {
			slack := rapid.SampledFrom([]int{0, 1, 7, 150, 900, -1}).Draw(t, key)
			return put(section, key, bound+sign*min(slack, bound/2))
		}
		interval, ioTimeout := draw("heartbeat", "interval", 500, 3000), draw("heartbeat", "io_timeout", 200, 3000)
		report := draw("detection", "report_interval", 150, 1500)
		stale := near("heartbeat", "stale_after", max(2*interval+ioTimeout, 3*interval, 2*report), 1)
		suspect := near("detection", "suspect_after", 2*report, 1)
		probe := draw("detection", "probe_timeout", 150, 3000)
		round := near("detection", "round_interval", probe, 1)
		rounds := rapid.IntRange(1, 6).Draw(t, "rounds")
		silence := near("detection", "silence", max(stale+interval, suspect+probe, rounds*round), 1)
		near("detection", "mass_failure_calm", max(round, 1001), 1)
		flaps := rapid.IntRange(1, 16).Draw(t, "flap_count")
		near("detection", "flap_window", max(flaps*silence, 10001), 1)
		near("detection", "flap_calm", max(silence, 1001), 1)
		sections["detection"] = append(sections["detection"], fmt.Sprintf("rounds: %d, flap_count: %d", rounds, flaps))
		raft := draw("raft", "heartbeat_timeout", 500, 3000)
		near("raft", "election_timeout", raft, 1)
		near("raft", "lease_timeout", raft, -1)
		near("raft", "commit_timeout", raft/2, -1)
		near("gossip", "probe_timeout", draw("gossip", "probe_interval", 200, 2000)-1, -1)
		expect := rapid.SampledFrom([]int{2, 3, 2, 3, 1, 4}).Draw(t, "bootstrap_expect")
		text := strings.Replace(small, "gossip: {", "gossip: {"+strings.Join(sections["gossip"], ", ")+", ", 1)
		text = strings.Replace(text, "heartbeat: {", "heartbeat: {"+strings.Join(sections["heartbeat"], ", ")+", ", 1)
		text += fmt.Sprintf("detection: {%s}\nraft: {%s}\nbootstrap_expect: %d\n", strings.Join(sections["detection"], ", "), strings.Join(sections["raft"], ", "), expect)

		b, d, r, g := "heartbeat.", "detection.", "raft.", "gossip."
		rules := []bool{
			v[b+"stale_after"] >= v[b+"interval"]+v[b+"io_timeout"]+v[b+"interval"],
			v[b+"stale_after"] >= 3*v[b+"interval"],
			v[b+"stale_after"] >= 2*v[d+"report_interval"],
			v[d+"suspect_after"] >= v[d+"report_interval"]+v[d+"report_interval"],
			v[d+"silence"] > v[d+"round_interval"],
			v[d+"silence"] >= v[b+"stale_after"]+v[b+"interval"],
			v[d+"silence"] >= rounds*v[d+"round_interval"],
			v[d+"mass_failure_calm"] >= v[d+"round_interval"],
			v[d+"flap_window"] >= flaps*v[d+"silence"],
			v[d+"flap_calm"] >= v[d+"silence"],
			v[d+"silence"] >= v[d+"suspect_after"]+v[d+"probe_timeout"],
			v[d+"round_interval"] >= v[d+"probe_timeout"],
			v[r+"election_timeout"] >= v[r+"heartbeat_timeout"],
			v[r+"lease_timeout"] <= v[r+"heartbeat_timeout"],
			v[r+"lease_timeout"]*2 >= v[r+"heartbeat_timeout"],
			v[r+"commit_timeout"]*2 <= v[r+"heartbeat_timeout"],
			v[g+"probe_timeout"] < v[g+"probe_interval"],
			expect == 2 || expect == 3, // of three hosts
		}
		broken := 0
		for _, holds := range rules {
			if !holds {
				broken++
			}
		}
		_, err := Parse("t.yaml", []byte(text))
		var e *Error
		errors.As(err, &e)
		switch {
		case broken == 0 && err != nil:
			t.Fatalf("refused, although every rule holds:\n%v", err)
		case broken > 0 && (e == nil || len(e.Problems) != broken):
			t.Fatalf("%d rules are broken, got:\n%v", broken, err)
		}
		byBroken[broken]++
	}
	// One round of a short run may not draw both valid and invalid cases.
	property.CheckRounds(t, 20, draw, func(lacks property.Lacks) {
		if byBroken[0] == 0 || byBroken[1] == 0 {
			lacks("the draws test nothing: %v", byBroken)
		}
	})
}

// P3: for every cluster size and every accepted bootstrap_expect, two disjoint groups of hosts cannot
// both bootstrap a cluster.
func TestBootstrapMajority(t *testing.T) {
	head, _, _ := strings.Cut(small, "fencing:")
	for n := 1; n <= 12; n++ {
		var hosts strings.Builder
		hosts.WriteString("hosts:\n")
		for i := range n {
			fmt.Fprintf(&hosts, "  h%d: {address: 10.0.0.%d}\n", i, i+1)
		}
		for expect := 0; expect <= n+1; expect++ {
			text := head + hosts.String()
			if expect > 0 {
				text += fmt.Sprintf("bootstrap_expect: %d\n", expect)
			}
			c, err := Parse("t", []byte(text))
			possible := expect == 0
			for a := 0; a <= n; a++ { // cut into a and n-a: at most one side may be enough, and all together must be
				possible = possible || expect <= n && a == 0
			}
			for a := 0; a <= n && expect > 0; a++ {
				if a >= expect && n-a >= expect {
					possible = false
				}
			}
			if (err == nil) != possible {
				t.Fatalf("%d hosts, bootstrap_expect %d: %v", n, expect, err)
			}
			if err == nil && expect == 0 && c.HostsToBootstrap() != n {
				t.Fatalf("%d hosts: by default %d create a cluster", n, c.HostsToBootstrap())
			}
		}
	}
}

func TestLoadErrors(t *testing.T) {
	if _, err := Load(filepath.Join(t.TempDir(), "none.yaml")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no file: %v", err)
	}
	big := filepath.Join(t.TempDir(), "big.yaml")
	if err := os.WriteFile(big, []byte("# "+strings.Repeat("x", maxFile)), 0o600); err != nil {
		t.Fatal(err)
	}
	var e *Error
	if _, err := Load(big); !errors.As(err, &e) || !strings.Contains(err.Error(), "larger than 1 MiB") || len(err.Error()) > 500 {
		t.Errorf("big file: %v", err)
	}
}

func TestCheck(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string, mode os.FileMode) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), mode); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(filepath.Join(dir, name), mode); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(dir, "haven.yaml")
	check := func(want int, parts ...string) {
		t.Helper()
		var b strings.Builder
		if got := Check(path, &b); got != want {
			t.Errorf("exit code %d, want %d:\n%s", got, want, b.String())
		}
		for _, p := range parts {
			if !strings.Contains(b.String(), p) {
				t.Errorf("%q is not in:\n%s", p, b.String())
			}
		}
		if strings.Contains(b.String(), "hunter2") {
			t.Errorf("a secret is shown:\n%s", b.String())
		}
	}
	check(2, "no such file")
	write("haven.yaml", "cluster: [", 0o600)
	check(1, "is not YAML")
	write("haven.yaml", strings.ReplaceAll(small, "/k/", dir+"/"), 0o600)
	check(1, "no such file on this machine", "6 errors, 0 warnings")
	for _, f := range []string{"ca", "cert", "key", "gossip", "helper"} {
		write(f, "hunter2\n", 0o600)
	}
	write("bmc", "hunter2\n", 0o644)
	check(1, "1 error, 1 warning", "key 1 in "+dir+"/gossip is not 16, 24 or 32 bytes in base64")
	key := strings.Repeat("hunter2h", 2)
	write("gossip", key+key[:8]+"\n", 0o600) // base64 of 18 bytes
	check(1, "1 error, 1 warning", "not 16, 24 or 32 bytes in base64")
	write("gossip", key+key+"\n", 0o600)
	check(0, "0 errors, 1 warning", "mode 0644", "chmod 600")
	write("key", "hunter2\n", 0o640)
	write("helper", "hunter2\nhunter2\n", 0o600)
	write("gossip", "# hunter2\n\n"+key+key+"\n"+key+key+"\n", 0o600)
	check(1, "2 errors, 1 warning", "more than one line", "mode 0640")
}

func TestUnusableDeviceFilesAreReported(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"long": strings.Repeat("x", 21), "longer": strings.Repeat("x", 257), "empty.pem": "no certificate"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const pin = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	for _, tt := range []struct{ device, wrong, warning string }{
		{"driver: ipmi, username: haven, password_file: DIR/long", "longer than the 20 bytes", ""},
		{"driver: redfish, redfish: {pin: " + pin + "}, username: haven, password_file: DIR/long", "", ""},
		{"driver: redfish, redfish: {pin: " + pin + "}, username: haven, password_file: DIR/longer", "longer than the 256 bytes", ""},
		{"driver: redfish, redfish: {ca_file: DIR/none.pem}, username: haven, password_file: DIR/long", "no such file", ""},
		{"driver: redfish, redfish: {ca_file: DIR/empty.pem}, username: haven, password_file: DIR/long", "no certificate", ""},
		{"driver: command, command: {style: fence-agents, program: DIR/none}", "", "cannot be run"},
		{"driver: command, command: {style: fence-agents, program: DIR/long}", "", "not an executable file"},
		{"driver: command, command: {style: fence-agents, program: /bin/sh}", "", ""},
	} {
		c := load(t, strings.Replace(small, "driver: ipmi, username: haven, password_file: /k/bmc", strings.ReplaceAll(tt.device, "DIR", dir), 1))
		of := func(all []Problem) (text string) {
			for _, p := range all {
				if strings.Contains(p.Key, ".bmc.") {
					text += p.Message
				}
			}
			return text
		}
		problems, warnings := c.CheckFiles()
		if wrong, warned := of(problems), of(warnings); (wrong == "") != (tt.wrong == "") || !strings.Contains(wrong, tt.wrong) || (warned == "") != (tt.warning == "") || !strings.Contains(warned, tt.warning) {
			t.Errorf("%s: %q, %q", tt.device, wrong, warned)
		}
	}
}
