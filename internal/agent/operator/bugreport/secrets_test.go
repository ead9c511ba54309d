package bugreport

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"log/slog"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/agent/watch/kdump"
	"github.com/haven-ha/haven/internal/api/enroll"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/flight"
	"github.com/haven-ha/haven/internal/obs/redact"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func writeFile(t *testing.T, dir, name, text string) string {
	name = filepath.Join(dir, name)
	must.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

func compress(t *testing.T, text string) string {
	var out strings.Builder
	w := gzip.NewWriter(&out)
	must.Value(io.WriteString(w, text))(t)
	must.NoError(t, w.Close())
	return out.String()
}

// unpack returns the text of each file, with recordings decompressed.
func unpack(t *testing.T, b *bundle) map[string]string {
	files := map[string]string{}
	archive := tar.NewReader(must.Value(gzip.NewReader(bytes.NewReader(b.files)))(t))
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		must.NoError(t, err)
		var content io.Reader = archive
		if strings.Contains(h.Name, ".gz") {
			content = must.Value(gzip.NewReader(archive))(t)
		}
		files[path.Base(h.Name)] = string(must.Value(io.ReadAll(content))(t))
	}
}

func inBase64(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

// In these settings, each $KIND becomes a new secret or a file with one.
const (
	everySecret = `
cluster: test
gossip: {key_file: $GOSSIP}
api: {ca_file: /none/ca.pem, cert_file: /none/host.pem, key_file: $PEM}
helper: {cert_file: /none/host.pem, key_file: $PEM, username: u, password_file: $FILE}
hosts: {kvm-01: {address: 192.0.2.1}}
fencing:
  action: "off"
  levels: [[bmc], [pdu]]
  storage: [pool]
  devices:
    bmc: {driver: ipmi, address: 192.0.2.11, username: u, password_file: $FILE, kg_file: $FILE}
    pdu: {driver: command, command: {program: /none/pdu, style: fence-agents, options: {community: $WORD, api_token: $WORD}}}
    own: {driver: command, command: {program: /none/own, arguments: ["{action}", --password, $WORD, --token=$WORD, -x, positional-credential]}}
    pool: {driver: ceph, covers: {rbd_pools: [vms]}, ceph: {user: u, keyring: $KEYRING}}
notify:
  email: [{name: a, server: 192.0.2.2, username: u, password_file: $FILE, from: a@example.org, to: [b@example.org]}]
  snmp:
    - {name: b, address: 192.0.2.2, username: u, auth_password_file: $FILE, privacy_password_file: $FILE}
    - {name: c, address: 192.0.2.2, version: v2c, community_file: $FILE}
  webhook: [{name: d, url_file: $URL, secret_file: $FILE, proxy_file: $PROXY}, {name: e, url: "https://example.org/$WORD"}]
`
	nova       = "platform: {type: nova, clouds_file: $CLOUDS}"
	cloudStack = "platform: {type: cloudstack, url: 'https://example.org/client/api', api_key_file: $FILE, secret_key_file: $FILE}"
)

// plantSettings returns a configuration and the secrets that it leads to.
func plantSettings(t *testing.T, dir, settings string) (_ *config.Config, secrets []string) {
	plant := func(secret string) string {
		secrets = append(secrets, secret)
		return secret
	}
	settings = regexp.MustCompile(`\$[A-Z]+`).ReplaceAllStringFunc(settings, func(kind string) string {
		var text string
		switch word := rand.Text(); kind {
		case "$WORD":
			return plant(word)
		case "$FILE":
			text = plant(`a"& /'` + word[:12])
		case "$GOSSIP":
			text = plant(inBase64(plant(word[:24]))) + "\n" + plant(inBase64(rand.Text()[:24]))
		case "$PEM":
			text = "-----BEGIN PRIVATE KEY-----\n" + plant(word) + "\n-----END PRIVATE KEY-----"
		case "$KEYRING":
			text = "[client.u]\n\tkey = " + plant(word)
		case "$URL":
			text = "https://example.org/hook?k=" + plant(word)
		case "$PROXY":
			text = "http://haven:" + url.QueryEscape(plant(word[:8]+"/@")) + "@example.org:3128"
		case "$CLOUDS":
			text = "clouds:\n  a:\n    auth: {password: " + plant(word) + "}"
			writeFile(t, dir, "secure.yaml", "clouds: {a: {auth: {application_credential_secret: "+plant(rand.Text())+"}}}")
		}
		return writeFile(t, dir, rand.Text(), text+"\n")
	})
	return must.Value(config.Parse("haven.yaml", []byte(settings)))(t), secrets
}

// A leak is a line of text, and the part of it that must not reach a report.
type leak struct{ line, secret string }

// encodedLeaks returns a known secret in the encodings that programs use.
func encodedLeaks(t *testing.T, secret string) (all []leak) {
	for _, form := range []string{
		secret, strings.Trim(strconv.Quote(secret), `"`), html.EscapeString(secret), url.QueryEscape(secret),
		hex.EncodeToString([]byte(secret)), inBase64(secret), inBase64("user:" + secret), inBase64(compress(t, secret)),
	} {
		all = append(all, leak{"refused " + form, form})
	}
	return all
}

// unknownLeaks returns secrets that no agent has in clear.
func unknownLeaks(t *testing.T) (all []leak) {
	for _, line := range []string{
		"<graphics type='vnc' passwd='%s'/>", `<graphics type="spice" passwd="a %s"/>`, `{"password":"%s"}`, "passwd=%s",
		"<cookie name='c'>%s</cookie>", "Authorization: Bearer %s", "X-Auth-Token: %s", "https://u:%s@example.org/", "patch --token %s",
		"https://kvm-01:7947/#login=%s", "__Host-haven=%s", "-----BEGIN EC PRIVATE KEY-----\n%s\n-----END EC PRIVATE KEY-----",
	} {
		secret := rand.Text()
		all = append(all, leak{fmt.Sprintf(line, secret), secret})
	}
	definition := "<domain type='kvm'><name>db</name><devices><graphics type='vnc' passwd='former'/></devices></domain>"
	for _, secret := range []string{
		"haven_" + strings.ToLower(rand.Text()+rand.Text()), enroll.Token{Secret: enroll.NewSecret()}.Encode(), kdump.Token(nil, "kvm-01", "boot"),
		inBase64("\x01\x00" + rand.Text()), inBase64(definition), inBase64(compress(t, definition)), hex.EncodeToString([]byte(compress(t, definition))),
	} {
		all = append(all, leak{"got " + secret, secret})
	}
	return all
}

func TestEverySecretKeyIsPlanted(t *testing.T) {
	for _, k := range config.Keys() {
		name := k.Key[strings.LastIndex(k.Key, ".")+1:]
		if k.Secret && name != "cert_file" && !strings.Contains(everySecret+nova+cloudStack, name+": $") {
			t.Errorf("add %s to everySecret", k.Key)
		}
	}
}

func TestReportContainsNoSecrets(t *testing.T) {
	for _, platform := range []string{nova, cloudStack} {
		dir := t.TempDir()
		cfg, secrets := plantSettings(t, dir, everySecret+platform)
		inLedger, console := rand.Text(), "c&'<sole"
		held := config.NewSecrets(slog.New(slog.DiscardHandler))
		held.Replace(map[string]config.Secret{"bmc": config.NewSecret(inLedger)})
		leaks := unknownLeaks(t)
		for _, secret := range append(secrets, inLedger, console) {
			leaks = append(leaks, encodedLeaks(t, secret)...)
		}
		var log bytes.Buffer
		var lines []string
		for _, l := range leaks {
			lines = append(lines, l.line)
			fmt.Fprintln(&log, l.line)
			slog.New(slog.NewTextHandler(&log, nil)).Info("failed", "error", l.line)
			slog.New(slog.NewJSONHandler(&log, nil)).Info("failed", "error", l.line)
		}
		block := compress(t, string(must.Value(json.Marshal(map[string]any{"strings": lines}))(t))+"\n")
		writeFile(t, dir, "closed.jsonl.gz", block+block)
		writeFile(t, dir, "open.jsonl.gz.part", block+block[:len(block)/2])

		known := append(cfg.SecretValues(held), consolePasswords([]byte(`<graphics passwd='c&amp;&apos;&lt;sole'/>`))...)
		b := &bundle{limit: 1 << 20, scrubber: redact.NewScrubber(known...)}
		b.addJSON("settings.json", maskedSettings(cfg))
		b.addJSON("status.json", lines)
		b.addJournal(t.Context(), "journal.log", func(context.Context) ([]byte, error) { return log.Bytes(), nil })
		b.addRecordings(t.Context(), flight.Dir(dir))
		b.noteOmission("something", errors.New(inLedger))
		files := unpack(t, b)
		if files["omitted"] = fmt.Sprint(b.omitted); len(files) != 6 {
			t.Fatalf("%d files; omitted: %s", len(files), b.omitted)
		}
		for name, text := range files {
			if !strings.Contains(text, redact.Placeholder) {
				t.Errorf("nothing was planted in %s", name)
			}
			text = strings.NewReplacer(`\u0026`, "&", `\u003c`, "<", `\`, "").Replace(text)
			for _, l := range append(leaks, leak{"an argument", "positional-credential"}) {
				if strings.Contains(text, l.secret[max(0, len(l.secret)-16):]) {
					t.Errorf("%s has the secret of %q", name, l.line)
				}
			}
		}
	}
}

func TestSizeLimitKeepsTheNewest(t *testing.T) {
	var noise strings.Builder
	for range 1000 {
		fmt.Fprintln(&noise, "level=INFO", rand.Text()) // Without repeated text, gzip may not compress at all.
	}
	recording := compress(t, noise.String())
	dir := t.TempDir()
	for i := range 4 {
		writeFile(t, dir, fmt.Sprint(i, ".jsonl.gz"), recording)
	}
	writeFile(t, dir, "damaged.jsonl.gz", "text")
	// There is room for one recording and a part of the log.
	b := &bundle{limit: len(recording) * 19 / 10, scrubber: redact.NewScrubber()}
	b.addLog("journal.log", noise.String()+"newest\n")
	b.addRecordings(t.Context(), flight.Dir(dir))
	files := unpack(t, b)
	if len(b.files) > b.limit || !strings.HasSuffix(files["journal.log"], "newest\n") || files["3.jsonl.gz"] != noise.String() {
		t.Errorf("%d files in %d bytes", len(files), len(b.files))
	}
	if !regexp.MustCompile("older lines.*damaged.*3 recordings: the size limit").MatchString(fmt.Sprint(b.omitted)) {
		t.Errorf("omitted: %q", b.omitted)
	}
}
