package config

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

const plainForm = `cluster: prod-a
gossip: {key_file: /etc/haven/gossip.key}
api: {ca_file: /etc/haven/ca.pem, cert_file: /etc/haven/host.pem, key_file: /etc/haven/host.key}
helper: {plain: true}
log: {level: warn}
detection: {profile: calm, mass_failure_share: 0.5, isolation_addresses: [192.0.2.1, 192.0.2.2]}
notify:
  email: [{name: ops, server: mail.example.com, port: 25, from: haven@example.com, to: [ops@example.com]}]
fencing:
  action: "off"
  limit: {count: 3, window: 1h30m}
  levels: [[bmc]]
  devices:
    bmc: {driver: redfish, redfish: {ca_file: /etc/haven/ca.pem}, username: haven, password_file: /etc/haven/bmc.password}
hosts:
  kvm-01: {address: 192.0.2.11, zone: a, fencing: {devices: {bmc: {address: 198.51.100.11}}}}
  kvm-02: {address: 192.0.2.12, zone: a, fencing: {devices: {bmc: {address: 198.51.100.12, port: 8443}}}}
  kvm-03: {address: 192.0.2.13, zone: b, fencing: {devices: {bmc: {address: 198.51.100.13}}}}
`

// form replaces texts of plainForm, given in pairs.
func form(t *testing.T, pairs ...string) string {
	t.Helper()
	text := plainForm
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			t.Fatalf("the file has no %q", pairs[i])
		}
		text = strings.ReplaceAll(text, pairs[i], pairs[i+1])
	}
	return text
}

func inUTF16(text string, order binary.AppendByteOrder) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

func parsedForm(t *testing.T, text string) *Config {
	t.Helper()
	c, err := Parse("haven.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestEquivalentSpellingsParseAlike(t *testing.T) {
	want := parsedForm(t, plainForm)
	for name, text := range map[string]string{
		"BOM and CRLF":        "\ufeff" + form(t, "\n", "\r\n"),
		"CR":                  form(t, "\n", "\r"),
		"UTF-16LE":            inUTF16("\ufeff"+plainForm, binary.LittleEndian),
		"UTF-16BE and CRLF":   inUTF16("\ufeff"+form(t, "\n", "\r\n"), binary.BigEndian),
		"Latin-1 comment":     "# M\xfcnchen\n" + plainForm,
		"document markers":    "---\n# managed\n---\n" + plainForm + "...\n---\n",
		"YAML 1.2":            "%YAML 1.2\n---\n" + plainForm,
		"YAML 1.2, commented": "\ufeff# managed\r\n\r\n%TAG !e! tag:example.org:\r\n%YAML  1.2 # new\r\n---\r\n" + plainForm,
		"YAML 1.1, no marker": "%YAML 1.1\n" + plainForm,
		"yes":                 form(t, "plain: true", "plain: yes"),
		"quoted True":         form(t, "plain: true", `plain: "True"`),
		"quoted number":       form(t, "count: 3", `count: "3"`, "0.5", "'0.5'"),
		"float and percent":   form(t, "count: 3", "count: 3.0", "0.5", "50%"),
		"min":                 form(t, "1h30m", "90min"),
		"unit names":          form(t, "1h30m", "1 Hour 30 minutes"),
		"upper-case words":    form(t, `"off"`, "Off", "calm", "CALM", "level: warn", "level: WARNING"),
		"upper-case names":    form(t, "kvm-0", "KVM-0", "prod-a", "Prod-A", "zone: a", "zone: A", " bmc:", " BMC:"),
		"upper-case keys":     form(t, "helper: {plain", "Helper: {Plain", "key_file", "key-file"),
		"tags":                form(t, "prod-a", "!!str prod-a", "zone: b", "zone: !unsafe b"),
		"block scalar":        form(t, "prod-a", "|\n  prod-a"),
		"alias":               form(t, "api: {ca_file:", "api: {ca_file: &ca", "redfish: {ca_file: /etc/haven/ca.pem}", "redfish: {ca_file: *ca }"),
		"merge keys":          "x-a: &a {zone: a}\nx-c: &c {zone: c}\n" + form(t, "zone: a", "<<: [*a, *c]", "zone: b", "zone: b, <<: *a"),
		"BMC URLs":            form(t, "198.51.100.11", `"https://198.51.100.11/redfish/v1/"`, "198.51.100.12, port: 8443", `"https://198.51.100.12:8443"`),
		"the same port twice": form(t, "198.51.100.12", `"198.51.100.12:8443"`),
		"server with port":    form(t, "mail.example.com, port: 25", `"mail.example.com:25"`),
		"prefix length":       form(t, "192.0.2.11", "192.0.2.11/24"),
		"one for a list":      form(t, "[ops@example.com]", "Ops <ops@example.com>", "email: [{", "email: {", "}]\n", "}\n"),
		"list in one text":    form(t, "[192.0.2.1, 192.0.2.2]", `"192.0.2.1, 192.0.2.2"`),
		"empty lists":         form(t, "notify:\n", "restart:\n  shared_paths:\nnotify:\n  snmp:\n#   - {name: a}\n"),
		"one device":          form(t, "[[bmc]]", "[bmc]"),
	} {
		t.Run(name, func(t *testing.T) {
			if got := parsedForm(t, text); !maps.Equal(got.SectionFingerprints(), want.SectionFingerprints()) || got.Log != want.Log {
				t.Errorf("got %+v\nwant %+v", got, want)
			}
		})
	}
}

func TestFormsThatAreRefused(t *testing.T) {
	bomb := "x-0: &a0 [a, a, a, a, a, a, a, a, a]\n"
	for i := range 20 {
		bomb += fmt.Sprintf("x-%d: &a%[1]d [%s]\n", i+1, strings.Repeat(fmt.Sprintf("*a%d, ", i), 9))
	}
	for _, tt := range []struct {
		text string
		line int
		want string
	}{
		{form(t, `"off"`, "false"), 10, "YAML 1.1 tool, such as Ansible, turns a bare off into false"},
		{form(t, "username: haven", "command: {words: {true: start}}, username: haven"), 14, "turns a bare on into true"},
		{form(t, `"off"`, "“off”"), 10, "typographic quote"},
		{form(t, "cluster: ", "cluster:\u00a0"), 2, "no-break space"},
		{form(t, "  action", "\taction"), 10, "indented with a tab"},
		{form(t, "prod-a", "{{ cluster }}"), 1, "template expression"},
		{form(t, "prod-a", "!vault abc"), 1, "Ansible Vault"},
		{form(t, "1h30m", "5M"), 11, "minutes or months"},
		{form(t, "1h30m", `"1:30"`), 11, "ambiguous"},
		{form(t, "count: 3", "count: 1.000"), 11, "not a whole number"},
		{form(t, "[[bmc]]", "[bmc, pdu]"), 12, "one level, or one level each"},
		{form(t, "kvm-03", "KVM-02"), 18, "is already set in line 17"},
		{form(t, "192.0.2.11", "192.0.2.0/24"), 16, "not an IP address"},
		{form(t, "198.51.100.11", "198.51.100.311"), 16, "not an IP address"},
		{form(t, "198.51.100.11", "bmc.example.com"), 16, "looks up no names"},
		{form(t, "198.51.100.12", `"198.51.100.12:443"`), 17, "names port 443"},
		{form(t, "198.51.100.11", `"https://root:hunter2@198.51.100.11"`), 16, "username and password_file"},
		{form(t, "198.51.100.11", `"https://198.51.100.11"`, "driver: redfish", "driver: ipmi"), 16, "the driver is ipmi"},
		{plainForm + "---\ncluster: b\n", 19, "more than one document"},
		{"log: &a {level: *a}\n", 1, "refers to the value that contains it"},
		{"x-a: &a b\nlog: {<<: *a}\n", 2, "only a section can be merged"},
		{"log: " + strings.Repeat("[", 70) + strings.Repeat("]", 70), 1, "64 levels"},
		{inUTF16("password: hunter2\n", binary.BigEndian), 1, "is not text"},
		{bomb, 6, "more than 4 MiB"},
	} {
		t.Run(tt.want, func(t *testing.T) {
			_, err := Parse("haven.yaml", []byte(tt.text))
			e, ok := errors.AsType[*Error](err)
			if !ok || len(e.Problems) != 1 || e.Problems[0].Line != tt.line || !strings.Contains(e.Error(), tt.want) || strings.Contains(e.Error(), "hunter2") {
				t.Errorf("want one error in line %d, got:\n%v", tt.line, err)
			}
		})
	}
}

func TestFenceProgramTakesDNSNames(t *testing.T) {
	c := parsedForm(t, form(t, "driver: redfish", "driver: command, command: {program: /bin/true, style: fence-agents}", "198.51.100.1", "pdu.example.a"))
	if got := c.Hosts["kvm-02"].Fencing.Devices["bmc"].Target(); got != "pdu.example.a2" {
		t.Errorf("the program gets %q", got)
	}
}

func TestLoopbackAmongRealAddresses(t *testing.T) {
	for text, want := range map[string]bool{form(t, "192.0.2.11", "127.0.1.1"): true, form(t, "address: 192.0.2.1", "address: 127.0.0.1"): false} {
		if got := fmt.Sprint(parsedForm(t, text).Warnings); strings.Contains(got, "loopback address") != want {
			t.Errorf("want a warning: %t, got %s", want, got)
		}
	}
}

func TestErrorsAreCapped(t *testing.T) {
	var keys strings.Builder
	for i := range 20000 {
		fmt.Fprintf(&keys, ", key%d: /a", i)
	}
	_, err := Parse("haven.yaml", []byte(form(t, "level: warn", "level: warn"+keys.String())))
	if e, ok := errors.AsType[*Error](err); !ok || len(e.Problems) != maxProblems+1 || e.Problems[maxProblems].Message != "19900 more errors not shown" {
		t.Errorf("got %.500v", err)
	}
}

func TestFindHost(t *testing.T) {
	c := parsedForm(t, form(t, "kvm-02", "kvm-02.a.example", "kvm-03", "kvm-02.b.example"))
	for name, want := range map[string]string{
		"kvm-01": "kvm-01", "KVM-01.Example.com.": "kvm-01", "kvm-02.a": "kvm-02.a.example",
		"kvm-02": "matches several hosts", "kvm-02.c.example": "is not in the hosts section", "kvm-011": "is not in the hosts section",
	} {
		if got, err := c.FindHost(name); string(got) != want && (err == nil || !strings.Contains(err.Error(), want) || strings.HasPrefix(want, "kvm")) {
			t.Errorf("%s: got %q, %v; want %s", name, got, err, want)
		}
	}
}

func TestPasswordForms(t *testing.T) {
	for _, tt := range []struct{ file, secret, says string }{
		{"\ufeffs3cret\r\n", "s3cret", ""},
		{inUTF16("\ufeffs3cret\r\n", binary.LittleEndian), "s3cret", ""},
		{inUTF16("s3cret\r\n", binary.LittleEndian), "", "UTF-16 with a byte order mark"},
		{"s3cr\xe9t\n", "s3cr\xe9t", "not UTF-8"},
		{"\ns3cret\r\n  \r\n", "s3cret", ""},
		{"s3cret \n", "s3cret ", "trailing space"},
		{" s3cret", " s3cret", "leading space"},
		{`"s3cret"`, `"s3cret"`, "quotes"},
		{"$ANSIBLE_VAULT;1.1;AES256\n3132\n", "", "Ansible Vault"},
	} {
		path := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(path, []byte(tt.file), 0o600); err != nil {
			t.Fatal(err)
		}
		s, says, err := LoadSecret(path)
		if err != nil {
			says = err.Error()
		}
		if s.Reveal() != tt.secret || !strings.Contains(says, tt.says) || tt.says == "" && says != "" || strings.Contains(says, "s3cret") {
			t.Errorf("%q: got %q, %q", tt.file, s.Reveal(), says)
		}
	}
}

func TestDataDirOfAFileThatIsNotTextIsUnknown(t *testing.T) {
	path := filepath.Join(t.TempDir(), "haven.yaml")
	if err := os.WriteFile(path, []byte(inUTF16("data_dir: /srv/haven\n", binary.LittleEndian)), 0o600); err != nil {
		t.Fatal(err)
	}
	if dir, err := DataDir(path); err == nil || !strings.Contains(err.Error(), "is not text") {
		t.Errorf("DataDir() = %q, %v", dir, err)
	}
}
