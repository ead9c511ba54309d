package hostcheck

import (
	"fmt"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// overlayOnBase is a VM that writes to /top/a and reads /base/a.
func overlayOnBase() haven.VMNeeds {
	return haven.VMNeeds{
		Host:   []haven.Need{{Kind: haven.NeedDisk, Name: "/base/a"}, {Kind: haven.NeedDisk, Name: "/top/a"}, {Kind: haven.NeedMedium, Name: "/iso/a"}},
		Writes: []haven.WritableDisk{{Name: "/top/a"}},
	}
}

// answerStorage has every host report a state for one disk, if it is asked about it.
func answerStorage(sv *Survey, now time.Time, s *ledger.State, disk string, state storagewatch.State, shared ...string) {
	for _, q := range sv.StorageQuestions(now, s, position(s), shared, nil) {
		r := storagewatch.Result{State: state, Disks: []int{-1, len(q.Disks)}} // Bad indexes are ignored.
		for i, d := range q.Disks {
			if d.Path == disk {
				r.Disks = append(r.Disks, i)
			}
		}
		sv.RecordStorage(q, []storagewatch.Result{r}, true)
	}
}

func TestOnlyStorageFaultsThatAffectTheVMCount(t *testing.T) {
	for _, tt := range []struct {
		disk      string
		state     storagewatch.State
		shared    []string
		want      client.FailoverState
		unhealthy bool
	}{
		{"/top/a", storagewatch.ReadOnly, nil, client.FailoverBlocked, true},
		{"/base/a", storagewatch.ReadOnly, nil, client.FailoverReady, false},
		{"/base/a", storagewatch.Failing, nil, client.FailoverBlocked, true},
		{"/top/a", storagewatch.Slow, nil, client.FailoverBlocked, true},
		{"/iso/a", storagewatch.Hung, nil, client.FailoverReady, false},
		{"/top/a", storagewatch.Missing, nil, client.FailoverReady, false},
		{"/top/a", storagewatch.Pending, nil, client.FailoverReady, false},
		{"/top/a", storagewatch.ReadOnly, []string{"/top"}, client.FailoverReady, true},
	} {
		s, _ := cluster(overlayOnBase(), "a", "b")
		var sv Survey
		answer(&sv, time.Unix(1, 0), s, map[haven.HostID]haven.Tri{"b": haven.Yes})
		answerStorage(&sv, time.Unix(3, 0), s, tt.disk, tt.state, tt.shared...)
		answerStorage(&sv, time.Unix(2, 0), s, tt.disk, storagewatch.OK) // An older answer arrives late.
		a := sv.Assess(s, position(s), map[haven.HostID]recovery.HostView{"a": {Connected: true}})["1"]
		if a.State != tt.want || (a.OwnStorage.Problem != "") != tt.unhealthy {
			t.Errorf("%+v: assessed as %+v", tt, a)
		}
		s.Hosts["b"].Boot = "next"
		if sv.Due(time.Unix(4, 0), s, position(s), allHosts, nil); len(sv.StorageFaults("b")) > 0 {
			t.Errorf("%+v: the fault outlives a reboot", tt)
		}
	}
}

func TestPendingStorageCheckKeepsTheLastResult(t *testing.T) {
	s, _ := cluster(overlayOnBase(), "a", "b")
	var sv Survey
	now := time.Unix(1, 0)
	answer(&sv, now, s, map[haven.HostID]haven.Tri{"b": haven.Yes})
	step := func(after time.Duration, state storagewatch.State, want client.FailoverState, unhealthy bool) {
		t.Helper()
		now = now.Add(after)
		answerStorage(&sv, now, s, "/top/a", state)
		if a := sv.Assess(s, position(s), map[haven.HostID]recovery.HostView{"a": {Connected: true}})["1"]; a.State != want || (a.OwnStorage.Problem != "") != unhealthy {
			t.Errorf("assessed as %+v", a)
		}
	}
	step(0, storagewatch.Pending, client.FailoverReady, false)
	sv.DistrustUntestedStorage("b")
	step(0, storagewatch.Pending, client.FailoverUnchecked, false)
	step(0, storagewatch.OK, client.FailoverReady, false)
	step(0, storagewatch.Pending, client.FailoverReady, false)
	step(time.Minute, storagewatch.Pending, client.FailoverUnchecked, true)
	step(0, storagewatch.ReadOnly, client.FailoverBlocked, true)
	step(0, storagewatch.Pending, client.FailoverBlocked, true)
}

func TestUnknownIsOverdueAfterAMinute(t *testing.T) {
	yes := map[haven.HostID]haven.Tri{"b": haven.Yes}
	for name, round := range map[string]func(*Survey, time.Time, *ledger.State){
		"unknown answers": func(sv *Survey, now time.Time, s *ledger.State) { answer(sv, now, s, nil) },
		"a stale yes":     func(sv *Survey, now time.Time, s *ledger.State) { sv.Due(now, s, position(s), allHosts, nil) },
		"older agents": func(sv *Survey, now time.Time, s *ledger.State) {
			s.VMs["1"].Facts.Needs = haven.VMNeeds{Disks: []string{"/top/a"}}
			answer(sv, now, s, nil)
		},
		"needs not listed": func(sv *Survey, now time.Time, s *ledger.State) {
			s.VMs["1"].RequirementsEpoch = 0
			answer(sv, now, s, yes)
		},
		"no answer about storage": func(sv *Survey, now time.Time, s *ledger.State) {
			answer(sv, now, s, yes)
			for _, q := range sv.StorageQuestions(now, s, position(s), nil, nil) {
				sv.RecordStorage(q, nil, false)
			}
		},
	} {
		s, _ := cluster(overlayOnBase(), "a", "b")
		var sv Survey
		answer(&sv, time.Unix(1, 0), s, yes)
		for after := time.Duration(0); after < 2*time.Minute; after += 10 * time.Second {
			round(&sv, time.Unix(1, 0).Add(metFor+after), s)
			if a := sv.Assess(s, position(s), nil)["1"]; a.Overdue != (after >= time.Minute) {
				t.Errorf("%s, after %s: %+v", name, after, a)
			}
		}
	}
}

// BenchmarkStorageRound is the master's work for one round after a change of the ledger,
// at 1000 hosts and 20000 VMs, without the calls.
func BenchmarkStorageRound(b *testing.B) {
	var hosts []haven.HostID
	for i := range 1000 {
		hosts = append(hosts, haven.HostID(fmt.Sprintf("h%03d", i)))
	}
	s, first := cluster(haven.VMNeeds{}, hosts...)
	for i := range 20000 {
		vm := *first
		vm.ID, vm.Owner, vm.LastHost = haven.VMID(fmt.Sprint(i)), hosts[i%1000], hosts[i%1000]
		vm.Facts.Needs.Writes = []haven.WritableDisk{{Name: fmt.Sprint("/srv/", i)}}
		s.VMs[vm.ID] = &vm
	}
	var sv Survey
	var at ledger.Position
	for b.Loop() {
		at.Index++
		for _, q := range sv.StorageQuestions(time.Unix(1, 0), s, at, nil, nil) {
			sv.RecordStorage(q, []storagewatch.Result{{State: storagewatch.OK}}, true)
		}
	}
}
