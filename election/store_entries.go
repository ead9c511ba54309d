package election

import (
	"encoding/binary"
	"strconv"
	"time"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven/election/internal/storevote"
)

// lookBack is how many earlier entries a leader stores if it does not know what the other host has.
const lookBack = 64

func positionOf(l *raft.Log) storevote.Position {
	return storevote.Position{Term: l.Term, Index: l.Index}
}

// localLog reads this server's log, of which a snapshot may have replaced the beginning.
type localLog struct {
	raft.LogStore
	snapshot storevote.Position
}

func (n *Node) localLog() localLog {
	l, stats := localLog{LogStore: n.stores.log}, n.raft.Stats()
	l.snapshot.Index, _ = strconv.ParseUint(stats["last_snapshot_index"], 10, 64)
	l.snapshot.Term, _ = strconv.ParseUint(stats["last_snapshot_term"], 10, 64)
	return l
}

func (l localLog) position(index uint64) (storevote.Position, bool) {
	if index == l.snapshot.Index {
		return l.snapshot, true
	}
	var entry raft.Log
	err := l.GetLog(index, &entry)
	return positionOf(&entry), err == nil
}

func (l localLog) has(p storevote.Position) bool {
	found, ok := l.position(p.Index)
	return ok && found == p
}

// encode returns the entries from after an index to last, unless one is missing or they exceed a size.
// An entry is its term, type, time in nanoseconds and length as varints, and then its data.
func (l localLog) encode(after uint64, last storevote.Position, room int) (e storevote.Entries, ok bool) {
	e.After, ok = l.position(after)
	e.Last = last
	for i := after + 1; ok && i <= last.Index; i++ {
		var entry raft.Log
		// Entries that an installed snapshot overruled may still be in the log.
		if l.GetLog(i, &entry) != nil || (i == l.snapshot.Index && entry.Term != l.snapshot.Term) {
			return e, false
		}
		var at int64
		if entry.Type == raft.LogCommand && !entry.AppendedAt.IsZero() { // Only commands use it.
			at = entry.AppendedAt.UnixNano()
		}
		for _, n := range []uint64{entry.Term, uint64(entry.Type), uint64(at), uint64(len(entry.Data))} {
			e.Data = binary.AppendUvarint(e.Data, n)
		}
		e.Data = append(e.Data, entry.Data...)
		ok = len(e.Data) <= room
	}
	return e, ok
}

func decodeEntries(e storevote.Entries) (entries []*raft.Log, err error) {
	end := e.After
	for data := e.Data; len(data) > 0; {
		var fields [4]uint64
		for i := range fields {
			value, n := binary.Uvarint(data)
			if n <= 0 {
				return nil, storevote.ErrJournalDamaged
			}
			fields[i], data = value, data[n:]
		}
		term, kind, at, size := fields[0], fields[1], fields[2], fields[3]
		if size > uint64(len(data)) {
			return nil, storevote.ErrJournalDamaged
		}
		entry := &raft.Log{Index: end.Index + 1, Term: term, Type: raft.LogType(kind), Data: data[:size]}
		if at != 0 {
			entry.AppendedAt = time.Unix(0, int64(at))
		}
		entries, end, data = append(entries, entry), positionOf(entry), data[size:]
	}
	if end != e.Last {
		return nil, storevote.ErrJournalDamaged
	}
	return entries, nil
}

// entriesToStore returns what the other host would need to catch up to last, as far as it fits.
func (n *Node) entriesToStore(own storevote.Record, term uint64, last storevote.Position) storevote.Entries {
	if !own.Last.Before(last) {
		return storevote.Entries{}
	}
	log, matched := n.localLog(), min(n.otherSeatMatched(term), last.Index)
	if own.Last.Index > 0 && matched <= own.Last.Index && log.has(own.Last) {
		if e, ok := log.encode(own.Last.Index, last, storevote.JournalSize-int(own.Journal.Size)); ok {
			return e
		}
	}
	if matched == 0 {
		matched = max(1, last.Index-min(lookBack, last.Index))
	}
	for _, after := range []uint64{matched, min(max(matched, log.snapshot.Index), last.Index)} {
		if e, ok := log.encode(after, last, storevote.JournalSize); ok {
			return e
		}
	}
	return storevote.Entries{After: last, Last: last}
}

// otherSeatMatched returns the last index that the other host has acknowledged in a term, or 0.
func (n *Node) otherSeatMatched(term uint64) uint64 {
	server, _ := findStore(n.servers())
	seats, _ := server.seats()
	for _, id := range seats {
		if c, ok := n.contacts.get(id, term); ok {
			return c.matched
		}
	}
	return 0
}
