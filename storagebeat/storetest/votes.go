package storetest

import (
	"bytes"
	"testing"

	"github.com/haven-ha/haven/storagebeat"
)

// testVote: each host reads the blocks that the other wrote, and they disturb nothing else.
func testVote(t *testing.T, p Place) {
	id := p.create(t)
	first, second, reader := p.members(t, id.ID)
	a, votes := first.(storagebeat.Voter)
	b, _ := second.(storagebeat.Voter)
	if !votes {
		t.Skip("this type of store does not vote")
	}
	if got, err := b.ReadBlocks(t.Context(), 0, 1); err != nil || !bytes.Equal(got, make([]byte, storagebeat.VoteBlockSize)) {
		t.Fatalf("a store that never voted: %.20q, %v", got, err)
	}
	want := bytes.Repeat([]byte("HAVEN"), storagebeat.VoteBlockSize)
	for _, at := range []int{0, storagebeat.VoteBlocks - 5} {
		if err := a.WriteBlocks(t.Context(), at, want); err != nil {
			t.Fatal(err)
		}
		if got, err := b.ReadBlocks(t.Context(), at, 5); err != nil || !bytes.Equal(got, want) {
			t.Errorf("block %d: %.20q, %v", at, got, err)
		}
	}
	if a.WriteBlocks(t.Context(), storagebeat.VoteBlocks-4, want) == nil {
		t.Error("a write beyond the vote's blocks was accepted")
	}
	if r, err := reader.Check(t.Context()); err != nil || r.Valid != 3 {
		t.Errorf("the heartbeats beside a vote: %+v, %v", r, err)
	}
	if p.Vanish != nil {
		defer p.Vanish(t)()
		if _, err := b.ReadBlocks(t.Context(), 0, 1); err == nil {
			t.Error("a store that is away reads as one without a vote")
		}
	}
}
