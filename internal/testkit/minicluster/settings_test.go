package minicluster_test

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/system"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger/backup"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
)

// TestStoredSecrets follows a BMC password through adoption, a change, a key rotation and a cold
// start, with real IPMI sessions. It must work at each step, and be readable nowhere.
func TestStoredSecrets(t *testing.T) {
	secrets := map[string]string{"old": "old/+?\"&Zq7Lk2xW", "new": "new/+?\"&Hm4Tb9pV", "wrong": "bad/+?\"&Rc8Jd3nS"}
	var log lockedBuffer
	var dir string
	c := startWith(t, 3, func(o *minicluster.Options) {
		dir, o.Files = o.Dir, true
		o.Secrets = &minicluster.Secrets{BMC: secrets["old"], Gossip: bytes.Repeat([]byte{7}, 32)}
		o.Log = func(host haven.HostID) *slog.Logger {
			return slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})).With("self", host)
		}
	})
	api, err := c.Client()
	if err != nil {
		t.Fatal(err)
	}
	f := newFinder(secrets)
	change := func(path string, act any) error {
		var answer json.RawMessage
		err := api.Post(t.Context(), c.Hosts()[1].ID, path, act, &answer)
		f.search("the answer to "+path, fmt.Append(answer, err))
		return err
	}
	setPassword := func(value string) error {
		return change(client.PathConfig, client.SettingsAct{Secrets: map[string]string{"bmc.password": value}})
	}
	boardsAnswer(t, c)
	if err := errors.Join(change(client.PathConfigAdopt, client.AdoptAct{}), os.Remove(filepath.Join(dir, "bmc.password"))); err != nil {
		t.Fatal(err)
	}
	if err := setPassword(secrets["wrong"]); !isStatus(err, http.StatusConflict) || !strings.Contains(err.Error(), "fence device bmc of kvm-01") {
		t.Fatalf("a wrong password replaces one that works: %v", err)
	}
	for _, h := range c.Hosts() {
		if err := h.BMC.SetPassword("haven", secrets["new"]); err != nil {
			t.Fatal(err)
		}
	}
	if err := setPassword(secrets["new"]); err != nil {
		t.Fatal(err)
	}
	boardsAnswer(t, c)

	for ended := false; !ended; {
		step := until(t, c, client.PathKeys, "the next step", func(k client.Keys) bool { return k.Next.Do != "" }).Next
		act(t, c, client.PathKeys+"/"+step.Do, client.Act{Fingerprint: step.Fingerprint})
		ended = step.Ends
	}
	for _, h := range c.Hosts() {
		h.KillAgent()
	}
	for _, h := range c.Hosts() {
		if err := h.StartAgent(); err != nil {
			t.Fatal(err)
		}
	}
	boardsAnswer(t, c)
	fetchesFromPeers(t, c, secrets["new"])

	searchSettings(t, c, f)
	f.search("the log", log.Bytes())
	if n := f.searchFiles(t, dir); n < 10 {
		t.Errorf("only %d files", n)
	}
	for _, found := range f.found {
		t.Error(found)
	}
}

// boardsAnswer waits until the cluster can log in to each BMC.
func boardsAnswer(t *testing.T, c *minicluster.Cluster) {
	t.Helper()
	until(t, c, "/v1/status", "all hosts", func(s client.Status) bool { return s.Master != "" && !s.Stale && s.HostsUp == len(c.Hosts()) })
	api, err := c.Client()
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range c.Hosts() {
		var answer client.FenceAnswer
		err := api.Post(t.Context(), masterOf(t, c).ID, "/v1/hosts/"+string(h.ID)+"/fence/status", client.Act{}, &answer)
		if err != nil || len(answer.Devices) != 1 || answer.Devices[0].Power != haven.PowerOn {
			t.Fatalf("the BMC of %s: %+v, %v", h.ID, answer, err)
		}
	}
}

// fetchesFromPeers loads the file of a host that has lost its data directory, as havend does. It then
// drops a host from that cache, as after the loss of all voters.
func fetchesFromPeers(t *testing.T, c *minicluster.Cluster, password string) {
	t.Helper()
	self, dir := c.Hosts()[0], t.TempDir()
	load := func(peer netip.Addr) (*config.Config, error) {
		file, text := filepath.Join(dir, "haven.yaml"), fmt.Sprintf(`
cluster: demo
data_dir: %[1]s/data
peers: [%[2]s]
gossip: {key_file: %[3]sgossip.key}
api: {port: %[4]d, ca_file: %[3]sca.pem, cert_file: %[3]shost.pem, key_file: %[3]shost.key}
helper: {cert_file: %[3]shost.pem, key_file: %[3]shost.key, password_file: %[3]shelper.password}
`, dir, peer, strings.TrimSuffix(self.KeyFile(), "gossip.key"), minicluster.APIPort)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return system.LoadConfig(t.Context(), file)
	}
	board := netip.MustParseAddrPort(self.BMC.Addr()).Addr() // No agent listens there.
	if _, err := load(board); !errors.Is(err, config.ErrNoSettings) || !strings.Contains(err.Error(), "no host in peers gave") {
		t.Fatalf("with a wrong peer: %v", err)
	}
	cfg, err := load(c.Hosts()[2].Addr)
	if err != nil || cfg.Version() != 3 {
		t.Fatalf("the fetched settings are not version 3: %v", err)
	}
	if got, _, err := cfg.ReadSecret("secret:bmc.password"); err != nil || got.Reveal() != password {
		t.Errorf("the fetched secret is not the password: %v", err)
	}
	if err := system.DropHosts(cfg, self.ID, []string{"kvm-03"}, io.Discard); err != nil {
		t.Fatal(err)
	}
	if cfg, err = load(board); err != nil || len(cfg.Hosts) != 2 {
		t.Errorf("the host was not dropped: %v", err)
	}
}

// searchSettings searches the routes that tell of settings, and the ledger in a backup.
func searchSettings(t *testing.T, c *minicluster.Cluster, f *finder) {
	t.Helper()
	for _, path := range []string{
		client.PathConfig, client.PathConfig + "?host=kvm-01", client.PathConfigHistory, client.PathAudit, "/v1/hosts",
	} {
		f.search(path, until(t, c, path, path, func(json.RawMessage) bool { return true }))
	}
	_, state, err := backup.Read(until(t, c, client.PathBackup, "a backup", func(client.Backup) bool { return true }).File)
	if err != nil {
		t.Fatal(err)
	}
	r, err := gzip.NewReader(bytes.NewReader(state))
	if err != nil {
		t.Fatal(err)
	}
	plain, err := io.ReadAll(r)
	if err != nil || !bytes.Contains(plain, []byte("secret:bmc.password")) {
		t.Fatalf("the backup has no settings: %v", err)
	}
	f.search("a backup", plain)
}
