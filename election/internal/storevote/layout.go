// Package storevote lets shared storage vote in a Raft cluster of two servers.
//
// The data that makes a device such a voter is called a vote. A vote has a unique name and two seats,
// one for each server. A seat holds one record, which only its server writes: the server's highest term,
// and the last log entry that it stored. A server writes its own record and then reads the other's, as in
// Disk Paxos. If both servers do so at once, at least one sees the other's write. This needs no lock and no clock.
//
// The models in test/search/model check the protocol. The storage must not lose an acknowledged write.
package storevote

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
)

// Device is shared storage that is Blocks blocks long. A block that was never written may hold any data.
// Calls are never concurrent, and must return soon after their context ends.
type Device interface {
	// ReadBlocks reads from the storage, bypassing all caches.
	ReadBlocks(ctx context.Context, first, count int) ([]byte, error)
	// WriteBlocks returns when the data is durable. After an error, any part of it may arrive at any later time.
	WriteBlocks(ctx context.Context, first int, data []byte) error
}

// The device holds a header, the records of both seats in each of several areas, and a journal for each seat.
// A new vote takes the next area, where late writes of the previous vote do not land.
const (
	BlockSize = 4096
	Blocks    = firstJournalBlock + 2*journalBlocks

	areas             = 4
	lanes             = 8
	recordBlocks      = 2 * lanes
	firstJournalBlock = 1 + areas*2*recordBlocks
	journalBlocks     = 512
)

// The header is the magic, the number of the area in one byte, and a MAC that names the vote.
const magic = "HAVENVOTE1"

// ErrGone is returned when the device does not hold the vote. A vote that was replaced never comes back.
var ErrGone = errors.New("the vote's records were replaced or deleted, or need a gossip key that this host lacks")

// Create replaces the vote on a device by a new one. The name must never have been used, also in a failed attempt.
func Create(ctx context.Context, dev Device, key []byte, name string) error {
	old, err := dev.ReadBlocks(ctx, 0, 1)
	if err != nil {
		return fmt.Errorf("read the vote's header: %w", err)
	}
	if err := dev.WriteBlocks(ctx, 0, header(key, name, (old[len(magic)]+1)%areas)); err != nil {
		return fmt.Errorf("write the vote's header: %w", err)
	}
	return nil
}

func header(key []byte, name string, area byte) []byte {
	block := make([]byte, BlockSize)
	copy(block, magic)
	block[len(magic)] = area
	copy(block[len(magic)+1:], derive(key, fmt.Sprintf("header %d %s", area, name)))
	return block
}

func derive(key []byte, purpose string) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(magic + purpose))
	return mac.Sum(nil)
}

// voteDevice is a Device that has been opened for one vote, with that vote's key. All blocks but the header are
// encrypted, and can be decrypted only for the same vote and block number.
type voteDevice struct {
	dev    Device
	key    []byte
	header []byte
	aead   cipher.AEAD
}

func openVoteDevice(ctx context.Context, dev Device, keys [][]byte, name string) (*voteDevice, error) {
	found, err := dev.ReadBlocks(ctx, 0, 1)
	if err != nil {
		return nil, fmt.Errorf("read the vote's header: %w", err)
	}
	for _, key := range keys {
		if !hmac.Equal(found, header(key, name, found[len(magic)])) {
			continue
		}
		block, err := aes.NewCipher(derive(key, "blocks "+name))
		if err != nil {
			return nil, err
		}
		aead, err := cipher.NewGCMWithRandomNonce(block)
		return &voteDevice{dev: dev, key: key, header: found, aead: aead}, err
	}
	return nil, ErrGone
}

// checkNotReplaced reads the header again, and returns ErrGone if the vote was replaced. Otherwise, everything read
// before the call belongs to this vote.
func (m *voteDevice) checkNotReplaced(ctx context.Context) error {
	found, err := m.dev.ReadBlocks(ctx, 0, 1)
	if err == nil && !bytes.Equal(found, m.header) {
		return ErrGone
	}
	return err
}

func (m *voteDevice) recordAt(seat int) int {
	return 1 + (2*int(m.header[len(magic)])+seat)*recordBlocks
}

func (m *voteDevice) seal(at int, data []byte) []byte {
	padded := make([]byte, BlockSize-m.aead.Overhead())
	copy(padded, data)
	return m.aead.Seal(nil, nil, padded, fmt.Append(nil, at))
}

func (m *voteDevice) unseal(at int, block []byte) ([]byte, bool) {
	data, err := m.aead.Open(nil, nil, block, fmt.Append(nil, at))
	return data, err == nil
}
