package storevote

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
)

// Journal describes the Raft log entries that a server has copied to the shared storage: those that follow
// Base, up to and including Record.Last. They let the other server catch up if this one dies. Safety does
// not depend on them.
//
// Each of the two servers (seat 0 and seat 1) has a ring of blocks. The encoded entries are cut into chunks,
// and each full chunk is written once, to the next block of the ring. The remaining bytes, called the tail,
// share a block with the server's Record, so most commits take one write.
type Journal struct {
	Base  Position
	Start uint32 // the first block in the ring
	Size  uint32 // in bytes
	Sum   [sha256.Size]byte
}

const (
	chunkSize = 3840
	// JournalSize is how many bytes a journal holds.
	JournalSize = journalBlocks * chunkSize
)

// Entries is a range of encoded log entries. After is the entry that precedes the range, and Last is the
// final entry in the range.
type Entries struct {
	After, Last Position
	Data        []byte
}

// ErrJournalDamaged is returned when a journal does not match its record.
var ErrJournalDamaged = errors.New("the other host's ledger entries on the store are damaged")

func chainChecksum(sum [sha256.Size]byte, chunk []byte) [sha256.Size]byte {
	return sha256.Sum256(slices.Concat(sum[:], chunk))
}

func journalBlock(seat, block int) int {
	return firstJournalBlock + seat*journalBlocks + block%journalBlocks
}

// appendJournal appends e to the journal of record s. It writes the full chunks to the ring, and returns the updated
// record, which the caller must write. It begins a new journal if e does not continue the old journal, or
// does not fit into it.
func (m *voteDevice) appendJournal(ctx context.Context, seat int, s recordWithTail, e Entries) (recordWithTail, error) {
	if len(e.Data) > JournalSize {
		e = Entries{After: e.Last, Last: e.Last}
	}
	next := int(s.Journal.Start + s.Journal.Size/chunkSize)
	if e.After != s.Last || int(s.Journal.Size)+len(e.Data) > JournalSize {
		s.Journal, s.tail = Journal{Base: e.After, Start: uint32(next % journalBlocks)}, nil
	}
	s.Last, s.tail = e.Last, slices.Concat(s.tail, e.Data)
	s.Journal.Size += uint32(len(e.Data))
	for len(s.tail) >= chunkSize {
		first, count := journalBlock(seat, next), min(len(s.tail)/chunkSize, journalBlocks-next%journalBlocks)
		var blocks []byte
		for i := range count {
			blocks = append(blocks, m.seal(first+i, s.tail[:chunkSize])...)
			s.Journal.Sum, s.tail = chainChecksum(s.Journal.Sum, s.tail[:chunkSize]), s.tail[chunkSize:]
		}
		if err := m.dev.WriteBlocks(ctx, first, blocks); err != nil {
			return s, err
		}
		next += count
	}
	return s, nil
}

func (m *voteDevice) readJournal(ctx context.Context, seat int, s recordWithTail) (Entries, error) {
	e := Entries{After: s.Journal.Base, Last: s.Last}
	var sum [sha256.Size]byte
	for next, end := int(s.Journal.Start), int(s.Journal.Start+s.Journal.Size/chunkSize); next < end; {
		first, count := journalBlock(seat, next), min(end-next, journalBlocks-next%journalBlocks)
		blocks, err := m.dev.ReadBlocks(ctx, first, count)
		if err != nil {
			return e, err
		}
		for i := range count {
			chunk, whole := m.unseal(first+i, blocks[i*BlockSize:][:BlockSize])
			if !whole {
				return e, ErrJournalDamaged
			}
			sum, e.Data = chainChecksum(sum, chunk[:chunkSize]), append(e.Data, chunk[:chunkSize]...)
		}
		next += count
	}
	if sum != s.Journal.Sum {
		return e, ErrJournalDamaged
	}
	e.Data = append(e.Data, s.tail...)
	return e, nil
}
