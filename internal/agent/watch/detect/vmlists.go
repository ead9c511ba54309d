package detect

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/recovery/knowledge"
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

// recordSeen tracks one writer's heartbeat on one store. heartbeat is the current record. The other fields are
// start times of reads: shown of the last read that returned heartbeat, without of the last read before heartbeat
// appeared, and previous of the last read before the preceding record appeared.
type recordSeen struct {
	heartbeat                             storagebeat.Heartbeat
	lastRead                              time.Time
	readBeforeCurrent, readBeforePrevious time.Time
}

func newHeartbeatLists(oldest time.Duration) *heartbeatLists {
	return &heartbeatLists{maxListAge: oldest, records: map[recordKey]*recordSeen{}}
}

// Update records the stores' current heartbeats, and returns each host's last ones with their dates.
func (l *heartbeatLists) Update(now time.Time, snaps []storagebeat.Snapshot) map[haven.HostID][]knowledge.Heartbeat {
	all := map[haven.HostID][]knowledge.Heartbeat{}
	for _, snap := range snaps {
		read := now.Add(-snap.Health.ReadAge)
		for i := range snap.Hosts {
			h := &snap.Hosts[i]
			for n, v := range [...]*storagebeat.View{&h.Agent, &h.Helper} {
				if !v.Seen {
					continue
				}
				key := recordKey{snap.Store, h.Host, [...]storagebeat.Writer{storagebeat.WriterAgent, storagebeat.WriterHelper}[n]}
				b := heartbeatOf(now, key, v)
				b.Listed.Earliest = l.earliest(key, v, read)
				all[h.Host] = append(all[h.Host], b)
			}
		}
	}
	return all
}

// heartbeatOf converts a record. A store that cannot be read contributes the records that it showed last.
func heartbeatOf(now time.Time, key recordKey, v *storagebeat.View) knowledge.Heartbeat {
	firstRead, byAgent := now.Add(-v.Age), key.Writer == storagebeat.WriterAgent
	b := knowledge.Heartbeat{
		Store: key.Store, Boot: v.Heartbeat.Boot, ByAgent: byAgent,
		VMs: v.Heartbeat.VMs, Complete: v.Heartbeat.Complete, Truncated: !v.Heartbeat.Complete && len(v.Heartbeat.VMs) >= storagebeat.MaxVMs,
		Listed: knowledge.Span{Latest: firstRead.Add(v.Took)}, Uptime: v.Heartbeat.Disks.Uptime, Advancing: v.Moving == haven.Yes,
		MayDepart: v.Heartbeat.MayDepart, StoppingForIsolation: byAgent && v.Heartbeat.Releasing,
		SeesMaster: v.Heartbeat.Master != "", Final: byAgent && v.Whole && v.Left == haven.LeaveShutdown,
	}
	if v.Moving != haven.Unknown && !v.Undated {
		b.AppearedAt = firstRead
	}
	return b
}

// Departures returns the VMs that migrated away from a host, according to the last heartbeats of one boot.
// If a writer or a store failed before the host did, its last record may name a VM that has since migrated
// back. Such a VM is left out only if a provably newer record lists it on the host. It is not enough that a
// record was read or written later (P1).
func (l *heartbeatLists) Departures(now time.Time, snaps []storagebeat.Snapshot, host haven.HostID, boot haven.BootID) (all []knowledge.Departure) {
	var lists []knowledge.Heartbeat
	for i := range snaps {
		h := snaps[i].Host(host)
		for n, v := range []storagebeat.View{h.Agent.OfBoot(boot), h.Helper.OfBoot(boot)} {
			if !v.Seen {
				continue
			}
			read, writer := now.Add(-v.Age), [...]storagebeat.Writer{storagebeat.WriterAgent, storagebeat.WriterHelper}[n]
			all = append(all, knowledge.Departure{VMs: v.Heartbeat.Departed, Read: read})
			since := read.Add(-2 * l.maxListAge)
			if seen := l.records[recordKey{snaps[i].Store, host, writer}]; seen != nil && seen.readBeforePrevious.Add(-l.maxListAge).Before(since) {
				since = seen.readBeforePrevious.Add(-l.maxListAge)
			}
			if v.Heartbeat.Complete && !v.Undated && !v.Heartbeat.MayDepart {
				lists = append(lists, knowledge.Heartbeat{VMs: v.Heartbeat.VMs, Listed: knowledge.Span{Earliest: since}})
			}
		}
	}
	for i := range all {
		for _, list := range lists {
			if list.Listed.Earliest.After(all[i].Read) {
				all[i].VMs = all[i].VMs.Without(list.VMs...)
			}
		}
	}
	return slices.DeleteFunc(all, func(d knowledge.Departure) bool { return d.VMs == haven.Departures{} })
}

// earliest records a read of a heartbeat, and returns the earliest time at which its list can have been true. It
// returns the zero time if that is not known.
func (l *heartbeatLists) earliest(key recordKey, v *storagebeat.View, read time.Time) time.Time {
	if v.Moving != haven.Yes {
		return time.Time{}
	}
	seen := l.records[key]
	if seen == nil {
		seen = new(recordSeen)
		l.records[key] = seen
	}
	seen.recordRead(&v.Heartbeat, read)
	if seen.readBeforePrevious.IsZero() {
		return time.Time{}
	}
	return seen.readBeforePrevious.Add(-l.maxListAge)
}

func (r *recordSeen) recordRead(b *storagebeat.Heartbeat, read time.Time) {
	sameRun := b.Boot == r.heartbeat.Boot && b.State == r.heartbeat.State && b.Incarnation == r.heartbeat.Incarnation
	switch {
	case r.lastRead.IsZero() || !sameRun || b.Sequence < r.heartbeat.Sequence:
		*r = recordSeen{heartbeat: *b, lastRead: read}
	case b.Sequence == r.heartbeat.Sequence:
		r.lastRead = read
	default:
		*r = recordSeen{heartbeat: *b, lastRead: read, readBeforeCurrent: r.lastRead, readBeforePrevious: r.readBeforeCurrent}
	}
}
