package agent

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/agent/watch/selffence"
	"github.com/haven-ha/haven/internal/agent/watch/selffence/pill"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/testkit/must"
	"github.com/haven-ha/haven/storagebeat"
)

// fakeMailbox is a store with a mailbox for one host. Heartbeat writes to it fail.
type fakeMailbox struct {
	id storagebeat.Identity

	mu      sync.Mutex
	host    haven.HostID
	data    []byte
	last    storagebeat.Heartbeat // the last attempted write
	written []storagebeat.Pill
	err     error // returned by WritePill
}

var errReadOnly = errors.New("read-only storage")

func newFakeMailbox(host haven.HostID) *fakeMailbox {
	return &fakeMailbox{host: host, id: storagebeat.Identity{ID: storagebeat.StoreID{1}, Cluster: "prod-a"}}
}

func (b *fakeMailbox) ReadAll(context.Context) (storagebeat.Contents, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := storagebeat.Contents{Identity: b.id}
	if b.data != nil {
		c.Pills = []storagebeat.RawPill{{Host: b.host, Data: bytes.Clone(b.data)}}
	}
	return c, nil
}

func (b *fakeMailbox) Write(_ context.Context, raw storagebeat.RawHeartbeat) error {
	hb, err := storagebeat.Decode(raw.Data)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last = hb
	return errReadOnly
}

func (b *fakeMailbox) WritePill(_ context.Context, raw storagebeat.RawPill) error {
	p, err := storagebeat.DecodePillAt(b.id.ID, raw)
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err == nil {
		b.written = append(b.written, p)
	}
	return b.err
}

func (b *fakeMailbox) lastHeartbeat() storagebeat.Heartbeat {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.last
}

// putPill puts a pill into the mailbox, signed with a's key if sealed is set.
func (b *fakeMailbox) putPill(t *testing.T, a *Agent, sealed bool, change func(*storagebeat.Pill)) {
	t.Helper()
	p := storagebeat.Pill{
		Store: b.id.ID, Host: b.host, Boot: a.d.Boot, Incident: "i1", Attempt: 1, Term: haven.Term{Generation: 1, Term: 5}, By: "kvm-02",
	}
	if change != nil {
		change(&p)
	}
	var err error
	if sealed {
		p, err = p.Sealed(a.selffence.SealKeys()[0])
	}
	if err != nil {
		t.Fatal(err)
	}
	data, err := storagebeat.EncodePill(p)
	if err != nil {
		t.Fatal(err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.data = data
}

// logBuffer collects log output from several goroutines.
type logBuffer struct {
	mu  sync.Mutex
	all bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.String()
}

// runWithMailbox runs an agent that has a fakeMailbox and reaches no other host. Each attempt to reset the host is
// sent to resets.
func runWithMailbox(t *testing.T, last byte, enabled bool) (a *Agent, box *fakeMailbox, log *logBuffer, resets chan time.Time) {
	t.Helper()
	d := newDepsWithHosts(t, last, 2)
	box, log, resets = newFakeMailbox(d.Host), &logBuffer{}, make(chan time.Time, 100)
	self := d.Config.Hosts[d.Host]
	self.Fencing.PoisonPill = enabled
	d.Config.Hosts[d.Host] = self
	d.Stores = []heartbeat.Store{{Name: "nfs1", Device: box}}
	d.Hypervisor.Reset = func() error { resets <- time.Now(); return errors.New("it is a test") }
	d.Log = slog.New(slog.NewTextHandler(log, nil))
	return run(t, d), box, log, resets
}

// A host that can read its store, but cannot write to it or reach a master, resets itself on a pill for its
// current boot only. Its last heartbeat says so. A failed reset is retried until the pill is withdrawn.
func TestIsolatedHostResetsOnItsPill(t *testing.T) {
	if testing.Short() {
		t.Skip("takes half a minute in real time")
	}
	a, box, log, resets := runWithMailbox(t, 71, true)
	ignored := func(why string) {
		t.Helper()
		must.Eventually(t, 30*time.Second, "a line that says "+why, func() bool { return strings.Contains(log.String(), why) })
	}
	box.putPill(t, a, true, func(p *storagebeat.Pill) { p.Boot = "the boot before" })
	ignored("it is for boot the boot before")
	box.putPill(t, a, false, nil)
	ignored("is not signed")
	time.Sleep(pill.DefaultMasterTimeout + time.Second)
	if n := len(resets); n > 0 || a.selffence.Resetting() {
		t.Fatalf("%d resets caused by invalid pills", n)
	}
	putAt := time.Now()
	box.putPill(t, a, true, nil)
	select {
	case at := <-resets:
		if took := at.Sub(putAt); took < pill.DefaultMasterTimeout {
			t.Errorf("reset too early, after %s", took)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("the host did not reset")
	}
	if b := box.lastHeartbeat(); !b.Resetting || b.Left != haven.LeaveNone {
		t.Errorf("the last heartbeat is %+v", b)
	}
	if !a.selffence.Resetting() || !strings.Contains(log.String(), "resetting this host because of a poison pill") {
		t.Error("the reset is not reported")
	}
	select {
	case <-resets:
	case <-time.After(3 * selffence.ResetRetryDelay):
		t.Fatal("a reset that failed is not tried again")
	}
	box.putPill(t, a, true, func(p *storagebeat.Pill) { p.Withdrawn = true })
	must.Eventually(t, 30*time.Second, "the reset attempts to stop", func() bool { return !a.selffence.Resetting() })
}

// P4: a host without fencing.poison_pill ignores pills, and logs that.
func TestPillIsOffByDefault(t *testing.T) {
	if testing.Short() {
		t.Skip("takes some seconds in real time")
	}
	a, box, log, resets := runWithMailbox(t, 72, false)
	box.putPill(t, a, true, nil)
	must.Eventually(t, 30*time.Second, "the log line about the ignored pill", func() bool { return strings.Contains(log.String(), "fencing.poison_pill is off for this host") })
	time.Sleep(pill.DefaultMasterTimeout + time.Second)
	if n := len(resets); n > 0 || a.selffence.Resetting() {
		t.Errorf("%d resets", n)
	}
}

// P3: a delegate writes a pill only for the current master, and asks that master right before.
func TestDelegateWritesPillsOnlyForTheMaster(t *testing.T) {
	d := newDepsWithHosts(t, 73, 2)
	box := newFakeMailbox(d.Host)
	d.Stores = []heartbeat.Store{{Name: "nfs1", Device: box}}
	a := run(t, d)
	q := peer.LeavePillRequest{Host: "kvm-02", Boot: "b", Incident: "i", Attempt: 1, Term: haven.Term{Generation: 1, Term: 1}}
	if ans, err := a.fence.ServeLeavePill(t.Context(), "kvm-02", q); !errors.Is(err, haven.ErrNotMaster) {
		t.Errorf("request from a host that is not the master: %+v, %v", ans, err)
	}
	if ans, err := a.fence.ServeConfirmPill(t.Context(), "kvm-02", peer.PillRequest{Boot: "b", Incident: "i", Attempt: 1}); !errors.Is(err, haven.ErrNotMaster) {
		t.Errorf("confirmation by a host that is not the master: %+v, %v", ans, err)
	}
	if len(box.written) > 0 {
		t.Errorf("wrote %+v", box.written)
	}
	// The pill is signed, and names the delegate as its writer.
	must.Eventually(t, 30*time.Second, "the store to be read", func() bool { return !a.heartbeat.Monitors()[0].Mailbox().Read.IsZero() })
	p := a.fence.WritePillLocally(t.Context(), storagebeat.Pill{Host: "kvm-02", Boot: "b", Incident: "i", Attempt: 1, Term: q.Term})
	if len(p.Stores) != 1 || p.Open || len(box.written) != 1 {
		t.Fatalf("%+v, %+v", p, box.written)
	}
	if w := box.written[0]; w.By != d.Host || w.Host != "kvm-02" || !w.SealedBy(a.selffence.SealKeys()...) {
		t.Errorf("wrote %+v", w)
	}
	for name, tc := range map[string]struct {
		err  error
		open bool
	}{
		"no mailbox":      {storagebeat.ErrNoMailbox, false},
		"a newer pill":    {storagebeat.ErrNewerPill, false},
		"a write timeout": {storagebeat.ErrTimeout, true},
	} {
		box.err = tc.err
		p := a.fence.WritePillLocally(t.Context(), storagebeat.Pill{Host: "kvm-02", Boot: "b", Incident: "i", Attempt: 1, Term: q.Term})
		if len(p.Stores) != 0 || len(p.Failed) != 1 || p.Open != tc.open {
			t.Errorf("%s: %+v", name, p)
		}
	}
}
