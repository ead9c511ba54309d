package master

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/hostcheck"
)

// The survey is the master's regular check that other hosts have what each VM needs, such as its disks and
// networks. It lets operators learn of a problem before a host fails.

const (
	// surveyInterval is the minimum pause between two rounds. The pause grows to surveyPerVM times the number
	// of VMs, if that is longer.
	surveyInterval = 2 * time.Second
	surveyPerVM    = 2 * time.Millisecond
	// surveyAtOnce is how many hosts are asked concurrently.
	surveyAtOnce = 8
	// maxProblems limits the list in the answer about capacity.
	maxProblems = 200
)

// RunNeeds is the task that runs survey rounds.
func (sv *Surveyor) RunNeeds(ctx context.Context, m *Term) {
	Repeat(ctx, surveyInterval, func() time.Duration {
		sv.Round(ctx, m, nil)
		return surveyPerVM * time.Duration(len(m.Assessed()))
	})
}

// Round asks the hosts for the checks that are due, and then assesses where each VM could restart. urgent
// lists hosts for whose VMs the caller needs fresh results: all their checks are repeated, and their
// storage is tested.
func (sv *Surveyor) Round(ctx context.Context, m *Term, urgent []haven.HostID) {
	in := m.LastInput()
	if in == nil {
		return
	}
	var due []hostcheck.Question
	sv.d.Ledger.View(func(s *ledger.State, at ledger.Position) {
		due = m.survey.Due(time.Now(), s, at, func(id haven.HostID) bool { return in.Hosts[id].Connected }, urgent)
	})
	var storage sync.WaitGroup
	if len(urgent) > 0 {
		storage.Go(func() { sv.testStorage(ctx, m, urgent) })
	}
	peer.AskAll(due, surveyAtOnce, func(_ int, q hostcheck.Question) { sv.askHost(ctx, m, q) })
	storage.Wait()
	sv.assess(m)
}

// Recheck is a round for one VM whose policy has changed. The assessments of other VMs do not depend on that.
func (sv *Surveyor) Recheck(ctx context.Context, m *Term, id haven.VMID) {
	in := m.LastInput()
	var due []hostcheck.Question
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		due = m.survey.DueFor(time.Now(), s, id, func(host haven.HostID) bool { return in.Hosts[host].Connected })
	})
	peer.AskAll(due, surveyAtOnce, func(_ int, q hostcheck.Question) { sv.askHost(ctx, m, q) })
	if !sv.assessOne(m, id) {
		sv.assess(m)
	}
}

// assessOne replaces one VM's assessment. It returns false if the term has none yet of any VM.
func (sv *Surveyor) assessOne(m *Term, id haven.VMID) bool {
	m.assessing.Lock()
	defer m.assessing.Unlock()
	all := m.Assessed()
	if all == nil {
		return false
	}
	var next hostcheck.Assessment
	var found bool
	sv.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { next, found = m.survey.AssessOne(s, id, m.LastInput().Hosts) })
	if reflect.DeepEqual(next, all[id]) {
		return true
	}
	all = maps.Clone(all)
	delete(all, id)
	if found {
		all[id] = next
	}
	m.assessments.Store(&all)
	return true
}

func (sv *Surveyor) assess(m *Term) {
	m.assessing.Lock()
	defer m.assessing.Unlock()
	var all Assessments
	sv.d.Ledger.View(func(s *ledger.State, at ledger.Position) { all = m.survey.Assess(s, at, m.LastInput().Hosts) })
	m.assessments.Store(&all)
}

// askHost sends a host its checks in batches. After an error it skips the host until the next
// round.
func (sv *Surveyor) askHost(ctx context.Context, m *Term, q hostcheck.Question) {
	var paths, listed []haven.Need
	for _, need := range q.Needs {
		if need.Kind == hostcheck.NeedReadable {
			paths = append(paths, need)
		} else {
			listed = append(listed, need)
		}
	}
	for _, kind := range []struct {
		needs []haven.Need
		ask   func(context.Context, *Term, hostcheck.Question) ([]haven.NeedCheck, error)
	}{{listed, sv.askNeeds}, {paths, sv.askReadable}} {
		for q.Needs = range slices.Chunk(kind.needs, hostcheck.MaxNeeds) {
			ask, cancel := context.WithTimeout(ctx, vms.ExamineTimeout)
			checks, err := kind.ask(ask, m, q)
			cancel()
			if ctx.Err() != nil {
				return // the caller's deadline says nothing about the host
			}
			m.survey.Record(time.Now(), q, checks)
			if err != nil {
				sv.d.Log.Debug("host did not report its capabilities", "host", q.Host, "error", err)
				return
			}
		}
	}
}

func (sv *Surveyor) askNeeds(ctx context.Context, m *Term, q hostcheck.Question) ([]haven.NeedCheck, error) {
	request := peer.NeedsRequest{Needs: q.Needs, Term: m.Term}
	answer, err := sv.d.Peers.Needs.Call(ctx, q.Host, request)
	return answer.Checks, err
}

// askReadable checks disks with the Examine call, for VMs whose needs are not listed.
func (sv *Surveyor) askReadable(ctx context.Context, m *Term, q hostcheck.Question) ([]haven.NeedCheck, error) {
	act := recovery.CheckDisks{Host: q.Host}
	for _, need := range q.Needs {
		act.Disks = append(act.Disks, need.Name)
	}
	var done recovery.Done
	if sv.actions.CheckReadableDisks(ctx, m.Leadership, act, &done); done.Err != nil {
		return nil, done.Err
	}
	checks := make([]haven.NeedCheck, min(len(done.Readable), len(act.Disks)))
	for i := range checks {
		if checks[i].Met = done.Readable[i]; checks[i].Met == haven.No {
			checks[i] = vms.MissingDiskCheck(act.Disks[i])
		}
	}
	return checks, nil
}
