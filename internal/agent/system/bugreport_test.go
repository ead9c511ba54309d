package system

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven/internal/agent/operator/bugreport"
	"github.com/haven-ha/haven/internal/agent/operator/pending"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

const vmLog = `2026-11-22 05:00:00.000+0000: starting up libvirt version: 9.0.0
LC_ALL=C \
/usr/bin/qemu-system-x86_64 \
-append 'rootpw hunter1
hunter2' \
-msg timestamp=on
2026-11-22T05:00:01.000000Z qemu-system-x86_64: -fw_cfg name=a,string=hunter3: warning: bad name
2026-11-22T05:00:02.000000Z qemu-system-x86_64: cannot use hunter4
2026-11-22 05:00:03.000+0000: shutting down, reason=crashed
`

// storeSecret writes cached settings with one secret, sealed with the key in dir.
func storeSecret(t *testing.T, dir, secret string) {
	t.Helper()
	keys, _, err := config.LoadGossipKeys(filepath.Join(dir, "key"))
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := config.SealSecret(keys, "bmc", config.NewSecret(secret))
	if err != nil {
		t.Fatal(err)
	}
	cache := config.Cache{Generation: 1, Version: 1, Settings: config.Settings{"cluster": "test", "notify.webhook.0.url_file": filepath.Join(dir, "url")}, Secrets: map[string][]byte{"bmc": sealed}}
	if err := config.WriteCache(dir, cache); err != nil {
		t.Fatal(err)
	}
}

func TestReportWithoutAgentHasLogsAndNoSecrets(t *testing.T) {
	const valid = `
cluster: test
data_dir: DIR
gossip: {key_file: DIR/none}
api: {ca_file: DIR/none, cert_file: DIR/none, key_file: DIR/none}
helper: {plain: true}
heartbeat: {stores: []}
fencing: {action: none}
notify: {webhook: [{name: chat, format: slack, url_file: DIR/url}]}
hosts: {h1: {address: 127.0.0.1}}
`
	for name, tt := range map[string]struct{ config, journal, omitted string }{
		"valid configuration":  {valid, "havend failed at https://a.example/hunter5\nstart failed: -fw_cfg name=a,string=hunter3", ""},
		"broken configuration": {"gossip: {key_file: DIR/key\npassword_file: 'DIR/password'", "havend failed with password=hunter6\nand hunter8, hunter9 at https://a.example/hunter5", "a complete search for the cluster's passwords in the logs: the configuration cannot be loaded"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for file, text := range map[string]string{
				"haven.yaml": strings.ReplaceAll(tt.config, "DIR", dir), "last-data-dir": dir, "url": "https://a.example/hunter5",
				"password": "hunter9\n", "key": strings.Repeat("A", 43) + "=",
				"db.log": strings.Repeat(vmLog, 200), "db-serial0.log": "login: hunter7\n", "db.xml": "<graphics passwd='hunter4'/>",
			} {
				if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if tt.config != valid {
				storeSecret(t, dir, "hunter8")
			}
			journal := func(context.Context) ([]byte, error) { return []byte(tt.journal), nil }
			alone := Real{Host: "h1"}.BugReport(filepath.Join(dir, "haven.yaml"))
			alone.Logs, alone.DefinitionDirs = bugreport.Logs{Haven: journal, Libvirt: journal, VMDir: dir}, []string{dir}
			alone.RunDoctor = func(context.Context) doctor.Report { return doctor.Report{} } // It would ask this machine's libvirt.
			part := alone.Collect(t.Context())
			zip, err := gzip.NewReader(bytes.NewReader(part.Files))
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(zip)
			if err != nil {
				t.Fatal(err)
			}
			for _, want := range []string{"h1/doctor.json", "h1/libvirt/journal.log", "h1/libvirt/qemu/db.log", "havend failed", "cannot use [redacted]", "reason=crashed"} {
				if !bytes.Contains(text, []byte(want)) {
					t.Errorf("the report lacks %q", want)
				}
			}
			if _, rest, found := bytes.Cut(text, []byte("hunter")); found {
				t.Errorf("the report has secret %c", rest[0])
			}
			if got := strings.Join(part.Omitted, "\n"); got != tt.omitted {
				t.Errorf("left out: %s", got)
			}
			if queue, err := pending.Open(filepath.Join(dir, pendingName)); err != nil || len(queue.All()) != 1 {
				t.Errorf("audit entries: %v, %v", queue.All(), err)
			}
		})
	}
}
