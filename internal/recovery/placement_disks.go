package recovery

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// CheckDisks asks a possible target which disks it can read. The check begins while the VMs' host is only
// suspected, so that it does not delay their restart.
type CheckDisks struct {
	Host  haven.HostID
	Disks []string // at most MaxDisksPerCheck
}

// Key allows one disk check per host at a time.
func (a CheckDisks) Key() string { return diskCheckKey + string(a.Host) }

const diskCheckKey = "examine/"

// MaxDisksPerCheck is the maximum number of disks in one request.
const MaxDisksPerCheck = 64

const (
	// diskChecksAtOnce is how many hosts are asked at a time.
	diskChecksAtOnce = 8
	// maxDiskChecks is the limit on disks times hosts up to which every host checks every disk. Above it, a host checks
	// one disk per directory, and the rest of the directory only if it cannot read that one.
	maxDiskChecks = 4096
	// recheckDiskAfter is the interval between checks of a disk. recheckUnreadableAfter applies instead if the disk was not found
	// readable and its VM is waiting for a host.
	recheckDiskAfter       = 5 * time.Minute
	recheckUnreadableAfter = 15 * time.Second
	// diskCheckValidFor is how long a result stays valid.
	diskCheckValidFor = 2 * recheckDiskAfter
)

// diskChecks holds which disks the hosts can read.
type diskChecks struct {
	wanted  []wantedDisk // the disks to check in this step, sorted by path
	samples []wantedDisk // the first of them in each directory
	byHost  map[haven.HostID]map[string]diskCheck
}

// wantedDisk is a disk of a VM that needs a host, or may need one soon.
type wantedDisk struct {
	path, dir string
	urgent    bool // its VM waits for a host
}

type diskCheck struct {
	readable haven.Tri
	at       time.Time
}

// checkDisks asks the hosts that could take VMs whether they can read the disks of VMs that wait
// for a host, or whose host is in trouble.
func (pl *placer) checkDisks(s *ledger.State) {
	pl.disks.wanted = pl.wantedDisks(s)
	pl.disks.samples = samplesOf(pl.disks.wanted)
	for host, seen := range pl.disks.byHost {
		for disk, result := range seen {
			if pl.now.Sub(result.at) > diskCheckValidFor {
				delete(seen, disk)
			}
		}
		if len(seen) == 0 || s.Hosts[host] == nil {
			delete(pl.disks.byHost, host)
		}
	}
	if len(pl.disks.wanted) == 0 {
		return
	}
	var hosts []haven.HostID
	for _, id := range pl.hostIDs {
		h := s.Hosts[id]
		working := !h.HasProof() && pl.in.Hosts[id].Connected && !pl.inTrouble(h)
		if h.Role != haven.RoleWitness && working {
			hosts = append(hosts, id)
		}
	}
	underWay := 0
	for key := range pl.inFlight {
		if strings.HasPrefix(key, diskCheckKey) {
			underWay++
		}
	}
	sample := len(pl.disks.wanted)*len(hosts) > maxDiskChecks
	for _, id := range hosts {
		if underWay >= diskChecksAtOnce {
			return // Each finished check triggers another step.
		}
		if disks := pl.uncheckedDisks(id, sample); len(disks) > 0 && pl.begin(CheckDisks{Host: id, Disks: disks}) {
			underWay++
		}
	}
}

// inTrouble reports whether a host's VMs may soon need other hosts.
func (pl *placer) inTrouble(h *ledger.Host) bool {
	return pl.in.Hosts[h.ID].SuspectedFor > 0 || h.Incident != ""
}

func (pl *placer) wantedDisks(s *ledger.State) []wantedDisk {
	now := map[string]bool{}
	for _, vm := range s.VMs {
		if vm.Desired != ledger.DesiredRunning {
			continue
		}
		waits := vm.Phase == ledger.PhaseFreed
		h := s.Hosts[vm.Owner]
		hostInTrouble := h != nil && pl.inTrouble(h)
		if !waits && !hostInTrouble {
			continue
		}
		for _, disk := range UnlistedDisks(vm) {
			now[disk] = now[disk] || waits
		}
	}
	wanted := make([]wantedDisk, 0, len(now))
	for disk, waits := range now {
		wanted = append(wanted, wantedDisk{disk, path.Dir(disk), waits})
	}
	slices.SortFunc(wanted, func(a, b wantedDisk) int { return strings.Compare(a.path, b.path) })
	return wanted
}

func samplesOf(wanted []wantedDisk) (samples []wantedDisk) {
	dirs := map[string]bool{}
	for _, d := range wanted {
		if !dirs[d.dir] {
			dirs[d.dir], samples = true, append(samples, d)
		}
	}
	return samples
}

// lacksAny reports whether a host has reported any disk as unreadable. That is rare, so callers use it to skip
// work for thousands of disks.
func (e *diskChecks) lacksAny(host haven.HostID) bool {
	for _, result := range e.byHost[host] {
		if result.readable == haven.No {
			return true
		}
	}
	return false
}

// uncheckedDisks returns the disks to ask a host about next.
func (pl *placer) uncheckedDisks(host haven.HostID, sample bool) (disks []string) {
	seen := pl.disks.byHost[host]
	first := map[string]haven.Tri{} // by directory
	wanted := pl.disks.wanted
	if sample && !pl.disks.lacksAny(host) {
		wanted = pl.disks.samples
	}
	for _, d := range wanted {
		result, known := seen[d.path]
		if firstResult, sampled := first[d.dir]; !sampled {
			first[d.dir] = result.readable
		} else if sample && firstResult != haven.No {
			continue
		}
		lasts := recheckDiskAfter
		if d.urgent && result.readable != haven.Yes {
			lasts = recheckUnreadableAfter
		}
		if known && pl.now.Sub(result.at) < lasts {
			continue
		}
		disks = append(disks, d.path)
		if len(disks) == MaxDisksPerCheck {
			break
		}
	}
	return disks
}

// diskCheckDone stores a host's answer. Disks that it left out are unknown, and are asked about
// again later.
func (pl *placer) diskCheckDone(act CheckDisks, d Done) {
	if pl.disks.byHost[act.Host] == nil {
		pl.disks.byHost[act.Host] = map[string]diskCheck{}
	}
	seen := pl.disks.byHost[act.Host]
	for i, disk := range act.Disks {
		result := diskCheck{at: pl.now}
		if d.Err == nil && i < len(d.Readable) {
			result.readable = d.Readable[i]
		}
		seen[disk] = result
	}
}

// withDisks adds to a plan the disks that the VMs need, and which of them each host can read.
func (pl *placer) withDisks(s *ledger.State, vms []vmrestart.PlanVM, hosts []vmrestart.PlanHost) []vmrestart.PlanHost {
	for i := range vms {
		vms[i].Disks = UnlistedDisks(s.VMs[vms[i].ID])
	}
	for i := range hosts {
		hosts[i].Disks = pl.disksAt(hosts[i].ID)
	}
	return hosts
}

// disksAt returns the wanted disks without those that a host reported as unreadable, or the zero Offer, which
// rules nothing out, if there are no such disks. A disk without an answer counts as readable, because the host
// checks again just before a start.
func (pl *placer) disksAt(host haven.HostID) vmrestart.Offer {
	if !pl.disks.lacksAny(host) {
		return vmrestart.Offer{}
	}
	seen := pl.disks.byHost[host]
	var there []string
	for _, d := range pl.disks.wanted {
		if seen[d.path].readable != haven.No {
			there = append(there, d.path)
		}
	}
	if len(there) == len(pl.disks.wanted) {
		return vmrestart.Offer{}
	}
	return vmrestart.Offer{Known: true, Names: there}
}

// diskState returns a host's last answer about a disk, and whether there is one.
func (pl *placer) diskState(host haven.HostID, disk string) (diskCheck, bool) {
	check, known := pl.disks.byHost[host][disk]
	return check, known
}
