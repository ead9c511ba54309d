package hostcheck

import (
	"encoding/json"
	"hash/crc32"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
)

// position returns a ledger position that changes whenever a test changes the state.
func position(s *ledger.State) ledger.Position {
	data, err := json.Marshal(s)
	if err != nil {
		panic(err)
	}
	return ledger.Position{Index: uint64(crc32.ChecksumIEEE(data))}
}

func TestIdleRoundsRecomputeNothing(t *testing.T) {
	s, first := cluster(overlayOnBase(), "a", "b")
	second := *first
	second.ID = "2"
	s.VMs[second.ID] = &second
	var sv Survey
	start, at := time.Unix(1, 0), position(s)
	asked, assessments, lists := 0, map[*haven.HostID]bool{}, map[*storagewatch.Disk]bool{}
	for now := start; now.Sub(start) < 2*metFor; now = now.Add(2 * time.Second) {
		answerStorage(&sv, now, s, "/top/a", storagewatch.OK)
		for _, q := range sv.Due(now, s, at, allHosts, nil) {
			asked += len(q.Needs)
			sv.Record(now, q, slices.Repeat([]haven.NeedCheck{{Met: haven.Yes}}, len(q.Needs)))
		}
		// A result that is computed again has a new address.
		views := map[haven.HostID]recovery.HostView{"b": {Connected: true, Observed: knowledge.Observations{ReportAt: now}}}
		assessments[&sv.Assess(s, at, views)["1"].checked[0]] = true
		lists[&sv.StorageQuestions(now, s, at, nil, nil)[0].Disks[0]] = true
	}
	// The VMs share three needs, which are due twice. Each time takes one scan to ask, and one after the answer.
	if asked != 6 || sv.round != 4 || len(assessments) != 4 || len(lists) != 1 {
		t.Errorf("300 rounds took %d questions, %d scans, %d assessments and %d disk lists; want 6, 4, 4 and 1",
			asked, sv.round, len(assessments), len(lists))
	}
}

// Reuse must delay no question and no fault by even one round.
func TestReusedResultsEqualFreshOnes(t *testing.T) {
	for seed := range uint64(100) {
		var index uint64
		fresh := randomHistory(seed, func(*ledger.State) ledger.Position {
			index++
			return ledger.Position{Index: index}
		})
		var last uint64
		reused := randomHistory(seed, func(s *ledger.State) ledger.Position {
			if sum := position(s).Index; sum != last {
				index, last = index+1, sum
			}
			return ledger.Position{Index: index}
		})
		for i := range fresh {
			if !reflect.DeepEqual(reused[i], fresh[i]) {
				t.Fatalf("seed %d, result %d:\n got %+v\nwant %+v", seed, i, reused[i], fresh[i])
			}
		}
	}
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// randomHistory returns all results of a survey during random rounds, answers and changes.
// Answers may be late, repeated or missing.
func randomHistory(seed uint64, at func(*ledger.State) ledger.Position) (results []any) {
	r, now := rand.New(rand.NewPCG(seed, 0)), time.Unix(1, 0)
	s, vm := cluster(overlayOnBase(), "a", "b")
	vm.Facts.Needs.Networks = []string{"x"}
	views := map[haven.HostID]recovery.HostView{}
	var sv Survey
	var needs []Question
	var storage []StorageQuestion
	var shared []string
	for range 300 {
		now = now.Add(pick(r, 0, 0, 1, 1, 2, time.Duration(30)) * time.Second)
		host, urgent := pick[haven.HostID](r, "a", "b"), pick(r, nil, nil, nil, nil, []haven.HostID{"a"}, []haven.HostID{"b"})
		switch r.IntN(16) {
		case 0, 1, 2, 3:
			due := sv.Due(now, s, at(s), allHosts, urgent)
			results = append(results, due)
			if len(due) > 0 {
				needs = due
			}
		case 4, 5, 6:
			check := pick(r, haven.NeedCheck{Met: haven.Yes}, haven.NeedCheck{Met: haven.No, Problem: "missing"}, haven.NeedCheck{})
			for _, q := range needs {
				sv.Record(now, q, slices.Repeat([]haven.NeedCheck{check}, len(q.Needs)))
			}
		case 7, 8:
			storage = sv.StorageQuestions(now, s, at(s), shared, urgent)
			results = append(results, storage)
		case 9, 10:
			for _, q := range storage {
				state := pick(r, storagewatch.OK, storagewatch.Missing, storagewatch.Hung, storagewatch.Pending)
				found := pick(r, nil, []storagewatch.Result{{State: state, Disks: []int{0}}})
				sv.RecordStorage(q, found, found != nil)
			}
		case 11:
			sv.DistrustUntestedStorage(host)
		case 12:
			views[host] = recovery.HostView{Connected: r.IntN(4) > 0, Capabilities: haven.HostCapabilities{Networks: pick(r, nil, []string{}, []string{"x"})}}
		case 13:
			shared = pick(r, nil, []string{"/top"})
		case 14:
			s.Hosts[host].Boot = pick[haven.BootID](r, "boot", "boot", "boot", "next", "")
		case 15:
			vm.Phase, vm.RequirementsEpoch = pick(r, ledger.PhaseOwned, ledger.PhaseOwned, ledger.PhaseFreed), pick[haven.Epoch](r, 1, 1, 1, 0)
		}
		results = append(results, sv.Assess(s, at(s), views), sv.Unmet(host), sv.StorageFaults(host))
	}
	return results
}
