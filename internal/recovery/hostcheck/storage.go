package hostcheck

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/hostinfo/overlaysearch"
	"github.com/haven-ha/haven/internal/hostinfo/storagewatch"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

// StorageQuestion lists the disks whose storage one host is to test.
type StorageQuestion struct {
	Host  haven.HostID
	Boot  haven.BootID
	Disks []storagewatch.Disk
	SHA   string    // the peer.DisksSHA of as many of the Disks as fit into one request
	At    time.Time // when it is asked
}

// diskLists caches the last result of StorageQuestions without urgent hosts, with the ledger position and the
// shared paths for which it is valid.
type diskLists struct {
	at        ledger.Position
	shared    []string
	questions []StorageQuestion
}

// storageAnswer is a host's latest answer about storage.
type storageAnswer struct {
	asked  time.Time
	faults recovery.StorageFaults // immutable
	// unknownSince is since when the state of some storage has been unknown without a break.
	unknownSince time.Time
	// doubted is set by DistrustUntestedStorage, and makes an unknown state count against the host at once. Otherwise that takes
	// unknownFor, because a slow test is not a fault.
	doubted bool
	// present are the mounts and devices on which it has disks.
	present map[storagewatch.Storage]bool
	// folders are the directories in which its search for newer overlays is not known to finish.
	folders map[string]overlaysearch.Outlook
}

// StorageQuestions returns, for each host that runs a VM or could take one, the disks that it should test. urgent
// lists hosts for whose failure plan an operator is waiting. If there are any, only the hosts that run or could
// take their VMs get a question.
//
// shared is the setting restart.shared_paths. Disks below those paths are tested only where their VM runs:
// elsewhere they may be unusable until a hook activates them.
func (sv *Survey) StorageQuestions(now time.Time, s *ledger.State, at ledger.Position, shared []string, urgent []haven.HostID) []StorageQuestion {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	sv.now = now
	lists := sv.diskLists
	upToDate := lists.questions != nil && lists.at == at && slices.Equal(lists.shared, shared)
	if len(urgent) > 0 || !upToDate {
		targets := newTargets(s)
		sv.syncHosts(s, targets.all)
		lists = diskLists{at, shared, listDisks(s, targets, shared, urgent)}
	}
	if len(urgent) == 0 {
		sv.diskLists = lists
	}
	all := slices.Clone(lists.questions)
	for i := range all {
		all[i].At = now
	}
	return all
}

// listDisks builds the questions for StorageQuestions, without their time.
func listDisks(s *ledger.State, targets targets, shared []string, urgent []haven.HostID) (all []StorageQuestion) {
	disks, concerned := map[haven.HostID][]storagewatch.Disk{}, map[haven.HostID]bool{}
	for _, vm := range watched(s) {
		hosts := append(targets.of(vm), lastHostOf(vm))
		if slices.Contains(urgent, vm.Owner) {
			for _, host := range hosts {
				concerned[host] = true
			}
		}
		recovery.EachDisk(vm, func(disk string, write bool) {
			declared := slices.ContainsFunc(shared, func(dir string) bool { return strings.HasPrefix(disk+"/", strings.TrimSuffix(dir, "/")+"/") })
			for _, host := range hosts {
				if !declared || (host == vm.Owner && vm.Phase == ledger.PhaseOwned) {
					disks[host] = append(disks[host], storagewatch.Disk{Path: disk, Write: write})
				}
			}
		})
	}
	for _, host := range targets.all {
		if len(urgent) == 0 || concerned[host] {
			sha := peer.DisksSHA(disks[host][:min(len(disks[host]), peer.MaxStorageDisks)])
			all = append(all, StorageQuestion{Host: host, Boot: s.Hosts[host].Boot, Disks: disks[host], SHA: sha})
		}
	}
	return all
}

// RecordStorage stores the results of a host's storage test. answered is false if the host did not reply. It
// reports whether the host's faults have changed.
func (sv *Survey) RecordStorage(q StorageQuestion, results []storagewatch.Result, answered bool) (changed bool) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	a := sv.hosts[q.Host]
	if a == nil || a.boot != q.Boot || q.At.Before(a.storage.asked) {
		return false
	}
	last := a.storage
	next := storageAnswer{asked: q.At, faults: recovery.StorageFaults{}, present: map[storagewatch.Storage]bool{}}
	if answered {
		sv.shortages.Store(q.Host, shortagesIn(q, results))
		next.folders = foldersIn(results)
	} else {
		next.present, next.folders = last.present, last.folders
		for _, disk := range q.Disks {
			next.faults[disk.Path] = recovery.StorageFault{Problem: "the storage test gets no answer", Fix: unanswered().Fix}
		}
	}
	for _, r := range results {
		if r.State != storagewatch.Missing {
			next.present[r.Storage] = true
		}
		fault, faulty := faultOf(r)
		for _, i := range r.Disks {
			if faulty && i >= 0 && i < len(q.Disks) {
				next.faults[q.Disks[i].Path] = fault
			}
		}
	}
	for disk, f := range next.faults {
		switch {
		case f.Met != haven.Unknown:
		case last.faults[disk].Met == haven.No: // A known fault stays until a test has a definite result.
			next.faults[disk] = last.faults[disk]
		default:
			next.unknownSince, next.doubted = cmp.Or(last.unknownSince, q.At), last.doubted
		}
	}
	if !maps.Equal(last.present, next.present) || (last.present == nil && len(results) > 0) {
		a.recheckDisks()
		sv.nextDue = time.Time{}
	}
	a.storage = next
	sv.faults.Store(q.Host, next.faults)
	if maps.Equal(last.faults, next.faults) && maps.Equal(last.folders, next.folders) {
		return false
	}
	sv.assessed = assessed{}
	return true
}

// DistrustUntestedStorage makes storage without a test result count against a host at once, instead of after unknownFor. It
// is called when an operator's request has waited for a fresh result in vain.
func (sv *Survey) DistrustUntestedStorage(host haven.HostID) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	if a := sv.hosts[host]; a != nil {
		a.storage.doubted = !a.storage.unknownSince.IsZero()
		sv.assessed = assessed{}
	}
}

// recheckDisks expires the host's answers about disks, after something was mounted or unmounted there. The storage
// test cannot replace those checks: only they tell whether a disk is the right one, or would appear once its
// storage pool is started.
func (a *answers) recheckDisks() {
	for need, r := range a.results {
		if need.HoldsData() || need.Kind == NeedReadable {
			r.at = time.Time{}
			a.results[need] = r
		}
	}
}

// StorageFaults returns the disks whose storage is not known to work on a host, or nil before its first test.
// The caller must not modify the map.
func (sv *Survey) StorageFaults(host haven.HostID) recovery.StorageFaults {
	stored, _ := sv.faults.Load(host)
	faults, _ := stored.(recovery.StorageFaults)
	return faults
}

func faultOf(r storagewatch.Result) (f recovery.StorageFault, faulty bool) {
	f.Met, f.Fix = haven.No, "check the storage and the host's connection to it; 'journalctl -k' may show the cause"
	state := "does not respond"
	switch r.State {
	case storagewatch.OK, storagewatch.Missing:
		return f, false
	case storagewatch.Hung:
	case storagewatch.Slow:
		state = "answers too slowly to start a VM"
		f.Fix = "reduce the load on the storage, or raise heartbeat.io_timeout (up to " + storagewatch.StartTimeout.String() +
			" helps) and raise heartbeat.stale_after by as much"
	case storagewatch.Failing:
		if r.Stale {
			f.Problem, f.Fix = plain.StaleMount(r.Name), plain.StaleMountFix(r.Name)
			return f, true
		}
		state = "returns errors (" + r.Error + ")"
	case storagewatch.ReadOnly:
		state, f.ReadOnly = "is read-only", true
		f.Fix = "allow writes on the storage server and in the mount options, which 'findmnt' shows"
		if r.Mount == "" {
			f.Fix = "make the device writable; 'lsblk' shows which layer is not"
		}
	default:
		state, f.Met = "has no test result", haven.Unknown
	}
	f.Problem = fmt.Sprintf("the storage at %s %s", r.Name, state)
	return f, true
}

// storageOf returns whether a VM's storage works on a host. The caller holds mu.
func (sv *Survey) storageOf(s *ledger.State, host haven.HostID, vm *ledger.VM) (c haven.NeedCheck, overdue bool) {
	if a := sv.answersOf(s, host); a != nil {
		f, found := a.storage.faults.Of(vm)
		overdue = f.Met == haven.Unknown && sv.overdue(a.storage.unknownSince)
		missingResultCounts := overdue || a.storage.doubted
		if found && (f.Met == haven.No || missingResultCounts) {
			return f.NeedCheck, overdue
		}
	}
	return haven.NeedCheck{Met: haven.Yes}, false
}
