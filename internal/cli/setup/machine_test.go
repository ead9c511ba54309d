package setup

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "store-child" {
		os.Exit(storagebeat.ChildMain(os.Args[2:], os.Stdin, os.Stdout))
	}
	os.Exit(m.Run())
}

// machine is a host below a temporary directory. Its files and stores are real; its services
// and havend's examination are not. test/real/packages runs those.
type machine struct {
	Host
	t       *testing.T
	root    string
	running map[string]bool
	// onStart can fail the start of a unit.
	onStart func(unit string) error
	// found changes what havend finds.
	found     func(*doctor.Collected)
	unhealthy bool
}

func newMachine(t *testing.T, name string) *machine {
	t.Helper()
	m := &machine{t: t, root: t.TempDir(), running: map[string]bool{}}
	m.Host = Host{
		Config: filepath.Join(m.root, "etc", "haven.yaml"), DataDir: filepath.Join(m.root, "data"), Hostname: name, Timeout: time.Minute,
		StoreChild: []string{os.Args[0], "store-child"}, Services: m, Examine: m.havend, Get: m.get, Now: time.Now, Progress: func(string) {},
	}
	return m
}

func (m *machine) Running(_ context.Context, unit string) bool { return m.running[unit] }

func (m *machine) Start(_ context.Context, unit string) error {
	if _, err := config.Load(m.Config); err != nil {
		m.t.Errorf("%s is started without a usable configuration: %v", unit, err)
	}
	m.running[unit] = true // A unit that fails is enabled all the same.
	if unit == agentUnit {
		must.NoError(m.t, os.MkdirAll(filepath.Join(m.DataDir, "raft"), 0o700))
	}
	if m.onStart != nil {
		return m.onStart(unit)
	}
	return nil
}

func (m *machine) Stop(_ context.Context, unit string) error {
	delete(m.running, unit)
	return nil
}

func (m *machine) StopWatchdogHolder(ctx context.Context) error { return m.Stop(ctx, "holder") }

func (m *machine) units() []string { return slices.Sorted(maps.Keys(m.running)) }

func (m *machine) havend(_ context.Context, path string) (doctor.Collected, error) {
	cfg, err := config.Load(path)
	if err != nil {
		return doctor.Collected{}, err
	}
	id, err := cfg.FindHost(m.Hostname)
	f := doctor.Facts{Host: id, Config: doctor.Config{SettingsInLedger: cfg.Managed(), Hosts: []doctor.Member{{Host: id}}}}
	f.Watchdog = doctor.Watchdog{Configured: cfg.Hosts[id].Fencing.Watchdog.Device, Present: []string{"/dev/watchdog0"}}
	seen := doctor.Collected{Facts: []doctor.Facts{f}}
	if m.found != nil {
		m.found(&seen)
	}
	return seen, err
}

func (m *machine) get(_ context.Context, path string, out any) error {
	if !m.running[agentUnit] || m.unhealthy {
		return errors.New("no agent answered")
	}
	name, _, _ := strings.Cut(m.Hostname, ".")
	data, err := json.Marshal(map[string]any{
		"/v1/status": client.Status{Master: "kvm-01"},
		"/v1/hosts":  []client.Host{{Host: haven.HostID(name), Registered: true, Verdict: haven.VerdictHealthy}},
		"/v1/config": client.Settings{Source: client.SourceLedger},
	}[path])
	return errors.Join(err, json.Unmarshal(data, out))
}

// files returns the content of all files by their path below the root.
func (m *machine) files() map[string]string {
	m.t.Helper()
	all := map[string]string{}
	must.NoError(m.t, filepath.WalkDir(m.root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			var data []byte
			data, err = os.ReadFile(path)
			all[strings.TrimPrefix(path, m.root+"/")] = string(data)
		}
		return err
	}))
	return all
}

func (m *machine) names() []string { return slices.Sorted(maps.Keys(m.files())) }

func (m *machine) write(name, text string) {
	m.t.Helper()
	path := filepath.Join(m.root, name)
	must.NoError(m.t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)))
}

func (m *machine) load() *config.Config {
	m.t.Helper()
	cfg, problems, _, err := config.Examine(m.Config)
	if err != nil || len(problems) > 0 {
		m.t.Fatal(err, problems)
	}
	return cfg
}

func newPlan(t *testing.T) Plan {
	t.Helper()
	return Plan{
		Cluster: "prod", Address: netip.MustParseAddr("10.0.0.11"), Store: t.TempDir(),
		BMC: "10.1.0.11", BMCUser: "haven", BMCPassword: config.NewSecret("bmc-secret"),
	}
}

func wantError(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("got %v, want an error with %q", err, text)
		}
	}
}
