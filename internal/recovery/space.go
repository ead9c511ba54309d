package recovery

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// SpaceShortage is a file system that is nearly full.
type SpaceShortage struct {
	Mount       string
	PercentUsed int
	// Full is set if a guest that was paused for lack of space would be paused again at once.
	Full  bool
	Since time.Time // by the clock of the host that measured it
}

// SpaceShortages has the disks whose file system is nearly full on a host, by their paths.
type SpaceShortages map[string]SpaceShortage

// Problem describes the shortage in a clause.
func (sh SpaceShortage) Problem() string {
	return fmt.Sprintf("the VMs' storage at %s is %d %% full", sh.Mount, sh.PercentUsed)
}

// SpaceAdvice says what to do about a shortage.
const SpaceAdvice = "Free space there or enlarge it"

// leaveNoRoomFor reports whether a VM writes to storage that is full. If its pause names one of its disks, only that
// one counts.
func (all SpaceShortages) leaveNoRoomFor(vm *ledger.VM, info haven.VMInfo) bool {
	writes := vm.Facts.Needs.Writes
	if slices.ContainsFunc(writes, func(w haven.WritableDisk) bool { return w.Name == info.FullDisk }) {
		return all[info.FullDisk].Full
	}
	return slices.ContainsFunc(writes, func(w haven.WritableDisk) bool { return all[w.Name].Full })
}

// LowStorage is a nearly full mount to which VMs write. It has the worst measurement, and the earliest beginning.
type LowStorage struct {
	SpaceShortage
	Hosts []haven.HostID // that run those VMs, sorted
}

// LowStorages returns one entry for each mount point, however many hosts share it, sorted.
func LowStorages(s *ledger.State, in *Input) (all []LowStorage) {
	if !anyShortage(in) {
		return nil
	}
	byMount := map[string]LowStorage{}
	for _, vm := range s.VMs {
		if vm.Phase != ledger.PhaseOwned || !in.Hosts[vm.Owner].Connected {
			continue
		}
		for _, disk := range vm.Facts.Needs.Writes {
			if shortage, found := in.Hosts[vm.Owner].SpaceShortages[disk.Name]; found {
				byMount[shortage.Mount] = byMount[shortage.Mount].with(vm.Owner, shortage)
			}
		}
	}
	for _, mount := range slices.Sorted(maps.Keys(byMount)) {
		slices.Sort(byMount[mount].Hosts)
		all = append(all, byMount[mount])
	}
	return all
}

func anyShortage(in *Input) bool {
	for id := range in.Hosts {
		if len(in.Hosts[id].SpaceShortages) > 0 {
			return true
		}
	}
	return false
}

// with adds a host's measurement.
func (low LowStorage) with(host haven.HostID, measured SpaceShortage) LowStorage {
	if len(low.Hosts) == 0 {
		low.SpaceShortage = measured
	}
	if !slices.Contains(low.Hosts, host) {
		low.Hosts = append(low.Hosts, host)
	}
	low.PercentUsed = max(low.PercentUsed, measured.PercentUsed)
	low.Full = low.Full || measured.Full
	if measured.Since.Before(low.Since) {
		low.Since = measured.Since
	}
	return low
}

// spaceAlertEndsAfter is how long a shortage must be over before its alert ends. It outlasts the restart of an
// agent, and the failover of the VMs that write there.
const spaceAlertEndsAfter = 5 * time.Minute

// spaceAlerter notifies once of each mount of the VMs that is nearly full.
type spaceAlerter struct {
	*stepContext
	open map[string]spaceAlert // by mount point
}

type spaceAlert struct {
	dedupKey string
	seenAt   time.Time
	hosts    []haven.HostID // that last measured the shortage
}

func (sa *spaceAlerter) step(s *ledger.State) {
	for _, low := range LowStorages(s, &sa.in) {
		alert, reported := sa.open[low.Mount]
		if !reported {
			// The next master derives the same key from the hosts' measurements, and so does not notify again.
			alert.dedupKey = fmt.Sprint(low.Mount, " ", low.Since.Unix())
			sa.notice(Notice{
				Kind: "vm-storage-low", Alarm: true, DedupKey: alert.dedupKey, Advice: SpaceAdvice + ".",
				Text: fmt.Sprintf("On %s, %s. A VM is paused when its image cannot grow.", listSomeHosts(low.Hosts), low.Problem()),
			})
		}
		alert.seenAt, alert.hosts = sa.now, low.Hosts
		sa.open[low.Mount] = alert
	}
	for _, mount := range slices.Sorted(maps.Keys(sa.open)) {
		alert := sa.open[mount]
		measured := slices.ContainsFunc(alert.hosts, func(id haven.HostID) bool { return s.Hosts[id] == nil || sa.in.Hosts[id].Connected })
		if measured && sa.now.Sub(alert.seenAt) >= spaceAlertEndsAfter {
			delete(sa.open, mount)
			sa.notice(Notice{
				Kind: "vm-storage-low-over", DedupKey: alert.dedupKey,
				Text: fmt.Sprintf("The storage at %s is no longer nearly full, or no VM uses it.", mount),
			})
		}
	}
}
