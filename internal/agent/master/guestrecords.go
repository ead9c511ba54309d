package master

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// ServeGuestRecords tells a host what it needs to know in order to evaluate its guests.
func (sv *Server) ServeGuestRecords(_ context.Context, from haven.HostID, q peer.GuestRecordsRequest) (peer.GuestRecords, error) {
	m := sv.reconciler.CurrentTerm()
	if m == nil || m.LastInput() == nil {
		return peer.GuestRecords{}, haven.ErrNotMaster
	}
	in := m.LastInput()
	cfg := recovery.Config{NetworkLost: sv.d.Config.Current().Response.NetworkLost.Action}
	answer := peer.GuestRecords{Records: make(map[haven.VMID]gueststatus.Record, len(q.VMs))}
	var absent map[string]gueststatus.Absence
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, id := range q.VMs {
			answer.Records[id] = recovery.GuestRecord(s, id, recovery.HostBoot{Host: from, Boot: q.Boot}, in, &cfg)
		}
		absent = m.absentSenders.get(s, in)
	})
	answer.AbsentSenders = absentAmong(q.Senders, answer.Records, absent)
	answer.SHA = evidence.Fingerprint(answer)
	if answer.SHA == q.SHA {
		return peer.GuestRecords{SHA: q.SHA}, nil
	}
	return answer, nil
}

// absentAmong returns those of the given senders, and of the senders in the baselines, that are absent.
func absentAmong(
	senders []string, records map[haven.VMID]gueststatus.Record, absent map[string]gueststatus.Absence,
) map[string]gueststatus.Absence {
	all := slices.Clone(senders)
	for _, r := range records {
		for _, f := range slices.Concat(r.Baseline.Flows, r.Baseline.Silent) {
			all = append(all, f.Peers...)
		}
	}
	found := map[string]gueststatus.Absence{}
	for _, mac := range all {
		if why := absent[mac]; why != "" {
			found[mac] = why
		}
	}
	return found
}

// absentSenders caches recovery.AbsentSenders, which reads every VM of the cluster, for all hosts that ask within one
// sample interval. The zero value is ready for concurrent use.
type absentSenders struct {
	mu   sync.Mutex
	at   time.Time
	macs map[string]gueststatus.Absence // never modified
}

func (a *absentSenders) get(s *ledger.State, in *recovery.Input) map[string]gueststatus.Absence {
	a.mu.Lock()
	defer a.mu.Unlock()
	if time.Since(a.at) >= gueststatus.SampleInterval {
		a.at = time.Now()
		a.macs = recovery.AbsentSenders(s, in)
	}
	return a.macs
}
