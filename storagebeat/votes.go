package storagebeat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/haven-ha/haven/internal/sys/blockio"
)

// In a cluster of two hosts, a store acts as the third voter in elections. It keeps that
// voter's state, called its vote, in VoteBlocks blocks of VoteBlockSize bytes. Package
// election defines their content, which begins with "HAVEN".
const (
	VoteBlocks    = 1280
	VoteBlockSize = 4096
)

// votesName is the file that holds the vote blocks of a directory store, beside the
// heartbeats. Older versions ignore it.
const votesName = "votes"

// Looking up the vote file takes more requests to the server than a commit does. So the
// result of a lookup that took slowLookup or longer is reused for lookupValidFor, much as an
// NFS client caches names. The blocks are never cached.
const (
	slowLookup     = 100 * time.Millisecond
	lookupValidFor = 5 * time.Second
)

// Voter is a Device or Backend that has blocks for a vote. Writing block 0 creates them. An
// access to that block makes sure that the storage is still the cluster's store. On slow storage,
// reads do so only every few seconds.
type Voter interface {
	// ReadBlocks reads past every cache.
	ReadBlocks(ctx context.Context, first, count int) ([]byte, error)
	// WriteBlocks returns when the storage has the data. After an error it may still arrive.
	WriteBlocks(ctx context.Context, first int, data []byte) error
}

// ReadBlocks implements Voter.
func (c *Child) ReadBlocks(ctx context.Context, first, count int) ([]byte, error) {
	resp, err := c.runOperation(ctx, request{Op: opReadVote, First: first, Count: count})
	if err == nil && len(resp.records) != count*VoteBlockSize {
		return nil, fmt.Errorf("the store child returned %d bytes for %d blocks", len(resp.records), count)
	}
	return resp.records, err
}

// WriteBlocks implements Voter.
func (c *Child) WriteBlocks(ctx context.Context, first int, data []byte) error {
	_, err := c.runOperation(ctx, request{Op: opWriteVote, First: first, record: data})
	return err
}

func serveVote(ctx context.Context, store Backend, req request) ([]byte, error) {
	voter, ok := store.(Voter)
	switch {
	case !ok:
		return nil, errors.New("only a directory or a block device can vote")
	case req.Op == opReadVote:
		return voter.ReadBlocks(ctx, req.First, req.Count)
	}
	return nil, voter.WriteBlocks(ctx, req.First, req.record)
}

// CheckVoteRange returns an error unless size bytes from block first are whole blocks of a vote.
func CheckVoteRange(first, size int) error {
	if first < 0 || size <= 0 || size%VoteBlockSize != 0 || first+size/VoteBlockSize > VoteBlocks {
		return fmt.Errorf("%d bytes from block %d are outside the store's vote", size, first)
	}
	return nil
}

// ReadBlocks implements Voter. A missing file reads as zeros.
func (d *dirStore) ReadBlocks(ctx context.Context, first, count int) ([]byte, error) {
	if err := errors.Join(ctx.Err(), CheckVoteRange(first, count*VoteBlockSize)); err != nil {
		return nil, err
	}
	data := blockio.Buffer(count * VoteBlockSize)
	err := d.withVoteFile(first, blockio.Write, func(f file) error {
		_, err := f.ReadAt(data, int64(first)*VoteBlockSize)
		return err
	})
	if errors.Is(err, os.ErrNotExist) && !errors.Is(err, ErrNoIdentity) && first == 0 {
		err = nil
	}
	return data, err
}

// WriteBlocks implements Voter.
func (d *dirStore) WriteBlocks(ctx context.Context, first int, data []byte) error {
	if err := errors.Join(ctx.Err(), CheckVoteRange(first, len(data))); err != nil {
		return err
	}
	aligned := blockio.Buffer(len(data))
	copy(aligned, data)
	if first > 0 {
		return d.withVoteFile(first, blockio.Write, func(f file) error { return f.WriteAt(aligned, int64(first)*VoteBlockSize) })
	}
	return d.withVoteFile(0, blockio.Create, func(f file) error {
		if f, ok := f.(*blockio.File); ok { // So that storage that fills up later still votes.
			if err := f.Reserve(VoteBlocks * VoteBlockSize); err != nil {
				return err
			}
		}
		return errors.Join(f.WriteAt(aligned, 0), d.fs.syncDir(d.heartbeatPath("")))
	})
}

// withVoteFile calls use with the vote file, which it keeps open for writing. Because both hosts
// do so, an NFS server gives neither a delegation. A dead host's delegation would block the
// survivor until its lease ends.
func (d *dirStore) withVoteFile(first int, mode blockio.Mode, use func(file) error) error {
	return retryStale(func() error {
		now := time.Now()
		if d.writeHandles[votesName] == nil || mode == blockio.Create || (first == 0 && !now.Before(d.votesLookupDue)) {
			if _, err := d.verifyIdentityAndRun(func() { d.dropIfReplaced(votesName) }); err != nil {
				return err
			}
			if time.Since(now) >= slowLookup {
				d.votesLookupDue = now.Add(lookupValidFor)
			}
		}
		if d.writeHandles[votesName] == nil {
			f, err := d.fs.open(d.heartbeatPath(votesName), mode)
			if err != nil {
				return err
			}
			d.writeHandles[votesName] = f
		}
		err := use(d.writeHandles[votesName])
		if err != nil {
			d.closeWriteHandle(votesName)
		}
		return err
	})
}
