package master

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/hostcheck"
)

const (
	// storageInterval is the minimum pause between two tests of the VMs' storage. The pause grows to
	// storagePerVM times the number of VMs, if that is longer.
	storageInterval = 3 * time.Second
	storagePerVM    = time.Millisecond
	// storageAtOnce is how many hosts are asked concurrently. Each answers within a second.
	storageAtOnce = 128
	// maxPendingPolls is how many times in a row a host is asked while it answers that its test is still pending.
	// That takes long enough for the test either to finish or to be reported as hung.
	maxPendingPolls = 6
)

// RunStorage has the hosts test the VMs' storage. It is a task of its own, because hung storage
// would delay the other checks.
func (sv *Surveyor) RunStorage(ctx context.Context, m *Term) {
	Repeat(ctx, storageInterval, func() time.Duration {
		if sv.testStorage(ctx, m, nil) {
			sv.assess(m)
		}
		return storagePerVM * time.Duration(len(m.Assessed()))
	})
}

// testStorage has each connected host test its access to the VMs' disks, and reports whether any fault has
// appeared or ended. urgent lists the hosts for whose VMs the caller needs fresh results. If there are
// any, pending tests are awaited instead of being left to the next round.
func (sv *Surveyor) testStorage(ctx context.Context, m *Term, urgent []haven.HostID) bool {
	var questions []hostcheck.StorageQuestion
	sv.d.Ledger.View(func(s *ledger.State, at ledger.Position) {
		questions = m.survey.StorageQuestions(time.Now(), s, at, sv.d.Config.Current().Restart.SharedPaths, urgent)
	})
	var changed atomic.Bool
	peer.AskAll(questions, storageAtOnce, func(_ int, q hostcheck.StorageQuestion) {
		if !m.LastInput().Hosts[q.Host].Connected {
			return // No VM would be placed on this host anyway.
		}
		for range maxPendingPolls {
			q.At = time.Now()
			answer, err := sv.askStorage(ctx, m, q)
			// A call that was cut short by the caller's deadline is not the host's fault, and is not recorded.
			if ctx.Err() == nil && m.survey.RecordStorage(q, answer.Results, err == nil) {
				changed.Store(true)
			}
			if len(urgent) == 0 || !slices.ContainsFunc(answer.Results, func(r storagewatch.Result) bool { return r.State == storagewatch.Pending }) {
				break
			}
		}
		if len(urgent) > 0 {
			// If the test still has no result, stop assuming that this host's storage works.
			m.survey.DistrustUntestedStorage(q.Host)
		}
	})
	return changed.Load()
}

func (sv *Surveyor) askStorage(ctx context.Context, m *Term, q hostcheck.StorageQuestion) (peer.StorageAnswer, error) {
	if len(q.Disks) == 0 {
		return peer.StorageAnswer{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, vms.ExamineTimeout)
	defer cancel()
	// The list of disks is long and seldom changes. So the first call sends only its hash, which asks the host
	// to test the same list as before. The list itself follows if the host does not have it.
	disks := q.Disks[:min(len(q.Disks), peer.MaxStorageDisks)]
	answer, err := sv.d.Peers.TestStorage.Call(ctx, q.Host, peer.StorageRequest{PreviousDisksSHA: q.SHA, Term: m.Term})
	if err == nil && !answer.Repeated {
		answer, err = sv.d.Peers.TestStorage.Call(ctx, q.Host, peer.StorageRequest{Disks: disks, Term: m.Term})
	}
	if err != nil {
		sv.d.Log.Debug("host did not test its storage", "host", q.Host, "error", err)
		return peer.StorageAnswer{}, err
	}
	return answer, nil
}
