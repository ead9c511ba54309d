package storevote

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
)

// Position names a log entry.
type Position struct{ Term, Index uint64 }

// Before reports whether a log that ends at p is older than one that ends at q.
func (p Position) Before(q Position) bool {
	return cmp.Or(cmp.Compare(p.Term, q.Term), cmp.Compare(p.Index, q.Index)) < 0
}

// Record is what one server has stored. On the device, the fields are little-endian and in this order.
type Record struct {
	// Lane and Sequence order the writes: the record with the highest pair is the newest. See writer for lanes.
	Lane, Sequence uint64
	// Pulse is a counter that advances while the server campaigns or leads with the store's vote.
	Pulse   uint64
	Term    uint64
	Last    Position
	Journal Journal
}

// recordWithTail is the content of a record's block: the record, followed by the last bytes of its journal that do
// not fill a chunk.
type recordWithTail struct {
	Record
	tail []byte
}

// reader reads one seat's record, which is the newest intact one in any of the seat's blocks.
type reader struct {
	device  *voteDevice
	first   int
	raw     [recordBlocks][]byte // the blocks as the previous pass read them
	decoded [recordBlocks]*recordWithTail
}

const maxPasses = 5

// read returns a record that is no older than the last one acknowledged before the call, and its block.
// A block that was torn since the previous pass may have held that record, so the pass is repeated.
func (r *reader) read(ctx context.Context) (newest recordWithTail, at int, err error) {
	for range maxPasses {
		data, err := r.device.dev.ReadBlocks(ctx, r.first, recordBlocks)
		if err != nil {
			if errors.Is(r.device.checkNotReplaced(ctx), ErrGone) {
				err = ErrGone
			}
			return recordWithTail{}, 0, err
		}
		if r.decode(data) {
			continue
		}
		for i, s := range r.decoded {
			if s != nil && cmp.Or(cmp.Compare(s.Lane, newest.Lane), cmp.Compare(s.Sequence, newest.Sequence)) > 0 {
				newest, at = *s, i
			}
		}
		return newest, at, r.device.checkNotReplaced(ctx)
	}
	return recordWithTail{}, 0, errors.New("the vote's record was torn in every read")
}

func (r *reader) decode(data []byte) (newlyTorn bool) {
	for i := range recordBlocks {
		block := data[i*BlockSize:][:BlockSize]
		if bytes.Equal(block, r.raw[i]) {
			continue
		}
		r.raw[i], r.decoded[i] = bytes.Clone(block), nil
		var s recordWithTail
		plain, whole := r.device.unseal(r.first+i, block)
		n, err := binary.Decode(plain, binary.LittleEndian, &s.Record)
		if !whole || err != nil {
			newlyTorn = true
			continue
		}
		s.tail = plain[n:][:s.Journal.Size%chunkSize]
		r.decoded[i] = &s
	}
	return newlyTorn
}

// writer writes a seat's record so that it never goes backwards.
//
// A lane is a pair of blocks. The writer alternates between the two, so a torn write leaves the previous
// record intact. A failed write, or one from an earlier process, may still reach the storage later, so
// in both cases the writer moves to the next lane. It assumes only that no write stays in flight for a
// full cycle through all lanes.
type writer struct {
	device   *voteDevice
	first    int
	nextLane func(above uint64) (uint64, error)

	own            recordWithTail // the last acknowledged record, or at first the one that was read
	ownAt          int
	lane, sequence uint64 // lane is 0 if a new one is needed
	failed         bool
}

func (w *writer) write(ctx context.Context, s recordWithTail) (err error) {
	if w.failed { // Retry the same block until the storage works, so that an outage uses only one lane.
		if _, err := w.attempt(ctx, &s); err != nil {
			return err
		}
		w.lane, w.failed = 0, false
	}
	if w.lane == 0 {
		lane, err := w.nextLane(w.own.Lane)
		if err != nil {
			return fmt.Errorf("save the vote's lane on the data disk: %w", err)
		}
		w.lane = lane
	}
	at, err := w.attempt(ctx, &s)
	if w.failed = err != nil; !w.failed {
		w.own, w.ownAt = s, at
	}
	return err
}

func (w *writer) attempt(ctx context.Context, s *recordWithTail) (at int, err error) {
	if at = 2 * int(w.lane%lanes); at == w.ownAt {
		at++
	}
	w.sequence++
	s.Lane, s.Sequence = w.lane, w.sequence
	data, err := binary.Append(nil, binary.LittleEndian, s.Record)
	if err != nil {
		return at, err
	}
	return at, w.device.dev.WriteBlocks(ctx, w.first+at, w.device.seal(w.first+at, append(data, s.tail...)))
}
