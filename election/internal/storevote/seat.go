package storevote

import (
	"context"
)

// Options selects a vote on a device, and which of its two seats belongs to this server.
type Options struct {
	Device Device
	// Keys must include the one given to Create, and Name is the name given there.
	Keys [][]byte
	Name string
	Seat int // 0 or 1
	// NextLane allocates a lane number (see writer). The result must exceed both the argument and every
	// earlier result, even those from before a crash.
	NextLane func(above uint64) (uint64, error)
}

// Seat is one server's access to a vote. It is not safe for concurrent use.
type Seat struct {
	device *voteDevice
	seat   int
	writer writer
	reader reader // of the other seat
	other  recordWithTail
	// checked is set if the last read found the vote, and no write has been tried since.
	checked bool
}

// Open reads the header and this server's own record.
func Open(ctx context.Context, o Options) (*Seat, error) {
	m, err := openVoteDevice(ctx, o.Device, o.Keys, o.Name)
	if err != nil {
		return nil, err
	}
	s := &Seat{
		device: m, seat: o.Seat,
		writer: writer{device: m, first: m.recordAt(o.Seat), nextLane: o.NextLane},
		reader: reader{device: m, first: m.recordAt(1 - o.Seat)},
	}
	own := reader{device: m, first: s.writer.first}
	if s.writer.own, s.writer.ownAt, err = own.read(ctx); err != nil {
		return nil, err
	}
	return s, nil
}

// State holds the records of both servers.
type State struct{ Own, Other Record }

// Term is the store's term. A leader with a lower one has lost the store's vote.
func (s State) Term() uint64 { return max(s.Own.Term, s.Other.Term) }

// Covers reports whether a log that ends at last has everything that was committed with the store's vote.
func (s State) Covers(last Position) bool {
	return !last.Before(s.Own.Last) && !last.Before(s.Other.Last)
}

// grants reports whether the store votes for this server in a term.
func (s State) grants(term uint64, last Position) bool {
	return s.Own.Term <= term && s.Other.Term < term && s.Covers(last)
}

// State returns the records as of the last operation.
func (s *Seat) State() State { return State{s.writer.own.Record, s.other.Record} }

// Key returns the key that the vote was created with.
func (s *Seat) Key() []byte { return s.device.key }

// Read reads the other server's record. A leader uses it to verify its leadership: if State().Term() is
// at most the leader's term afterwards, no newer leader had the store's vote when Read was called.
func (s *Seat) Read(ctx context.Context) error {
	other, _, err := s.reader.read(ctx)
	if s.checked = err == nil; s.checked {
		s.other = other
	}
	return err
}

// Vote asks for the store's vote. A server that would not get it writes nothing, and so does not depose the leader.
func (s *Seat) Vote(ctx context.Context, term uint64, last Position) (granted bool, err error) {
	if err := s.Read(ctx); err != nil || !s.State().grants(term, last) {
		return false, err
	}
	err = s.writeThenReadOther(ctx, term, s.writer.own)
	return err == nil && s.State().grants(term, last), err
}

// Append stores a leader's entries, which may be empty, and advances its Pulse to show that it is alive.
// The store has acknowledged the entries if Append succeeds and State().Term() is at most term afterwards.
func (s *Seat) Append(ctx context.Context, term uint64, e Entries) (err error) {
	next := s.writer.own
	if len(next.tail)+len(e.Data) >= chunkSize {
		s.checked = false // All votes use the same blocks for their journals.
	}
	if err := s.checkBeforeWrite(ctx); err != nil || s.State().Term() > term {
		return err
	}
	if next.Last.Before(e.Last) {
		if next, err = s.device.appendJournal(ctx, s.seat, next, e); err != nil {
			return err
		}
	}
	return s.writeThenReadOther(ctx, term, next)
}

// checkBeforeWrite checks that the vote has not been replaced, unless a read has checked this since the last
// write. At most one record is therefore written after a replacement. That is as harmless as an earlier
// write that reaches the storage late.
func (s *Seat) checkBeforeWrite(ctx context.Context) error {
	if s.checked {
		s.checked = false
		return nil
	}
	return s.device.checkNotReplaced(ctx)
}

func (s *Seat) writeThenReadOther(ctx context.Context, term uint64, next recordWithTail) error {
	next.Term, next.Pulse = term, next.Pulse+1
	s.checked = false
	if err := s.writer.write(ctx, next); err != nil {
		return err
	}
	return s.Read(ctx)
}

// TestWrite writes this server's record again, unchanged.
func (s *Seat) TestWrite(ctx context.Context) error { return s.rewrite(ctx, s.writer.own) }

// Pulse is TestWrite, but also shows that this server leads.
func (s *Seat) Pulse(ctx context.Context) error {
	next := s.writer.own
	next.Pulse++
	return s.rewrite(ctx, next)
}

func (s *Seat) rewrite(ctx context.Context, next recordWithTail) error {
	if err := s.checkBeforeWrite(ctx); err != nil {
		return err
	}
	return s.writer.write(ctx, next)
}

// OtherEntries reads the other server's journal as of the last Read.
func (s *Seat) OtherEntries(ctx context.Context) (Entries, error) {
	return s.device.readJournal(ctx, 1-s.seat, s.other)
}
