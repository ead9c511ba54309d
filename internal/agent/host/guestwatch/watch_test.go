package guestwatch

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
)

const client = "52:54:00:00:00:99"

var br0 = haven.GuestNetwork{Kind: haven.NetworkBridge, Name: "br0"}

func macOf(id haven.VMID) string { return "mac-of-" + string(id) }

func vm(id haven.VMID, state haven.VMState) haven.VMInfo {
	return haven.VMInfo{ID: id, Name: "name-of-" + string(id), State: state, MACs: macOf(id)}
}

// site is everything around a Watcher: libvirt, the observer and the master.
type site struct {
	t *testing.T
	w *Watcher

	mu        sync.Mutex
	inventory haven.Inventory
	// silent guests get no traffic, and hung ones have a QEMU that does not answer. Others talk to client.
	silent, hung bool
	// stuck, if set, blocks the observer until it is closed, whatever its context says.
	stuck       chan struct{}
	records     map[haven.VMID]gueststatus.Record
	absent      map[string]gueststatus.Absence
	masterHangs bool

	sampled     []haven.VMID
	local       []string
	requests    []peer.GuestRecordsRequest
	fullAnswers int
	wakeups     int
	closed      bool
	log         bytes.Buffer
}

// start runs a Watcher until the test ends. Afterwards the test's clock is just past the watcher's ticks.
func start(t *testing.T, vms ...haven.VMInfo) *site {
	s := &site{t: t, inventory: haven.Inventory{Complete: true, VMs: vms}, records: map[haven.VMID]gueststatus.Record{}}
	s.w = New(Deps{
		Boot: "boot", Log: slog.New(slog.NewTextHandler(&s.log, nil)), Observer: s, AskMaster: s.answer,
		Inventory: func() (inv haven.Inventory) {
			s.do(func() { inv = s.inventory })
			return inv
		},
		ReportSoon: func() { s.do(func() { s.wakeups++ }) },
	})
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.w.Run(t.Context())
	}()
	t.Cleanup(func() {
		<-done
		if !s.closed {
			t.Error("the observer was not closed")
		}
	})
	s.wait(time.Millisecond)
	return s
}

func (s *site) do(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// wait lets the watcher run. Between two calls it is idle, so a test may read the site's fields without the lock.
func (s *site) wait(d time.Duration) {
	s.do(func() {}) // This orders those reads before the watcher's next writes, which a sleep does not.
	time.Sleep(d)
	synctest.Wait()
}

func (s *site) answer(ctx context.Context, q peer.GuestRecordsRequest) (peer.GuestRecords, error) {
	answer := peer.GuestRecords{Records: map[haven.VMID]gueststatus.Record{}}
	hangs := false
	s.do(func() {
		s.requests = append(s.requests, q)
		hangs = s.masterHangs
		answer.AbsentSenders = s.absent
		for _, id := range q.VMs {
			answer.Records[id] = s.records[id]
		}
	})
	if hangs {
		<-ctx.Done()
		return peer.GuestRecords{}, ctx.Err()
	}
	answer.SHA = evidence.Fingerprint(answer)
	if answer.SHA == q.SHA {
		return peer.GuestRecords{SHA: q.SHA}, nil
	}
	s.do(func() { s.fullAnswers++ })
	return answer, nil
}

func (s *site) Sample(_ context.Context, vms []haven.VMID, local []string) map[haven.VMID]gueststatus.Sample {
	samples := map[haven.VMID]gueststatus.Sample{}
	var stuck chan struct{}
	s.do(func() {
		stuck = s.stuck
		for _, id := range vms {
			nic := gueststatus.Interface{MAC: macOf(id), Network: br0, Attached: haven.Yes, Watched: slices.Contains(s.sampled, id)}
			if !s.silent && !slices.Contains(local, client) {
				nic.Traffic = gueststatus.Traffic{Sent: true, ReceivedFrom: []gueststatus.Peer{{Family: gueststatus.IPv4, MAC: client}}}
			}
			samples[id] = gueststatus.Sample{QEMUAnswers: haven.TriOf(!s.hung), Interfaces: []gueststatus.Interface{nic}, InterfacesKnown: true}
		}
		s.sampled = vms
		s.local = local
	})
	if stuck != nil {
		<-stuck
	}
	return samples
}

func (s *site) Close() error {
	s.do(func() { s.closed = true })
	return nil
}

func (s *site) report(id haven.VMID) gueststatus.Report {
	reports, _ := s.w.Reports()
	for _, r := range reports {
		if r.VM == id {
			return r
		}
	}
	return gueststatus.Report{}
}

func (s *site) wantState(id haven.VMID, want gueststatus.State) {
	s.t.Helper()
	got := s.report(id).Status
	if got.State != want {
		s.t.Fatalf("%s has the status %+v, want %s", id, got, want.Label())
	}
}

// arrived returns the record of a VM that has just migrated, and had traffic from client.
func arrived(id haven.VMID) gueststatus.Record {
	flow := gueststatus.Flow{
		Path: gueststatus.Path{Network: br0, Family: gueststatus.IPv4}, MAC: macOf(id), Gap: 10 * time.Second, Peers: []string{client},
	}
	return gueststatus.Record{Epoch: 2, Move: gueststatus.Migrated, Baseline: gueststatus.Baseline{Sends: true, Flows: []gueststatus.Flow{flow}}}
}

func TestWhichVMsAreSampled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		managed := vm("managed", haven.VMRunning)
		managed.Manager = haven.ManagerNova
		s := start(t, vm("web", haven.VMRunning), vm("off", haven.VMShutOff), managed, vm("incoming", haven.VMIncoming), vm("exempt", haven.VMRunning))
		s.do(func() { s.records["exempt"] = gueststatus.Record{Exempt: true} })
		for range 3 {
			s.wait(gueststatus.SampleInterval)
			if want := []haven.VMID{"incoming", "web"}; !slices.Equal(s.sampled, want) {
				t.Errorf("sampled %v, want %v", s.sampled, want)
			}
		}
		if want := []string{macOf("exempt"), macOf("incoming"), macOf("managed"), macOf("web")}; !slices.Equal(s.local, want) {
			t.Errorf("the local addresses are %v, want %v", s.local, want)
		}
		reports, _ := s.w.Reports()
		if len(reports) != 3 || reports[0].VM != "exempt" || !strings.Contains(reports[0].Status.Detail, "ignore") {
			t.Errorf("the reports are %+v", reports)
		}
		s.wantState("web", gueststatus.Working)
		s.wantState("incoming", gueststatus.Unknown)
	})
}

func TestNothingIsSampledBeforeAMasterHasAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, vm("web", haven.VMRunning))
		s.do(func() { s.masterHangs = true })
		s.wait(time.Minute + askTimeout)
		if len(s.sampled) > 0 {
			t.Errorf("sampled %v, which may be exempt", s.sampled)
		}
	})
}

func TestHostWithoutVMsAsksAndReportsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		s.wait(time.Minute)
		reports, sha := s.w.Reports()
		if len(s.requests) > 0 || s.wakeups > 0 || len(reports) > 0 || sha != "" {
			t.Errorf("%d requests, %d wake-ups, and the reports %v with the digest %q", len(s.requests), s.wakeups, reports, sha)
		}
	})
}

func TestOnlyChangesAreSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, vm("web", haven.VMRunning))
		s.do(func() { s.records["web"] = gueststatus.Record{Epoch: 1} })
		s.wait(time.Minute)
		_, before := s.w.Reports()
		s.do(func() { s.wakeups = 0 })
		s.wait(time.Hour)
		_, after := s.w.Reports()
		if after != before || s.wakeups != 0 || s.fullAnswers != 1 {
			t.Errorf("the digest went from %q to %q, with %d wake-ups and %d full answers", before, after, s.wakeups, s.fullAnswers)
		}
		last := s.requests[len(s.requests)-1]
		if last.Boot != "boot" || !slices.Equal(last.Senders, []string{client}) || s.report("web").Epoch != 1 {
			t.Errorf("the last request is %+v, and the report %+v", last, s.report("web"))
		}

		s.do(func() { s.hung = true })
		s.wait(15 * time.Second)
		s.wantState("web", gueststatus.NotWorking)
		if s.wakeups != 1 || strings.Count(s.log.String(), "a guest does not work") != 1 {
			t.Errorf("%d wake-ups, and the log:\n%s", s.wakeups, &s.log)
		}
	})
}

func TestStuckObserverLeavesGuestsUnknown(t *testing.T) {
	for _, hung := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := start(t, vm("web", haven.VMRunning))
			s.do(func() { s.hung = hung })
			s.wait(time.Minute)
			before := s.report("web").Status
			release := make(chan struct{})
			s.do(func() { s.stuck = release })
			s.wait(maxAge)
			reports, sha := s.w.Reports()
			if before.State == gueststatus.Unknown || len(reports) > 0 || sha != "" {
				t.Errorf("after %+v, the reports are %+v with the digest %q", before, reports, sha)
			}
			close(release)
			s.wait(time.Minute)
			s.wantState("web", before.State)
		})
	}
}

func TestGuestsAreWatchedWhileLibvirtDoesNotListThem(t *testing.T) {
	for name, inv := range map[string]haven.Inventory{
		"libvirt hangs":        {Why: "timed out"},
		"its state is unknown": {Complete: true, VMs: []haven.VMInfo{vm("web", haven.VMUnknown)}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := start(t, vm("web", haven.VMRunning))
				s.wait(time.Minute)
				s.do(func() {
					s.inventory = inv
					s.hung = true
				})
				s.wait(time.Minute)
				s.wantState("web", gueststatus.NotWorking)

				s.do(func() { s.inventory = haven.Inventory{Complete: true} })
				s.wait(gueststatus.SampleInterval)
				reports, _ := s.w.Reports()
				if len(reports) > 0 || len(s.sampled) > 0 {
					t.Errorf("the VM is gone, but %v is sampled and %+v reported", s.sampled, reports)
				}
			})
		})
	}
}

func TestVerificationOfAGuestWithoutTraffic(t *testing.T) {
	neighbour := vm("client", haven.VMRunning)
	neighbour.MACs = client
	for _, tc := range []struct {
		name   string
		change func(*site)
		want   gueststatus.Result
	}{
		{"it is cut off", func(*site) {}, gueststatus.ResultCutOff},
		{"its client is a neighbour", func(s *site) { s.inventory.VMs = append(s.inventory.VMs, neighbour) }, gueststatus.ResultCannotTell},
		{"its client is down", func(s *site) { s.absent = map[string]gueststatus.Absence{client: gueststatus.Gone} }, gueststatus.ResultCannotTell},
		{"the host is isolated", func(s *site) { s.masterHangs = true }, ""},
		{"it is paused", func(s *site) { s.inventory.VMs = []haven.VMInfo{vm("web", haven.VMPaused)} }, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := start(t, vm("web", haven.VMRunning))
				s.do(func() {
					s.records["web"] = arrived("web")
					s.silent = true
				})
				s.wait(gueststatus.SampleInterval)
				s.do(func() { tc.change(s) })
				s.wait(time.Minute)
				got := s.report("web")
				if got.Result != tc.want || got.Epoch != 2 {
					t.Errorf("got %+v, want the result %q", got, tc.want)
				}
			})
		})
	}
}

func TestRecordIsNotAppliedToTheNextRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t, vm("web", haven.VMRunning))
		s.do(func() { s.records["web"] = arrived("web") })
		s.wait(time.Minute)
		s.do(func() {
			s.inventory.VMs = []haven.VMInfo{vm("web", haven.VMCrashed)}
			s.masterHangs = true
		})
		s.wait(gueststatus.SampleInterval)
		s.do(func() { s.inventory.VMs = []haven.VMInfo{vm("web", haven.VMRunning)} })
		s.wait(time.Minute)
		got := s.report("web")
		if got.VM != "web" || got.Epoch != 0 || got.Result != "" {
			t.Errorf("got %+v, want a report without an epoch", got)
		}
	})
}
