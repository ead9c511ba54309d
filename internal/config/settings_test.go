package config

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
)

const localFile = `
cluster: lab
gossip: {key_file: /k/gossip}
api: {ca_file: /k/ca, cert_file: /k/cert, key_file: /k/key}
helper: {cert_file: /k/cert, key_file: /k/key, password_file: /k/helper}
`

// varied has every shape of key, and unusual spellings.
const varied = `
Cluster: LAB
gossip: {key_file: /k/gossip, probe-interval: 1000ms}
api: {ca_file: /k/ca, cert_file: /k/cert, key_file: /k/key}
helper: {cert_file: /k/cert, key_file: /k/key, username: "null", password_file: /k/helper}
heartbeat: {stores: {name: NFS1, type: dir, path: /mnt//nfs1/.haven/}}
detection: {profile: Calm, mass_failure_share: 60%, isolation_addresses: "10.9.0.1, 10.9.0.2"}
restart: {shared_paths: , wait_for_dark_hosts: yes, memory_percent: 0x80}
lock_release: [{name: nfs, paths: /mnt/nfs1, command: [/usr/bin/ssh, "a, b", "{addresses}"]}]
notify:
  email:
    - {name: ops.mail, server: "mail.example.org:25", from: "Haven <h@example.org>", to: "a@example.org; b@example.org", subject: "[{{.Cluster}}] # x: y"}
    - {name: night, server: mail.example.org, from: h@example.org, to: [n@example.org]}
fencing:
  action: "off"
  levels: BMC
  devices:
    spare: {}
    bmc: {driver: redfish, username: haven, password_file: /k/bmc, redfish: {ca_file: /k/ca}}
    pdu.a: {driver: command, command: {program: /usr/sbin/fence_apc, style: fence_agents, options: {plug: 1, A.b: "on"}, words: {blink: "", "on": "on"}}}
hosts:
  h1: {address: 10.0.0.1/24, fencing: {devices: {bmc: {address: "https://10.1.0.1:8443"}}}}
  h1.zone: {address: "fd00::2", fencing: {levels: [[pdu.a]], devices: {pdu.a: {command: {options: {}}}}}}
  W.example.com: {address: 10.0.0.3, role: witness}
`

func set(t *testing.T, s Settings, pairs ...string) Settings {
	t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		var err error
		if s, err = s.Set(pair[0], pair[1]); err != nil {
			t.Fatalf("set %s: %v", pair[0], err)
		}
	}
	return s
}

func build(t *testing.T, file string, s Settings) *Config {
	t.Helper()
	local, err := ParseLocal("local.yaml", []byte(file))
	if err != nil {
		t.Fatal(err)
	}
	c, err := local.WithSettings(s, 7)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestAdoptedSettingsMeanWhatTheFileMeant(t *testing.T) {
	packaged, err := os.ReadFile(sample)
	if err != nil {
		t.Fatal(err)
	}
	many := small
	for i := 4; i <= maxHosts; i++ {
		many += fmt.Sprintf("  h%d.example.com: {address: 10.2.%d.%d, fencing: {devices: {bmc: {address: 10.3.%[2]d.%[3]d}}}}\n", i, i/250, i%250+1)
	}
	for name, text := range map[string]string{"small": small, "varied": varied, "sample": string(packaged), "1000 hosts": many} {
		file := load(t, text)
		s := file.Settings()
		c := build(t, text, s)
		if !c.Managed() || c.Version() != 7 || file.Managed() || c.Fingerprint() != file.Fingerprint() || len(c.Warnings) != len(file.Warnings) {
			t.Errorf("%s: version %d, sections %v, want %v; warnings %v", name, c.Version(), c.SectionFingerprints(), file.SectionFingerprints(), c.Warnings)
		}
		a, b := *c, *file
		if a.src, b.src, a.Warnings, b.Warnings = nil, nil, nil, nil; !reflect.DeepEqual(a, b) {
			t.Errorf("%s: got %+v, want %+v", name, a, b)
		}
		doc, err := ParseDocument("out.yaml", Document{s, 7}.YAML())
		if err != nil || doc.Base != 7 || !maps.Equal(doc.Settings, s) {
			t.Errorf("%s: YAML does not read back: %v %v", name, err, s.Diff(doc.Settings))
		}
		if again, err := (Settings{}).Apply(Settings{}.Diff(s)); err != nil || !maps.Equal(again, s) {
			t.Errorf("%s: the changes from nothing give %v, %v", name, s.Diff(again), err)
		}
		if !slices.Equal(s.Hosts(), file.HostIDs()) {
			t.Errorf("%s: hosts %v", name, s.Hosts())
		}
	}
}

func TestSetSpellsKeysAndValuesOneWay(t *testing.T) {
	s := load(t, varied).Settings()
	for _, c := range []struct{ key, value, want string }{
		{"Detection.Start-Up-Grace", "2 min", "detection.start_up_grace=2m"},
		{"fencing.action", "REBOOT", "fencing.action=reboot"},
		{"fencing.levels", "[pdu.a]", "fencing.levels=[[pdu.a]]"},
		{"hosts.h1.zone", "A", "hosts.h1.zone=a"},
		{`hosts."h1.zone".zone`, "b", `hosts."h1.zone".zone=b`},
		{"hosts.W.example.com.zone", "c", `hosts."w.example.com".zone=c`},
		{"hosts.new.example.com", "{address: 10.0.0.9}", `hosts."new.example.com".address=10.0.0.9`},
		{"fencing.devices.pdu.a.command.options.X.y", "a: b", `fencing.devices."pdu.a".command.options."X.y"=a: b`},
		{"fencing.devices.pdu.a.command.words.status", "", `fencing.devices."pdu.a".command.words.status=""`},
		{"fencing.devices.spare.port", "624", "fencing.devices.spare= fencing.devices.spare.port=624"},
		{"notify.email.night.to", "x@example.org,y@example.org", "notify.email.1.to=[x@example.org, y@example.org]"},
		{"notify.email.ops.mail.tls", "tls", "notify.email.0.tls=tls"},
		{"notify.webhook.chat.url_file", "secret:chat", "notify.webhook.0.name=chat notify.webhook.0.url_file=secret:chat"},
		{"gossip.probe_interval", "1s", ""},
	} {
		var got []string
		for _, change := range s.Diff(set(t, s, c.key, c.value)) {
			got = append(got, change.Key+"="+change.New)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s=%s changes %q, want %q", c.key, c.value, got, c.want)
		}
	}
}

func TestSetRefuses(t *testing.T) {
	s := load(t, varied).Settings()
	for _, c := range []struct{ key, value, want string }{
		{"fencing.acton", "off", "did you mean action?"},
		{"hosts.h1.fencng.devices.bmc.address", "10.1.0.1", "did you mean fencing?"},
		{"fencing.action", "rebot", `did you mean "reboot"?`},
		{"fencing.action.now", "off", "is one value"},
		{"fencing", "off", "must be a section"},
		{"response.network_lost", "migrate", "set response.network_lost.action"},
		{"response.guest_hung", "reset", "write keys and values"},
		{"detection.silence", "8", "has no unit"},
		{"detection.silence", "", "has no value"},
		{"fencing.levels", "[[bmc]", "not a well-formed list"},
		{"fencing.devices.pdu.a.command.options.community", "hunter2", "cannot hold in clear"},
		{"log.level", "debug", "is a local key"},
		{"api", "{socket: /run/x}", "is a local key"},
		{"notify.email.5.port", "25", "has no entry 5"},
		{"hosts.h_1!.address", "10.0.0.8", "choose another name"},
		{"fencing.devices.bmc.password_file", "hunter2", "is not an absolute path"},
		{"fencing.devices.bmc.password_file", "secret:hunter2!", "not a valid secret name"},
	} {
		_, err := s.Set(c.key, c.value)
		var e *Error
		if !errors.As(err, &e) || !strings.Contains(err.Error(), c.want) || e.Problems[0].Line != 0 || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s=%s: %v; want %q", c.key, c.value, err, c.want)
		}
	}
}

func TestUnset(t *testing.T) {
	s := load(t, varied).Settings()
	next, err := s.Unset("notify.email.ops.mail")
	if err != nil || next["notify.email.0.name"] != "night" || next.has("notify.email.1") || next.has("notify.email.0.subject") {
		t.Errorf("the second entry did not move up: %v, %v", s.Diff(next), err)
	}
	if next, err = s.Unset("notify.email.0", "notify.email.1"); err != nil || next.has("notify.email") {
		t.Errorf("numbers do not refer to the entries as they were: %v, %v", s.Diff(next), err)
	}
	next, err = s.Unset("hosts.h1")
	if want := []haven.HostID{"h1.zone", "w.example.com"}; err != nil || !slices.Equal(next.Hosts(), want) || len(s.Hosts()) != 3 {
		t.Errorf("hosts %v, %v", next.Hosts(), err)
	}
	if _, err := s.Unset("fencing.acton"); err == nil {
		t.Error("a typo is accepted")
	}
}

func TestApplyRefuses(t *testing.T) {
	s := load(t, small).Settings()
	if _, err := s.Apply([]Change{{"hosts.h1.address", "10.0.0.9", "10.0.0.8"}}); !errors.Is(err, ErrConflict) {
		t.Errorf("another old value: %v", err)
	}
	for _, c := range []Change{{Key: "Fencing.action", New: "off"}, {Key: "data_dir", New: "/x"}, {Key: "allowed_programs", New: "[/bin/sh]"}, {Key: "fencing", New: "{action: off}"}, {Key: "fencing.action", New: "of"}, {New: "x"}} {
		if _, err := s.Apply([]Change{c}); err == nil {
			t.Errorf("%v is accepted", c)
		}
		s := s.clone()
		s[c.Key] = c.New
		if _, err := load(t, small).WithSettings(s, 1); err == nil {
			t.Errorf("settings with %v are accepted", c)
		}
	}
}

func TestSettingsAreCheckedAsAWhole(t *testing.T) {
	file := load(t, small)
	_, err := file.WithSettings(set(t, file.Settings(), "detection.silence", "2s", "hosts.h4.address", "10.0.0.4"), 2)
	for _, want := range []string{"detection.silence: 2s is too short", "hosts.h4.fencing.devices.bmc.address: is missing"} {
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "test.yaml") {
			t.Errorf("%v; want %q without a line", err, want)
		}
	}
	if c := build(t, localFile, set(t, file.Settings(), "bootstrap_expect", "1")); c.BootstrapExpect != 2 {
		t.Errorf("bootstrap_expect is %d, less than a majority", c.BootstrapExpect)
	}
}

func TestValuesReportTheirSource(t *testing.T) {
	c := build(t, varied, set(t, load(t, varied).Settings(), "fencing.limit.per_host.count", "2", "response.shutdown.action", "migrate"))
	got := map[string]string{}
	for _, v := range slices.Concat(c.Values(""), c.Values("h1"), c.Values("w.example.com")) {
		got[v.Key] = fmt.Sprint(v.Value, " ", v.Source)
	}
	for key, want := range map[string]string{
		"api.ca_file": "/k/ca file", "log.level": "info default", "detection.silence": "20s profile", "fencing.action": "off cluster",
		"notify.email.0.port": "25 default", "hosts.h1.address": "10.0.0.1 host", "hosts.h1.fencing.action": "off cluster",
		"hosts.h1.fencing.limit.count": "2 cluster", "hosts.h1.fencing.release": "auto default", "hosts.h1.fencing.watchdog.silence": "20s profile",
		"hosts.h1.fencing.devices.bmc.timeout": "15s default", "hosts.h1.fencing.devices.bmc.cipher_suite": "", "hosts.h1.response.shutdown": "migrate cluster",
		`hosts.h1.fencing.devices."pdu.a".command.options.plug`: "1 cluster", `hosts."w.example.com".fencing.action`: "",
	} {
		if got[key] != want {
			t.Errorf("%s is %q, want %q", key, got[key], want)
		}
	}
}

func TestLoadUsesTheCache(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "haven.yaml")
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(path, localFile+"data_dir: "+dir)
	if _, err := Load(path); !errors.Is(err, ErrNoSettings) {
		t.Errorf("without a cache: %v", err)
	}
	if _, err := ReadCache(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("ReadCache without a cache: %v", err)
	}
	cache := Cache{Version: 4, Generation: 2, Secrets: map[string][]byte{"bmc": {0, 1}}}
	cache.Settings = set(t, load(t, small).Settings(), "fencing.devices.bmc.password_file", "secret:bmc", "hosts.h1.address", "10.0.0.7", "fencing.devices.bmc.username", "<&>")
	if err := WriteCache(dir, cache); err != nil {
		t.Fatal(err)
	}
	if back, err := ReadCache(dir); err != nil || !reflect.DeepEqual(back, cache) {
		t.Errorf("read back %v, %v", back, err)
	}
	if info, err := os.Stat(CachePath(dir)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode: %v, %v", info, err)
	}
	for text, warnings := range map[string]int{localFile: 0, small: 1, localFile + "detection: {silence: wrong}\n": 0} {
		write(path, text+"data_dir: "+dir)
		c, err := Load(path)
		if err != nil || c.Version() != 4 || c.Hosts["h1"].Address.String() != "10.0.0.7" || len(c.Warnings) != warnings {
			t.Fatalf("%s: %v, %+v", text, err, c)
		}
	}
	write(path, small+"data_dir: "+dir)
	if c, err := Load(path, WithoutCache()); err != nil || c.Managed() {
		t.Errorf("WithoutCache: %v", err)
	}
	good, err := os.ReadFile(CachePath(dir))
	if err != nil {
		t.Fatal(err)
	}
	for _, damaged := range []string{"", "{}", string(good[:len(good)/2]), strings.Replace(string(good), "10.0.0.7", "10.0.0.8", 1)} {
		write(CachePath(dir), damaged)
		if _, err := Load(path); !errors.Is(err, ErrCacheDamaged) || !strings.Contains(err.Error(), CachePath(dir)) {
			t.Errorf("a damaged cache: %v", err)
		}
	}
}

func TestNamedSecrets(t *testing.T) {
	const common, own = "fencing.devices.bmc.password_file", "hosts.h1.fencing.devices.bmc.password_file"
	s := set(t, load(t, small).Settings(), common, "secret:bmc")
	if got := s.OwnSecretName(common); got != "bmc" || !HoldsSecret(own) || HoldsSecret("helper.password_file") {
		t.Errorf("the name of an unshared secret is %q", got)
	}
	if got := set(t, s, own, "secret:bmc").OwnSecretName(own); got != "hosts.h1.fencing.devices.bmc.password" {
		t.Errorf("the name in place of a shared secret is %q", got)
	}
	c := build(t, localFile, s)
	for value, ok := range map[string]bool{"hunter2": true, "": false, "a\nb": false, strings.Repeat("x", 21): false} {
		if err := c.CheckSecret("bmc", NewSecret(value)); (err == nil) != ok {
			t.Errorf("%q: %v", value, err)
		}
	}
	if _, err := Parse("file", []byte(strings.Replace(small, "/k/bmc", "secret:bmc", 1))); err == nil {
		t.Error("a file may name a secret of the cluster")
	}
	secrets := NewSecrets(slog.New(slog.DiscardHandler))
	f := secrets.File("secret:bmc")
	if _, err := f.Text(); !errors.Is(err, ErrSecret) {
		t.Errorf("before it is set: %v", err)
	}
	for i, value := range []string{"one", "two"} {
		changed := secrets.Replace(map[string]Secret{"bmc": NewSecret(value)})
		f.MarkRejected()
		if got, err := f.Text(); err != nil || got != value || len(changed) != 1 || f.Changes() != uint64(i+1) || len(secrets.Reload()) != 0 {
			t.Errorf("got %q, %v; changed %v", got, err, changed)
		}
	}
}

func TestSecretsInOptionsStayOutOfSettings(t *testing.T) {
	text := strings.Replace(varied, "plug: 1,", "plug: 1, snmp_priv_passwd: hunter2,", 1)
	file := load(t, text)
	s := file.Settings()
	names := s.SecretNames()
	if strings.Contains(fmt.Sprint(s, file.Values("h1")), "hunter2") || len(names) != 1 || file.InlineSecrets()[names[0]].Reveal() != "hunter2" {
		t.Fatalf("secrets %v in %v", names, s)
	}
	c := build(t, text, set(t, s, "fencing.devices.bmc.password_file", "secret:bmc"))
	if refs := c.SecretOptions(c.Fencing.Devices["pdu.a"].Command); !maps.Equal(refs, map[string]string{"snmp_priv_passwd": SecretPrefix + names[0]}) {
		t.Errorf("options %v", refs)
	}
	if len(c.Warnings) != len(file.Warnings) {
		t.Errorf("imported secrets count as differences from the file: %v", c.Warnings)
	}
}

func TestCredentialsInOptions(t *testing.T) {
	for option, hidden := range map[string]bool{"secret_key": true, "api-token": true, "api_key": true, "key": false, "token_path": false} {
		s := load(t, strings.Replace(varied, "plug: 1,", "plug: 1, "+option+": hunter2,", 1)).Settings()
		if strings.Contains(fmt.Sprint(s), "hunter2") == hidden {
			t.Errorf("%s: hidden should be %v", option, hidden)
		}
	}
	const agent = "{driver: command, command: {program: /usr/sbin/fence_apc, style: fence-agents, options: {pin: 'secret:pin', ssh_options: 'secret:x'}}}"
	s := set(t, load(t, small).Settings(), "hosts.h1.fencing.levels", "pdu", "hosts.h1.fencing.devices.pdu", agent)
	c := build(t, localFile, s)
	if refs := c.SecretOptions(c.Hosts["h1"].Fencing.Devices["pdu"].Command); !maps.Equal(refs, map[string]string{"pin": "secret:pin"}) || fmt.Sprint(s.SecretNames()) != "[pin]" {
		t.Errorf("options %v, secrets %v", refs, s.SecretNames())
	}
}

func TestAdviceToTrimTheFileKeepsItsPrograms(t *testing.T) {
	const step = `[{name: nfs, paths: [/mnt], command: [/usr/bin/unlock, "{host}"]}]`
	s := set(t, load(t, small).Settings(), "lock_release", step)
	for more, want := range map[string]string{
		"": "add /usr/bin/unlock to allowed_programs (or the host refuses that after its next restart) and list other hosts in peers",
		"allowed_programs: [/usr/bin/unlock]\npeers: [10.0.0.2]": "keep only local keys",
	} {
		if got := fmt.Sprint(build(t, localFile+"lock_release: "+step+"\nrestart: {max_starts_total: 17}\n"+more, s).Warnings); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if got := Mask("lock_release.0.command", s["lock_release.0.command"]); got != "[(hidden)]" {
		t.Errorf("the command is shown as %s", got)
	}
}

func TestOnlyAllowedProgramsRun(t *testing.T) {
	const ssh = `[{name: nfs, paths: [/mnt], command: [/usr/bin/ssh, nfs1, "{host}"]}]`
	const agent = "{driver: command, command: {program: /usr/sbin/fence_apc, style: fence-agents, options: {plug: 1%s}}}"
	base := set(t, load(t, small).Settings(), "hosts.h1.fencing.levels", "pdu", "hosts.h1.fencing.devices.pdu", fmt.Sprintf(agent, ""), "lock_release", ssh)
	proxy := set(t, base, "lock_release.nfs.command", `[/usr/bin/ssh, -oProxyCommand=x, "{host}"]`, "hosts.h1.fencing.devices.pdu", fmt.Sprintf(agent, ", Password-Script: /x"))
	const list = "allowed_programs: [/usr/sbin/fence_apc, '/usr/bin/ssh nfs1 {host}']"
	for _, c := range []struct {
		file     string
		settings Settings
		refused  string
	}{
		{"", base, "[/usr/sbin/fence_apc /usr/bin/ssh nfs1 {host}]"},
		{list, base, "[]"},
		{list, proxy, "[Password-Script=/x /usr/bin/ssh -oProxyCommand=x {host}]"},
		{"allowed_programs: [/usr/sbin/fence_apc, /usr/bin/ssh, Password-Script=/x]", proxy, "[]"},
		{"lock_release: " + ssh, base, "[/usr/sbin/fence_apc]"},
	} {
		cfg := build(t, localFile+c.file, c.settings)
		device, step := cfg.AllowsDevice(cfg.Hosts["h1"].Fencing.Devices["pdu"]), cfg.AllowsLockRelease(cfg.LockRelease[0])
		if got := fmt.Sprint(cfg.DisallowedPrograms()); got != c.refused || errors.Is(device, ErrProgramNotAllowed) != (got != "[]") || (step != nil) != strings.Contains(got, "ssh") {
			t.Errorf("%s: refused %s, want %s; %v; %v", c.file, got, c.refused, device, step)
		}
	}
}

// A key that names a file, a program or a machine needs the admin role.
func TestKeysThatNeedAdmin(t *testing.T) {
	for _, k := range Keys() {
		plain := slices.Contains([]string{"duration", "integer", "number", "boolean", "word", "bandwidth"}, k.Type)
		if !plain && !k.Admin && k.Key != "hosts.*.zone" && k.Key != "detection.isolation_addresses" && k.Key != "migration.network" {
			t.Errorf("%s (%s) does not need admin", k.Key, k.Type)
		}
	}
	if NeedsAdmin("fencing.action") || NeedsAdmin("hosts.h1.fencing.action") || !NeedsAdmin("hosts.h1.role") || !NeedsAdmin("unknown") {
		t.Error("wrong role")
	}
}
