package detect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/watch/detect/diskwatch"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

const diskVM = haven.VMID("11111111-1111-4111-8111-111111111111")

// fakePool is storage whose files change when the test calls write.
type fakePool struct {
	mu    sync.Mutex
	times map[string]int64
	reads int
	rests int
	hung  bool
}

// Rest reports the first two times that a hung process remains.
func (p *fakePool) Rest() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rests++
	return p.rests > 2
}

func (p *fakePool) Written(xml []byte) ([]diskwatch.Disk, error) {
	if len(xml) == 0 {
		return nil, errors.New("empty")
	}
	return []diskwatch.Disk{{Path: string(xml)}}, nil
}

func (p *fakePool) Stat(ctx context.Context, paths []string) (found []diskwatch.StatResult) {
	p.mu.Lock()
	hung := p.hung
	p.reads++
	p.mu.Unlock()
	begun := time.Now()
	if hung {
		<-ctx.Done()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, path := range paths {
		f := diskwatch.StatResult{Path: path, Started: begun, Ended: time.Now(), Err: ctx.Err()}
		if f.Err == nil {
			f.Attr = blockio.Attr{Dev: 1, Ino: 1, MTime: p.times[path], Regular: true, FileSystem: "nfs", Shared: true}
		}
		found = append(found, f)
	}
	return found
}

func (p *fakePool) Read(ctx context.Context, paths []string) []error {
	errs := make([]error, len(paths))
	for i, path := range paths {
		p.mu.Lock()
		_, exists := p.times[path]
		hung := p.hung
		p.mu.Unlock()
		if hung {
			<-ctx.Done()
			errs[i] = ctx.Err()
		} else if !exists {
			errs[i] = fs.ErrNotExist
		}
	}
	return errs
}

func (p *fakePool) write(path string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.times[path]++
}

// newDiskProbe returns a DiskProbe with an empty ledger that reads from disks.
func newDiskProbe(disks Disks) *DiskProbe {
	return New(Deps{
		Config: config.NewLive(config.Default(config.ProfileNormal)), Disks: disks, Log: slog.New(slog.DiscardHandler),
		Clock: evidence.NewClock(), Evidence: evidence.NewStore(), Ledger: ledger.NewStore(),
	}).DiskProbe
}

// runDiskProbe returns a DiskProbe whose read loop runs until the test ends.
func runDiskProbe(t *testing.T, p *fakePool) *DiskProbe {
	t.Helper()
	a := newDiskProbe(p)
	a.Reads = newDiskReads(35*time.Second, 3)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); a.RunReads(ctx) }()
	t.Cleanup(func() { stop(); <-ended })
	return a
}

func askDiskActivity(t *testing.T, a *DiskProbe, host haven.HostID, paths ...string) peer.DiskAnswer {
	t.Helper()
	q := peer.DiskRequest{Host: host}
	for _, p := range paths {
		q.Disks = append(q.Disks, peer.WatchedDisk{VM: diskVM, Path: p})
	}
	answer, err := a.activity(q)
	if err != nil {
		t.Fatal(err)
	}
	return answer
}

// P5, P8: a neighbour keeps reading between requests. It reports activity at once, idleness only after the idle
// time, and hung storage as unknown. It ends a watch that nobody asks about.
func TestNeighbourWatchesDisksWhileItIsAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakePool{times: map[string]int64{}}
		a := runDiskProbe(t, p)
		if s := askDiskActivity(t, a, "kvm-02", "/pool/a", "/pool/b"); s.Active != haven.Unknown || s.UsableFiles != 0 {
			t.Errorf("before the first reading: %+v", s)
		}
		time.Sleep(3500 * time.Millisecond)
		p.write("/pool/b")
		time.Sleep(time.Second)
		if s := askDiskActivity(t, a, "kvm-02", "/pool/a", "/pool/b"); s.Active != haven.Yes || s.UsableFiles != 2 || s.Age.Duration() > 2*time.Second {
			t.Errorf("after a write: %+v", s)
		}
		time.Sleep(34 * time.Second)
		if s := askDiskActivity(t, a, "kvm-02", "/pool/a", "/pool/b"); s.Active != haven.Yes || s.SinceLastChange.Duration() < 32*time.Second {
			t.Errorf("34s after a write: %+v", s)
		}
		time.Sleep(4 * time.Second)
		if s := askDiskActivity(t, a, "kvm-02", "/pool/a", "/pool/b"); s.Active != haven.No || s.UnchangedFor.Duration() < 35*time.Second {
			t.Errorf("38s after a write: %+v", s)
		}

		p.mu.Lock()
		p.hung = true
		p.mu.Unlock()
		time.Sleep(20 * time.Second)
		if s := askDiskActivity(t, a, "kvm-02", "/pool/a", "/pool/b"); s.Active != haven.Unknown {
			t.Errorf("while the pool hangs: %+v", s)
		}
		p.mu.Lock()
		p.hung = false
		p.mu.Unlock()
		time.Sleep(2 * diskWatchTTL)
		p.mu.Lock()
		reads := p.reads
		p.mu.Unlock()
		time.Sleep(time.Minute)
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.reads != reads || len(a.Reads.Watches) != 0 || p.rests != 3 {
			t.Errorf("%d readings, %d watches and %d calls to Rest long after the last request", p.reads-reads, len(a.Reads.Watches), p.rests)
		}
	})
}

// P8: the master can make a neighbour watch only a limited number of hosts. A hung read for one host delays no
// other.
func TestNumberOfWatchedHostsIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &fakePool{times: map[string]int64{}, hung: true}
		a := runDiskProbe(t, p)
		for i := range maxWatched {
			askDiskActivity(t, a, haven.HostID(fmt.Sprintf("kvm-%02d", i)), "/pool/a")
		}
		if _, err := a.activity(peer.DiskRequest{Host: "kvm-99"}); !errors.Is(err, haven.ErrUnavailable) {
			t.Errorf("one host too many: %v", err)
		}
		time.Sleep(diskRoundTimeout / 2)
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.reads != maxWatched {
			t.Errorf("%d reads are in progress, want one for each of %d hosts", p.reads, maxWatched)
		}
	})
}

func TestInvalidDiskListIsRefused(t *testing.T) {
	a := newDiskProbe(nil)
	_, err := a.activity(peer.DiskRequest{Host: "kvm-02", Disks: []peer.WatchedDisk{{VM: diskVM, Path: "/pool/../etc/shadow"}}})
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != 400 || len(a.Reads.Watches) != 0 {
		t.Errorf("got %v, and %d watches", err, len(a.Reads.Watches))
	}
}

// Readings are comparable only from the same observer. A neighbour is replaced only if it cannot see the disks.
func TestDiskObserversStayUnlessTheySeeNothing(t *testing.T) {
	e := newDiskEvidence()
	now := time.Now()
	if !e.begin("kvm-05", now) || e.begin("kvm-05", now) {
		t.Fatal("want one request at a time for each host")
	}
	wantObservers := func(what string, want []haven.HostID, candidates ...haven.HostID) {
		t.Helper()
		got := e.observers("kvm-05", candidates, now)
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", what, got, want)
		}
	}
	wantObservers("at first", []haven.HostID{"kvm-01", "kvm-02"}, "kvm-01", "kvm-02", "kvm-03")
	wantObservers("in another order", []haven.HostID{"kvm-01", "kvm-02"}, "kvm-03", "kvm-02", "kvm-01")
	now = now.Add(diskBlindAfter - time.Second)
	e.record("kvm-05", "kvm-01", peer.DiskAnswer{UsableFiles: 1, Age: 100, Active: haven.Yes, SinceLastChange: 50, Why: "it writes"}, now, time.Minute)
	e.record("kvm-05", "kvm-02", peer.DiskAnswer{}, now, time.Minute)
	now = now.Add(2 * time.Second)
	wantObservers("one sees no disk", []haven.HostID{"kvm-01", "kvm-03"}, "kvm-01", "kvm-02", "kvm-03")
	wantObservers("no replacement for the one that sees no disk", []haven.HostID{"kvm-01", "kvm-02"}, "kvm-01", "kvm-02")
	wantObservers("one is gone", []haven.HostID{"kvm-02", "kvm-03"}, "kvm-02", "kvm-03")

	d := e.view("kvm-05")
	if len(d) != 2 || d[0].Observer != "kvm-01" || d[0].Active != haven.Yes || d[0].At != time.Minute-100*time.Millisecond || d[0].Quiet != 50*time.Millisecond || d[0].Why != "it writes" {
		t.Errorf("the recorded activity is %+v", d)
	}
	e.End("kvm-05")
	if !e.begin("kvm-06", now.Add(2*diskWatchTTL)) || e.view("kvm-05") != nil {
		t.Error("an ended watch is not forgotten")
	}
}

// P5: the list has the disks of every VM that the host may run. A VM whose disks cannot be observed is listed with
// the reason.
func TestDiskListCoversEveryVMTheHostMayRun(t *testing.T) {
	a := newDiskProbe(&fakePool{})
	id := func(n int) haven.VMID { return haven.VMID(fmt.Sprintf("00000000-0000-4000-8000-%012d", n)) }
	add := func(n int, owner haven.HostID, phase ledger.Phase, want ledger.Desired, xml string) {
		d, err := new(ledger.Packer).Pack([]byte(xml))
		if err != nil {
			t.Fatal(err)
		}
		a.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
			s.VMs[id(n)] = &ledger.VM{ID: id(n), Owner: owner, Phase: phase, Desired: want, Definition: d}
		})
	}
	add(1, "kvm-02", ledger.PhaseOwned, ledger.DesiredRunning, "/pool/1")
	add(2, "kvm-02", ledger.PhaseOwned, ledger.DesiredStopped, "/pool/2")
	add(3, "kvm-02", ledger.PhaseOrdered, ledger.DesiredRunning, "/pool/3")
	add(4, "kvm-02", ledger.PhaseFreed, ledger.DesiredRunning, "/pool/4")
	add(5, "kvm-01", ledger.PhaseOwned, ledger.DesiredRunning, "/pool/5")
	add(6, "kvm-02", ledger.PhaseOwned, ledger.DesiredRunning, "")
	add(7, "kvm-02", ledger.PhaseOwned, ledger.DesiredRunning, "/pool/7")
	report := func(host haven.HostID, vms ...haven.VMInfo) {
		a.d.Evidence.AddReport(&peer.Report{Host: host, Boot: "boot", Inventory: &haven.Inventory{VMs: vms, Complete: true}, InventorySHA: "sha"}, time.Now())
	}
	report("kvm-02", haven.VMInfo{ID: id(1), State: haven.VMRunning}, haven.VMInfo{ID: id(2), State: haven.VMShutOff}, haven.VMInfo{ID: id(8), State: haven.VMRunning})
	report("kvm-03", haven.VMInfo{ID: id(7), State: haven.VMRunning})

	got, partial := a.listDisks("kvm-02", a.collectOwnership("kvm-02"))
	want := []peer.WatchedDisk{
		{VM: id(1), Path: "/pool/1"},
		{VM: id(3), Path: "/pool/3"},
		{VM: id(6), Blind: "its definition cannot be read: empty"},
		{VM: id(7), Blind: "it is on kvm-03"},
		{VM: id(8), Blind: "it runs there, but is not protected or is assigned to another host"},
	}
	if partial || !slices.Equal(got, want) {
		t.Errorf("got %+v, %t\nwant %+v", got, partial, want)
	}
	for n := 100; n < 100+diskwatch.MaxDisks; n++ {
		add(n, "kvm-02", ledger.PhaseOwned, ledger.DesiredRunning, fmt.Sprintf("/pool/%d", n))
	}
	if got, partial := a.listDisks("kvm-02", a.collectOwnership("kvm-02")); len(got) != diskwatch.MaxDisks || !partial {
		t.Errorf("%d of too many disks, partial %t", len(got), partial)
	}
}
