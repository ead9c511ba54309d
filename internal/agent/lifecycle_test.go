package agent

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/watch/detect"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/obs/prom"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/internal/testkit/world"
	"github.com/haven-ha/haven/vmrestart"
)

// newDeps returns the dependencies of one agent of two on loopback, without a store or a BMC. last is the last
// byte of its address.
func newDeps(t *testing.T, last byte) Deps {
	t.Helper()
	return newDepsWithHosts(t, last, 2)
}

// newDepsWithHosts is newDeps for a given number of configured hosts. The other hosts do not run.
func newDepsWithHosts(t testing.TB, last byte, hosts int) Deps {
	t.Helper()
	dir := t.TempDir()
	addr := netip.AddrFrom4([4]byte{127, byte(os.Getpid()>>8) | 1, byte(os.Getpid()), last})
	cfg, err := config.Parse("test.yaml", fmt.Appendf(nil, `
cluster: prod-a
data_dir: %[1]s
bootstrap_expect: %[3]d
gossip: {port: 7946, key_file: %[1]s/gossip.key}
api: {port: 7947, ca_file: %[1]s/ca.pem, cert_file: %[1]s/host.pem, key_file: %[1]s/host.key}
helper: {port: 8443, cert_file: %[1]s/host.pem, key_file: %[1]s/host.key, username: haven, password_file: %[1]s/helper.password}
fencing: {action: none}
hosts:
  kvm-01: {address: %[2]s}
%[4]s
`, dir, addr, hosts/2+1, strings.Repeat("  kvm-02: {address: 127.0.0.99}\n", hosts-1)))
	if err != nil {
		t.Fatal(err)
	}
	ca, err := pki.NewCA("prod-a", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.IssueHost("kvm-01", []netip.Addr{addr}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	creds, err := pki.NewCredentials("prod-a", ca.Pair().Cert, pair)
	if err != nil {
		t.Fatal(err)
	}
	machine := world.New(func(string) {}).Add("kvm-01", 4096)
	machine.PowerOn()
	_, boot := machine.On()
	d := Deps{
		Config: cfg, Host: "kvm-01", Boot: boot, Version: "test", Net: netx.Real{}, Credentials: creds,
		GossipKeys: []cluster.Key{make([]byte, 32)}, Raft: election.DirStorage(filepath.Join(dir, "raft")),
		Journal:  vmrestart.FileJournal{Path: filepath.Join(dir, "orders.json")},
		Boottime: uptime(), Metrics: prom.NewMetrics(), Log: slog.New(slog.DiscardHandler),
	}
	d.State, d.Incarnation = haven.StateID(rand.Text()), 1
	AttachFakeHost(&d, machine)
	return d
}

// awaitNoLeaks waits until the numbers of goroutines and open files are no higher than before. Goroutines take a
// moment to exit.
func awaitNoLeaks(t *testing.T, goroutines, files int) {
	t.Helper()
	var g, f int
	for range 200 {
		runtime.Gosched()
		g, f = runtime.NumGoroutine(), openFiles(t)
		if g <= goroutines && f <= files {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	buf := make([]byte, 1<<20)
	t.Fatalf("%d goroutines and %d files before, %d and %d after:\n%s", goroutines, files, g, f, buf[:runtime.Stack(buf, true)])
}

func openFiles(t *testing.T) int {
	t.Helper()
	all, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(all)
}

// New closes whatever it opened before it failed, above all the port, which the next attempt needs.
func TestFailedNewLeaksNothing(t *testing.T) {
	tests := []struct {
		name   string
		damage func(t *testing.T, d *Deps)
	}{
		{"a host that is not configured", func(_ *testing.T, d *Deps) { d.Host = "kvm-09" }},
		{"a damaged order journal", func(t *testing.T, d *Deps) {
			path := filepath.Join(t.TempDir(), "orders.json")
			if err := os.WriteFile(path, []byte("{"), 0o600); err != nil {
				t.Fatal(err)
			}
			d.Journal = vmrestart.FileJournal{Path: path}
		}},
		{"no gossip key", func(_ *testing.T, d *Deps) { d.GossipKeys = nil }},
		{"a gossip port in use", func(t *testing.T, d *Deps) {
			self, _ := d.Config.Host(d.Host)
			l, err := net.Listen("tcp", members.HostPort(self.Address, d.Config.Gossip.Port))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = l.Close() })
		}},
		{"a store without a name", func(_ *testing.T, d *Deps) { d.Stores = []heartbeat.Store{{}} }},
		{"a Raft directory that is a file", func(t *testing.T, d *Deps) {
			path := filepath.Join(t.TempDir(), "raft")
			if err := os.WriteFile(path, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			d.Raft = election.DirStorage(path)
		}},
	}
	for i, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			good := newDeps(t, byte(10+i))
			goroutines, files := runtime.NumGoroutine(), openFiles(t)
			bad := good
			bad.Metrics = prom.NewMetrics()
			t.Run("broken", func(t *testing.T) {
				tt.damage(t, &bad)
				if _, err := New(bad); err == nil {
					t.Fatal("New did not fail")
				}
			})
			awaitNoLeaks(t, goroutines, files)
			a, err := New(good)
			if err != nil {
				t.Fatalf("the next try: %v", err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if err := a.Run(ctx); err != nil {
				t.Errorf("Run with a context that has ended: %v", err)
			}
			awaitNoLeaks(t, goroutines, files)
		})
	}
}

// P8: starting and stopping an agent repeatedly leaks no goroutine and no file.
func TestRestartedAgentLeaksNothing(t *testing.T) {
	d := newDeps(t, 50)
	var goroutines, files int
	for i := range 20 {
		d.Metrics = prom.NewMetrics()
		a, err := New(d)
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- a.Run(ctx) }()
		for a.detect.Loop.Result.Load() == nil { // Wait for the first detector result.
			time.Sleep(time.Millisecond)
		}
		if i%3 == 0 { // There is no peer and no master to notify.
			leaveCtx, cancel := context.WithTimeout(ctx, 6*time.Second)
			if err := a.Leave(leaveCtx, haven.LeaveStopped); err != nil {
				t.Errorf("leave: %v", err)
			}
			cancel()
		}
		stop()
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			goroutines, files = runtime.NumGoroutine(), openFiles(t)
		}
	}
	awaitNoLeaks(t, goroutines, files)
}

// run runs an agent until the test ends.
func run(t testing.TB, d Deps) *Agent {
	t.Helper()
	a, err := New(d)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return a
}

// P6, P8: during a slow commit the master keeps evaluating hosts, and its loop does not lag. Otherwise every slow
// commit would make it an unreliable observer, and undo confirmed verdicts.
func TestDetectorDoesNotWaitForCommits(t *testing.T) {
	d := newDepsWithHosts(t, 60, 1)
	blocked, free := make(chan struct{}), make(chan struct{})
	var once sync.Once
	d.Applied = func(ledger.Position, []byte, []error) {
		once.Do(func() {
			close(blocked)
			<-free
		})
	}
	a := run(t, d)
	defer close(free)
	<-blocked                               // The master is now waiting for the ledger's first entry.
	deadline := time.After(4 * time.Second) // A commit times out after five seconds.
	seen := map[*detect.Result]bool{}
	for len(seen) < 10 {
		seen[a.detect.Loop.Result.Load()] = true
		select {
		case <-deadline:
			t.Fatalf("only %d detector results during a commit", len(seen))
		case <-time.After(10 * time.Millisecond):
		}
	}
	if ok := a.detect.Loop.Lag.OK(); ok != haven.Yes {
		t.Errorf("the loop is on time: got %s, want yes", ok)
	}
}

// P4: only a fresh detector result for the same boot allows a power command.
func TestPowerCommandNeedsFreshVerdictOfSameBoot(t *testing.T) {
	now := time.Now()
	action := recovery.Fence{Host: "kvm-02", Boot: "b2"}
	tests := []struct {
		name    string
		verdict haven.Verdict
		boot    haven.BootID
		host    haven.HostID
		age     time.Duration
		want    bool
	}{
		{"dead by its BMC", haven.VerdictDead, "b2", "kvm-02", 0, true},
		{"failed, but the detector withholds it", haven.VerdictFailed, "b2", "kvm-02", 0, false},
		{"came back", haven.VerdictHealthy, "b2", "kvm-02", 0, false},
		{"unknown", haven.VerdictUnknown, "b2", "kvm-02", 0, false},
		{"in another boot", haven.VerdictDead, "b1", "kvm-02", 0, false},
		{"another host", haven.VerdictDead, "b2", "kvm-03", 0, false},
		{"an old result", haven.VerdictDead, "b2", "kvm-02", 2 * time.Second, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			j := &detect.Result{
				At: now.Add(-tt.age), Boots: map[haven.HostID]haven.BootID{tt.host: tt.boot}, Hosts: map[haven.HostID]int{tt.host: 0},
				Output: detector.Output{Hosts: []detector.HostResult{{Host: tt.host, Verdict: tt.verdict}}},
			}
			if err := j.CheckStillFailed(now, action); (err == nil) != tt.want {
				t.Errorf("%v, want it allowed: %t", err, tt.want)
			}
		})
	}
	if (*detect.Result)(nil).CheckStillFailed(now, action) == nil {
		t.Error("allowed without a detector result")
	}
}

// P8: a component that never stops does not block the exit of the process.
func TestShutdownIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start, stuck := time.Now(), make(chan struct{})
		if finishesWithin(shutdownTimeout, func() { <-stuck }) {
			t.Error("a blocked function is reported as finished")
		}
		if took := time.Since(start); took != shutdownTimeout {
			t.Errorf("it took %s", took)
		}
		close(stuck)
		if !finishesWithin(shutdownTimeout, func() {}) {
			t.Error("a finished function is reported as blocked")
		}
	})
}

// awaitMaster waits until the agent is the master and ready.
func awaitMaster(t testing.TB, a *Agent) {
	t.Helper()
	must.Eventually(t, time.Minute, "the agent to become the master", a.consensus.IsMaster)
}

// uptime returns the boot clock of a host that has been up for an hour.
func uptime() func() time.Duration {
	start := time.Now()
	return func() time.Duration { return time.Hour + time.Since(start) }
}
