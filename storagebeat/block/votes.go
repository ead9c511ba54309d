package block

import (
	"bytes"
	"context"
	"fmt"

	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/storagebeat"
)

// voteOffset returns the offset of a vote block. The blocks follow the slots and mailboxes, one per physical sector.
func (h header) voteOffset(block int) int64 { return h.sizeWithoutVote() + int64(block)*int64(h.block) }

// minSizeForVote returns the minimum size of a device that holds a vote. The last MiB stays blank; see Init.
func (h header) minSizeForVote() int64 { return h.voteOffset(storagebeat.VoteBlocks) + chunk }

// usedSize returns the offset at which the store ends, including its vote if it ever had one.
func (h header) usedSize(d *blockio.Device) int64 {
	if first := blockio.Buffer(headerSize); d.ReadAt(first, h.voteOffset(0)) == nil && bytes.HasPrefix(first, []byte("HAVEN")) {
		return h.voteOffset(storagebeat.VoteBlocks)
	}
	return h.sizeWithoutVote()
}

func (s *store) voteDevice(ctx context.Context, write bool, first, size int) (*blockio.Device, error) {
	if err := storagebeat.CheckVoteRange(first, size); err != nil {
		return nil, err
	}
	d, err := s.device(ctx, write)
	if err != nil {
		return nil, err
	}
	g, err := d.Geometry()
	if need := s.head.minSizeForVote(); err == nil && g.Size < need {
		err = fmt.Errorf("the device has %d MiB, and a vote needs %d; enlarge it, or add another store", g.Size/chunk, (need+chunk-1)/chunk)
	}
	return d, err
}

// ReadBlocks implements storagebeat.Voter.
func (s *store) ReadBlocks(ctx context.Context, first, count int) ([]byte, error) {
	d, err := s.voteDevice(ctx, false, first, count*storagebeat.VoteBlockSize)
	if err != nil {
		return nil, err
	}
	sectors := blockio.Buffer(count * s.head.block)
	if err := d.ReadAt(sectors, s.head.voteOffset(first)); err != nil {
		return nil, s.closeOnIOError(err)
	}
	for i := range count {
		copy(sectors[i*storagebeat.VoteBlockSize:], sectors[i*s.head.block:][:storagebeat.VoteBlockSize])
	}
	return sectors[:count*storagebeat.VoteBlockSize], nil
}

// WriteBlocks implements storagebeat.Voter.
func (s *store) WriteBlocks(ctx context.Context, first int, data []byte) error {
	d, err := s.voteDevice(ctx, true, first, len(data))
	if err != nil {
		return err
	}
	count := len(data) / storagebeat.VoteBlockSize
	sectors := blockio.Buffer(count * s.head.block)
	for i := range count {
		copy(sectors[i*s.head.block:], data[i*storagebeat.VoteBlockSize:][:storagebeat.VoteBlockSize])
	}
	if err := d.WriteAt(sectors, s.head.voteOffset(first)); err != nil {
		return s.closeOnIOError(err)
	}
	return nil
}
