package sim

import (
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"time"

	"github.com/haven-ha/haven/storagebeat"
)

const (
	voteBlock = storagebeat.VoteBlockSize
	// latestVoteWrite is the longest delay with which a failed write may still reach the store, even if its host
	// reboots.
	latestVoteWrite = time.Minute
)

// ReadBlocks reads from the simulated blocks in which a store keeps its state as the third voter of a two-host
// cluster.
func (d device) ReadBlocks(ctx context.Context, first, count int) ([]byte, error) {
	f, err := d.enter(ctx, d.voteNameRequests(first)+readRequests)
	if err = errors.Join(err, storagebeat.CheckVoteRange(first, count*voteBlock)); err != nil {
		return nil, err
	}
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	data := make([]byte, count*voteBlock)
	for i := range count {
		copy(data[i*voteBlock:], d.s.found(f).votes[first+i])
	}
	return data, nil
}

// WriteBlocks writes to the blocks that ReadBlocks reads. While the write is in progress, each block is torn: only
// its first half is new. If the write fails or its agent dies, the blocks either stay torn or are completed much
// later.
func (d device) WriteBlocks(ctx context.Context, first int, data []byte) error {
	if err := errors.Join(d.l.gate(ctx), storagebeat.CheckVoteRange(first, len(data))); err != nil {
		return err
	}
	before := d.s.fault(d.l.h.ID)
	if slices.Contains([]StoreFault{StoreFails, StoreStale, StoreReadOnly, StoreUnmounted, StoreForeign}, before) {
		return d.slow(ctx, storeTakes, errIO)
	}
	at := d.s.found(before)
	land := func(size int) {
		d.s.mu.Lock()
		defer d.s.mu.Unlock()
		for i := range len(data) / voteBlock {
			if at.votes[first+i] == nil {
				at.votes[first+i] = make([]byte, voteBlock)
			}
			copy(at.votes[first+i], data[i*voteBlock:][:size])
		}
	}
	land(voteBlock / 2)
	f, err := d.enter(ctx, d.voteNameRequests(first)+writeRequests)
	luck := crc32.ChecksumIEEE([]byte(d.s.c.Now().String()))
	if err == nil && f == StoreTears && luck%4 == 0 {
		err = errIO
	}
	if err == nil {
		land(voteBlock)
	} else if f != StoreTears && luck%3 > 0 {
		d.s.c.net.After(time.Duration(luck)*time.Microsecond%latestVoteWrite, func() { land(voteBlock / int(luck%3)) })
	}
	return err
}

// Close does nothing.
func (device) Close() error { return nil }

// StoreVotes reports whether the agents of both hosts can use a store as the third voter.
func (c *Cluster) StoreVotes() bool {
	usable := 0
	for _, h := range c.hosts {
		if a := h.Agent(); a != nil && a.StoreVote().Usable {
			usable++
		}
	}
	return usable == 2
}

// reachesVotingStore reports whether a store votes, and this host can write to it.
func (h *Host) reachesVotingStore() bool {
	a := h.Agent()
	return a != nil && slices.ContainsFunc(h.c.stores, func(s *store) bool {
		f := s.fault(h.ID)
		return s.name == a.StoreVote().Name && (f.serves() || f == StoreTears) // A store that tears writes still completes most of them.
	})
}
