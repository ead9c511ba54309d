package detect

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/storagebeat"
)

// heartbeatLists works out how old the VM list in each heartbeat can be at most. It is owned by Loop.Run.
//
// A heartbeat record does not say when it was written, and a write that hung in the storage may complete
// minutes later. But a writer builds a record only after its previous write has ended. So if reads show
// record A and then record B, B was built after A reached the store. And A reached the store after the start
// of the last read that did not show A yet. That start is therefore the earliest time at which B can have
// been built.
type heartbeatLists struct {
	maxListAge time.Duration // maximum age of a list when the write of its record begins
	records    map[recordKey]*recordSeen
}

type recordKey struct {
	Store  string
	Host   haven.HostID
	Writer storagebeat.Writer
}

// recordSeen tracks one writer's heartbeat on one store. beat is the current record. The other fields are
// start times of reads: shown of the last read that returned beat, without of the last read before beat
// appeared, and previous of the last read before the preceding record appeared.
type recordSeen struct {
	beat                                  storagebeat.Beat
	lastRead                              time.Time
	readBeforeCurrent, readBeforePrevious time.Time
}

func newHeartbeatLists(oldest time.Duration) *heartbeatLists {
	return &heartbeatLists{maxListAge: oldest, records: map[recordKey]*recordSeen{}}
}

// Update records the stores' current heartbeats, and returns each host's freshest VM list.
func (l *heartbeatLists) Update(now time.Time, snaps []storagebeat.Snapshot) map[haven.HostID]recovery.HeartbeatList {
	lists := map[haven.HostID]recovery.HeartbeatList{}
	for _, snap := range snaps {
		read := now.Add(-snap.Health.ReadAge)
		for i := range snap.Hosts {
			h := &snap.Hosts[i]
			best := lists[h.Host]
			best = l.preferredList(best, recordKey{snap.Store, h.Host, storagebeat.WriterAgent}, &h.Agent, read)
			best = l.preferredList(best, recordKey{snap.Store, h.Host, storagebeat.WriterHelper}, &h.Helper, read)
			lists[h.Host] = best
		}
	}
	for _, snap := range snaps {
		for i := range snap.Hosts {
			h := &snap.Hosts[i]
			switch best, b := lists[h.Host], &h.Agent.Beat; {
			case best.Complete && b.Boot == best.Boot:
				best.LastAgentVMs = joined(best.LastAgentVMs, b.VMs)
				lists[h.Host] = best
			case h.Helper.Moving == haven.Yes && h.Helper.Beat.Boot != b.Boot: // It is up again, and may have VMs not in its final heartbeat (P1).
			case !best.Complete && h.Agent.Whole && h.Agent.Left == haven.LeaveShutdown && b.Complete:
				lists[h.Host] = recovery.HeartbeatList{Final: true, VMs: b.VMs, Boot: b.Boot}
			}
		}
	}
	return lists
}

// addOldRecords adds the VMs that the last heartbeats list, however old: those of any boot but a host's registered
// one, and those of the registered boot if the host has no list otherwise.
func addOldRecords(lists map[haven.HostID]recovery.HeartbeatList, snaps []storagebeat.Snapshot, registered map[haven.HostID]haven.BootID) {
	for _, snap := range snaps {
		for i := range snap.Hosts {
			h := &snap.Hosts[i]
			for _, b := range []*storagebeat.Beat{&h.Agent.Beat, &h.Helper.Beat} {
				switch list := lists[h.Host]; {
				case b.Boot == "":
				case b.Boot != registered[h.Host]:
					if list.OtherBoots == nil {
						list.OtherBoots = map[haven.BootID][]haven.VMID{}
						lists[h.Host] = list
					}
					list.OtherBoots[b.Boot] = joined(list.OtherBoots[b.Boot], b.VMs)
				case !list.Complete && !list.Final:
					list.UndatedVMs = joined(list.UndatedVMs, b.VMs)
					lists[h.Host] = list
				}
			}
		}
	}
}

// Departures returns the VMs that migrated away from a host, according to the last heartbeats of one boot.
// If a writer or a store failed before the host did, its last record may name a VM that has since migrated
// back. Such a VM is left out only if a provably newer record lists it on the host. It is not enough that a
// record was read or written later (P1).
func (l *heartbeatLists) Departures(now time.Time, snaps []storagebeat.Snapshot, host haven.HostID, boot haven.BootID) (all []recovery.HeartbeatDepartures) {
	var lists []recovery.HeartbeatList
	for i := range snaps {
		h := snaps[i].Host(host)
		for n, v := range []storagebeat.View{h.Agent.OfBoot(boot), h.Helper.OfBoot(boot)} {
			if !v.Seen {
				continue
			}
			read, writer := now.Add(-v.Age), [...]storagebeat.Writer{storagebeat.WriterAgent, storagebeat.WriterHelper}[n]
			all = append(all, recovery.HeartbeatDepartures{VMs: v.Beat.Departed, Read: read})
			since := read.Add(-2 * l.maxListAge)
			if seen := l.records[recordKey{snaps[i].Store, host, writer}]; seen != nil && seen.readBeforePrevious.Add(-l.maxListAge).Before(since) {
				since = seen.readBeforePrevious.Add(-l.maxListAge)
			}
			if v.Beat.Complete && !v.Undated && !v.Beat.MayDepart {
				lists = append(lists, recovery.HeartbeatList{VMs: v.Beat.VMs, Since: since})
			}
		}
	}
	for i := range all {
		for _, list := range lists {
			if list.Since.After(all[i].Read) {
				all[i].VMs = all[i].VMs.Without(list.VMs...)
			}
		}
	}
	return slices.DeleteFunc(all, func(d recovery.HeartbeatDepartures) bool { return d.VMs == haven.Departures{} })
}

// joined returns the VMs of two lists without changing either. It usually needs no copy.
func joined(a, b []haven.VMID) []haven.VMID {
	if len(a) == 0 || slices.Equal(a, b) {
		return b
	}
	return slices.Concat(a, b)
}

func (l *heartbeatLists) preferredList(best recovery.HeartbeatList, key recordKey, v *storagebeat.View, read time.Time) recovery.HeartbeatList {
	if v.Moving != haven.Yes {
		return best
	}
	seen := l.records[key]
	if seen == nil {
		seen = new(recordSeen)
		l.records[key] = seen
	}
	seen.recordRead(&v.Beat, read)
	since := seen.readBeforePrevious.Add(-l.maxListAge)
	if !v.Beat.Complete || seen.readBeforePrevious.IsZero() {
		return best
	}
	// An agent sets Releasing while it is stopping its VMs. Its list is then preferred even to a newer
	// one from the helper, which does not know about the stops.
	releasing := v.Beat.Releasing && key.Writer == storagebeat.WriterAgent
	if (releasing == best.StoppingForIsolation && !since.After(best.Since)) || (best.StoppingForIsolation && !releasing) {
		return best
	}
	return recovery.HeartbeatList{Complete: true, VMs: v.Beat.VMs, Since: since, Boot: v.Beat.Boot, StoppingForIsolation: releasing, MayDepart: v.Beat.MayDepart}
}

func (r *recordSeen) recordRead(b *storagebeat.Beat, read time.Time) {
	sameRun := b.Boot == r.beat.Boot && b.State == r.beat.State && b.Incarnation == r.beat.Incarnation
	switch {
	case r.lastRead.IsZero() || !sameRun || b.Sequence < r.beat.Sequence:
		*r = recordSeen{beat: *b, lastRead: read}
	case b.Sequence == r.beat.Sequence:
		r.lastRead = read
	default:
		*r = recordSeen{beat: *b, lastRead: read, readBeforeCurrent: r.lastRead, readBeforePrevious: r.readBeforeCurrent}
	}
}
