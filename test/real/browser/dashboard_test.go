// Package browser tests the dashboard in a real Chromium, against a real cluster in
// this process. It is a module of its own, so that nothing else depends on a browser's
// protocol. "make browser" runs it.
package browser

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/testkit/demo"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/storagebeat"
)

var pictures = flag.String("pictures", "", "`directory` for pictures of the page; empty: none are kept")

const (
	storeChild    = "store-child"
	fenceLauncher = "fence-program"
	bmcPassword   = "first-bmc-secret"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == storeChild {
		os.Exit(storagebeat.ChildMain(os.Args[2:], os.Stdin, os.Stdout))
	}
	if len(os.Args) > 1 && os.Args[1] == fenceLauncher {
		os.Exit(command.Launch(os.Args[2:], os.Environ(), os.Stderr))
	}
	if len(os.Args) > 1 && os.Args[1] == demoProgram {
		os.Exit(demo.Main(os.Args[2:], os.Stdin, os.Stdout, os.Stderr))
	}
	os.Exit(m.Run())
}

// patience is how long anything may take on a machine that is slow and busy.
const patience = 100 * time.Second

const vms = 6

// suite is one cluster and one browser, which all tests share: starting them is most of
// the work. The tests run one after the other, and each leaves the cluster whole.
type suite struct {
	cluster *minicluster.Cluster
	client  *client.Client
	browser context.Context
	program string // the fence program that the hosts allow
	// The same agents, as two people see them.
	admin, viewer *site
}

// TestDashboard looks at the page as people do.
func TestDashboard(t *testing.T) {
	s := &suite{browser: startBrowser(t)}
	s.startCluster(t)
	s.admin, s.viewer = s.site(t, "maria", pki.RoleAdmin), s.site(t, "visitor", pki.RoleViewer)
	s.whole(t)
	for _, test := range []struct {
		name string
		run  func(*suite, *testing.T)
	}{
		{"pages", (*suite).pages},
		{"keyboard", (*suite).keyboard},
		{"acts", (*suite).acts},
		{"one answer", (*suite).oneAnswer},
		{"policy", (*suite).policy},
		{"forbidden", (*suite).forbidden},
		{"login", (*suite).login},
		{"large", (*suite).large},
		{"settings of a file", (*suite).settingsOfFile},
		{"cluster settings", (*suite).clusterSettings},
		{"host settings", (*suite).hostSettings},
		{"fence program", (*suite).fenceProgram},
		{"recipients", (*suite).recipients},
		{"settings by role", (*suite).settingsByRole},
		{"contact lost", (*suite).contactLost},
		{"lifecycle", (*suite).lifecycle},
		{"cable cut", (*suite).cableCut},
		{"drill", (*suite).drill},
		{"recovery", (*suite).recovery},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(s, t) })
	}
}

// startBrowser starts Chromium with nothing of its own, which asks nobody but the page.
func startBrowser(t testing.TB) context.Context {
	t.Helper()
	options := []chromedp.ExecAllocatorOption{
		chromedp.Headless, chromedp.DisableGPU, chromedp.NoFirstRun, chromedp.NoDefaultBrowserCheck, chromedp.UserDataDir(t.TempDir()),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-background-networking", true),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-sync", true), chromedp.Flag("disable-dev-shm-usage", true),
		chromedp.IgnoreCertErrors, chromedp.WSURLReadTimeout(patience),
	}
	if os.Getuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium refuses to run as root with one.
	}
	allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	browser, end := chromedp.NewContext(allocator)
	t.Cleanup(end)
	if err := chromedp.Do(browser); err != nil {
		t.Fatalf("start Chromium: %v", err)
	}
	return browser
}

func (s *suite) startCluster(t *testing.T) {
	t.Helper()
	s.startHosts(t, 3)
}

// startHosts starts a cluster with the VMs on its first three hosts. edits are pairs of old and new text for its
// configuration.
func (s *suite) startHosts(t *testing.T, hosts int, edits ...string) {
	t.Helper()
	dir := t.TempDir()
	s.program = filepath.Join(dir, "fence-pdu")
	logs, err := os.Create(filepath.Join(dir, "agents.log"))
	if err != nil {
		t.Fatal(err)
	}
	s.cluster, err = minicluster.New(minicluster.Options{
		Hosts: hosts, Dir: dir, StoreChild: []string{"/proc/self/exe", storeChild}, Net: [2]byte{91, byte(os.Getpid())}, MemoryMiB: 16384,
		OnEvent: func(world.Event) {},
		Secrets: &minicluster.Secrets{BMC: bmcPassword, Gossip: []byte(strings.Repeat("k", 32)), Launcher: []string{"/proc/self/exe", fenceLauncher}},
		// A browser beside it keeps the machine busy: nothing here is about speed.
		Config: func(yaml string) string {
			yaml = strings.NewReplacer("detection: {", "detection: {profile: calm, ", "  action: off\n", "  action: off\n  verify_timeout: 40s\n").Replace(yaml)
			return strings.NewReplacer(edits...).Replace(yaml) + "allowed_programs: [" + s.program + "]\n"
		},
		Log: func(host haven.HostID) *slog.Logger {
			return slog.New(slog.NewTextHandler(logs, nil)).With("self", host)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		s.cluster.Close()
		if err := logs.Close(); err != nil {
			t.Error(err)
		}
	})
	if s.client, err = s.cluster.Client(); err != nil {
		t.Fatal(err)
	}
	for i := range vms {
		if _, err := s.cluster.Hosts()[i%3].Machine.UserStart(world.XML(vmID(i), vmName(i), 512)); err != nil {
			t.Fatal(err)
		}
	}
}

func vmID(i int) haven.VMID {
	return haven.VMID("00000000-0000-4000-8000-00000000000" + string(rune('1'+i)))
}

func vmName(i int) string { return "web-" + string(rune('1'+i)) }

// site is the agents' API and page as one person sees them. Contact to it can be lost.
type site struct {
	*httptest.Server
	away atomic.Bool
	// answers is everything that the agents sent to the page.
	answers transcript
}

func (s *suite) site(t *testing.T, name string, role pki.Role) *site {
	t.Helper()
	gateway, err := s.cluster.Gateway(name, role)
	if err != nil {
		t.Fatal(err)
	}
	it := &site{}
	it.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if it.away.Load() {
			panic(http.ErrAbortHandler) // The connection ends without a word.
		}
		gateway.ServeHTTP(recorded{w, &it.answers}, r)
	}))
	it.Config.ErrorLog = log.New(io.Discard, "", 0)
	it.Start()
	t.Cleanup(func() {
		it.CloseClientConnections()
		it.Close()
	})
	return it
}

func (it *site) lose(away bool) {
	it.away.Store(away)
	if away {
		it.CloseClientConnections()
	}
}

// status asks a living agent how the cluster is.
func (s *suite) status(t *testing.T) (st client.Status, err error) {
	t.Helper()
	for _, h := range s.cluster.Hosts() {
		if h.AgentRuns() {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			err = s.client.Get(ctx, h.ID, "/v1/status", &st)
			cancel()
			if err == nil && !st.Stale {
				return st, nil
			}
		}
	}
	return st, errors.Join(err, errors.New("no agent knows the master"))
}

// whole waits until every host is healthy and every VM is protected and runs.
func (s *suite) whole(t *testing.T) {
	t.Helper()
	s.until(t, "the cluster is whole", func() (bool, string) {
		st, err := s.status(t)
		return err == nil && st.Healthy && st.VMs == vms && st.Incidents == 0 && len(st.Held) == 0, st.Sentence
	})
}

// until waits for a condition of the API or the simulated hosts. cond also returns the state for the failure message.
func (s *suite) until(t *testing.T, what string, cond func() (bool, string)) {
	t.Helper()
	must.Retry(t, patience, 100*time.Millisecond, what, func() error {
		if ok, state := cond(); !ok {
			return errors.New(state)
		}
		return nil
	})
}

// slave is the host with the most VMs that is not the master.
func (s *suite) slave(t *testing.T) *minicluster.Host {
	t.Helper()
	st, err := s.status(t)
	if err != nil {
		t.Fatal(err)
	}
	others := slices.DeleteFunc(slices.Clone(s.cluster.Hosts()), func(h *minicluster.Host) bool { return h.ID == st.Master })
	return slices.MaxFunc(others, func(a, b *minicluster.Host) int { return cmp.Compare(len(s.on(a.ID)), len(s.on(b.ID))) })
}

// on lists the VMs that run on a host, in truth.
func (s *suite) on(host haven.HostID) (all []haven.VMID) {
	for i := range vms {
		if slices.Contains(s.cluster.World.RunsOn(vmID(i)), host) {
			all = append(all, vmID(i))
		}
	}
	return all
}
