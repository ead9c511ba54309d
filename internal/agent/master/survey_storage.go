package master

import (
	"context"
	"errors"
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
	// storageInterval is the minimum pause between two tests of the VMs' storage. With many VMs it is
	// storagePerVM for each.
	storageInterval = 3 * time.Second
	storagePerVM    = time.Millisecond
	// storageAtOnce is how many hosts are asked concurrently. Each answers within a second.
	storageAtOnce = 128
	// urgentAsks is enough questions in a row to see a running probe end, or count as hung.
	urgentAsks = 6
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

// testStorage asks the hosts, and reports whether any fault has appeared or ended.
func (sv *Surveyor) testStorage(ctx context.Context, m *Term, urgent []haven.HostID) bool {
	var questions []hostcheck.StorageQuestion
	sv.d.Ledger.View(func(s *ledger.State, at ledger.Position) {
		questions = m.survey.StorageQuestions(time.Now(), s, at, sv.d.Config.Current().Restart.SharedPaths, urgent)
	})
	var changed atomic.Bool
	peer.AskAll(questions, storageAtOnce, func(_ int, q hostcheck.StorageQuestion) {
		if !m.LastInput().Hosts[q.Host].Connected {
			return // It gets no VMs anyway.
		}
		for range urgentAsks {
			q.At = time.Now()
			answer, err := sv.askStorage(ctx, m, q)
			// The caller's deadline says nothing about the host.
			if ctx.Err() == nil && m.survey.RecordStorage(q, answer.Results, err == nil) {
				changed.Store(true)
			}
			if len(urgent) == 0 || !slices.ContainsFunc(answer.Results, func(r storagewatch.Result) bool { return r.State == storagewatch.Pending }) {
				break
			}
		}
		if len(urgent) > 0 {
			m.survey.DoubtStorage(q.Host)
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
	// The list is long and seldom changes, so it is sent only to a host that does not have it.
	disks := q.Disks[:min(len(q.Disks), peer.MaxStorageDisks)]
	answer, err := sv.d.Peers.TestStorage.Call(ctx, q.Host, peer.StorageRequest{Repeat: q.SHA, Term: m.Term})
	if err == nil && !answer.Repeated {
		answer, err = sv.d.Peers.TestStorage.Call(ctx, q.Host, peer.StorageRequest{Disks: disks, Term: m.Term})
	}
	if err != nil && !errors.Is(err, haven.ErrNotFound) { // For an older agent, the checks of its disks decide.
		sv.d.Log.Debug("host did not test its storage", "host", q.Host, "error", err)
		return peer.StorageAnswer{}, err
	}
	return answer, nil
}
