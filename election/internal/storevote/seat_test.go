package storevote

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/haven-ha/haven/internal/testkit/must"
)

// disk is a device whose writes can be held back.
type disk struct {
	data       []byte
	failing    bool // a write tears its blocks, fails and stays under way
	underWay   []func()
	beforeNext func() // runs before the next write
	lanes      [2]uint64
}

func (d *disk) ReadBlocks(_ context.Context, first, count int) ([]byte, error) {
	return bytes.Clone(d.data[first*BlockSize:][:count*BlockSize]), nil
}

func (d *disk) WriteBlocks(_ context.Context, first int, data []byte) error {
	if f := d.beforeNext; f != nil {
		d.beforeNext = nil
		f()
	}
	land := func() { copy(d.data[first*BlockSize:], data) }
	if !d.failing {
		land()
		return nil
	}
	copy(d.data[first*BlockSize:], data[:100])
	d.underWay = append(d.underWay, land)
	return errors.New("timeout")
}

func (d *disk) open(t *testing.T, seat int) *Seat {
	t.Helper()
	s, err := Open(t.Context(), Options{
		Device: d, Keys: [][]byte{[]byte("newer"), []byte("key")}, Name: "vote", Seat: seat,
		NextLane: func(uint64) (uint64, error) { d.lanes[seat]++; return d.lanes[seat], nil },
	})
	must.NoError(t, err)
	return s
}

func newVote(t *testing.T) (d *disk, a, b *Seat) {
	d = &disk{data: make([]byte, Blocks*BlockSize)}
	must.NoError(t, Create(t.Context(), d, []byte("key"), "vote"))
	return d, d.open(t, 0), d.open(t, 1)
}

func wantVote(t *testing.T, s *Seat, term uint64, last Position, want bool) {
	t.Helper()
	if granted, err := s.Vote(t.Context(), term, last); err != nil || granted != want {
		t.Errorf("vote in term %d with log %v: %t, %v; want %t", term, last, granted, err, want)
	}
}

func TestOneVoteInATerm(t *testing.T) {
	d, a, b := newVote(t)
	d.beforeNext = func() { wantVote(t, b, 2, Position{}, true) }
	wantVote(t, a, 2, Position{}, false)
	wantVote(t, a, 3, Position{}, true)
	wantVote(t, b, 3, Position{}, false)
}

func TestVoteAndCommitSeeEachOther(t *testing.T) {
	d, a, b := newVote(t)
	must.NoError(t, a.Append(t.Context(), 2, Entries{Last: Position{2, 5}}))
	wantVote(t, b, 3, Position{2, 4}, false)
	if must.NoError(t, a.Read(t.Context())); a.State().Term() != 2 {
		t.Error("a stale candidate deposed the leader")
	}
	d.beforeNext = func() { wantVote(t, b, 3, Position{2, 5}, true) }
	if must.NoError(t, a.Append(t.Context(), 2, Entries{Last: Position{2, 6}})); a.State().Term() != 3 {
		t.Error("an entry was acknowledged after the next election")
	}
}

func TestRecordNeverGoesBackwards(t *testing.T) {
	d, a, b := newVote(t)
	var term uint64
	check := func() {
		t.Helper()
		if must.NoError(t, b.Read(t.Context())); b.State().Term() < term {
			t.Fatalf("term %d was acknowledged, and %d is read", term, b.State().Term())
		}
	}
	for outage := range lanes - 1 {
		d.failing = true
		for range 3 * recordBlocks {
			if a.Append(t.Context(), term+1, Entries{}) == nil {
				t.Fatal("a failed write was acknowledged")
			}
			check()
		}
		if d.failing = false; outage%2 == 0 {
			a = d.open(t, 0)
		}
		for range 3 {
			term += 2
			must.NoError(t, a.Append(t.Context(), term, Entries{}))
			for _, land := range d.underWay {
				land()
			}
			check()
		}
	}
}

func TestJournal(t *testing.T) {
	d, a, b := newVote(t)
	var want Entries
	for i, size := range []int{10, chunkSize - 10, 1, JournalSize / 2, JournalSize * 2 / 3, 7} {
		e := Entries{After: want.Last, Last: Position{2, uint64(i + 1)}, Data: bytes.Repeat([]byte{'a' + byte(i)}, size)}
		if want.Last, want.Data = e.Last, append(want.Data, e.Data...); len(want.Data) > JournalSize {
			want = e
		}
		must.NoError(t, a.Append(t.Context(), 2, e))
		must.NoError(t, b.Read(t.Context()))
		got, err := b.OtherEntries(t.Context())
		if err != nil || got.After != want.After || got.Last != want.Last || !bytes.Equal(got.Data, want.Data) {
			t.Fatalf("step %d: %d bytes after %v, %v; want %d after %v", i, len(got.Data), got.After, err, len(want.Data), want.After)
		}
		a = d.open(t, 0)
	}
	if bytes.Contains(d.data, []byte("eeeeeeeeeeee")) {
		t.Error("entries are stored in clear")
	}
	copy(d.data[firstJournalBlock*BlockSize:], a.device.seal(firstJournalBlock, []byte("a late write")))
	if _, err := b.OtherEntries(t.Context()); !errors.Is(err, ErrJournalDamaged) {
		t.Errorf("a journal with an older block: %v", err)
	}
}

func TestReplacedVoteIsGone(t *testing.T) {
	d, a, _ := newVote(t)
	must.NoError(t, Create(t.Context(), d, []byte("key"), "next"))
	before := bytes.Clone(d.data)
	_, voting := a.Vote(t.Context(), 2, Position{})
	_, opening := Open(t.Context(), Options{Device: d, Keys: [][]byte{[]byte("wrong")}, Name: "next"})
	for _, err := range []error{voting, opening, a.Append(t.Context(), 2, Entries{})} {
		if !errors.Is(err, ErrGone) || !bytes.Equal(before, d.data) {
			t.Errorf("got %v, want ErrGone and no write", err)
		}
	}
}
