package block

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/storagebeat"
)

// reuseSlotAfter is how long another host's record in this host's assigned slot must stay
// unchanged before it is overwritten. The ledger assigns an occupied slot after a host
// was removed, or after the ledger was lost and recreated.
const reuseSlotAfter = time.Minute

// slotWatch tracks changes to a slot that is assigned to this host but holds other data.
type slotWatch struct {
	slot int
	sum  [sha256.Size]byte
	from time.Time // when the contents last changed
}

// slotData is the contents of slot n.
type slotData struct {
	n     int
	owner haven.HostID // empty if unknown
	data  [2][]byte    // the agent's record and the helper's
}

var writers = [2]storagebeat.Writer{storagebeat.WriterAgent, storagebeat.WriterHelper}

// scan reads all slots, and returns those that are not blank.
func (s *store) scan(ctx context.Context, d *blockio.Device) ([]slotData, error) {
	var used []slotData
	per := int(chunk / s.head.slotSize())
	for first := 1; first <= s.head.slots; first += per {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		n := min(per, s.head.slots-first+1)
		size := int(s.head.slotSize())
		p := s.buffer(n * size)
		if err := d.ReadAt(p, s.head.recordOffset(first, storagebeat.WriterAgent)); err != nil {
			return nil, fmt.Errorf("read slots: %w", err)
		}
		var torn []int
		for i := range n {
			if blank(p[i*size : (i+1)*size]) {
				delete(s.owners, first+i)
				continue
			}
			at := s.parseSlot(first+i, p[i*size:(i+1)*size])
			if at.torn() {
				torn = append(torn, len(used))
			}
			used = append(used, at)
		}
		for _, i := range torn {
			at, err := s.reread(ctx, d, used[i])
			if err != nil {
				return nil, err
			}
			used[i] = at
		}
	}
	return used, nil
}

// reread reads a torn slot again.
func (s *store) reread(ctx context.Context, d *blockio.Device, at slotData) (slotData, error) {
	for range rereads {
		if err := ctx.Err(); err != nil {
			return at, err
		}
		again, err := s.read(d, at.n)
		if err != nil || !again.torn() {
			return again, err
		}
	}
	return at, nil
}

// read reads one slot.
func (s *store) read(d *blockio.Device, n int) (slotData, error) {
	p := s.buffer(int(s.head.slotSize()))
	if err := d.ReadAt(p, s.head.recordOffset(n, storagebeat.WriterAgent)); err != nil {
		return slotData{}, fmt.Errorf("read slot %d: %w", n, err)
	}
	return s.parseSlot(n, p), nil
}

// parseSlot copies the records of slot n from p and determines the owner: from a valid
// record of this store, or else from an earlier read, or else from a torn record.
func (s *store) parseSlot(n int, p []byte) slotData {
	at := slotData{n: n}
	for i := range writers {
		at.data[i] = bytes.Clone(p[i*s.head.block:][:storagebeat.RecordSize])
	}
	for _, r := range at.data {
		if b, err := storagebeat.Decode(r); err == nil && b.Store == s.head.id.ID {
			s.owners[n] = b.Host
			at.owner = b.Host
			return at
		}
	}
	at.owner = s.owners[n]
	for _, r := range at.data {
		if host, ok := storagebeat.Claims(s.head.id.ID, r); at.owner == "" && ok {
			at.owner = host
		}
	}
	return at
}

func (at slotData) torn() bool {
	return slices.ContainsFunc(at.data[:], func(r []byte) bool {
		_, err := storagebeat.Decode(r)
		return errors.Is(err, storagebeat.ErrTorn)
	})
}

// records returns the slot's records. A blank helper record is omitted, because the helper
// may never have written. A blank agent record is kept: the agent writes first, so it was lost.
func (at slotData) records(store storagebeat.StoreID) []storagebeat.RawHeartbeat {
	if at.owner == "" {
		return []storagebeat.RawHeartbeat{{Writer: storagebeat.WriterAgent, Slot: uint16(at.n), Err: fmt.Errorf("slot %d has no owner: %w", at.n, ownerlessCause(store, at.data))}}
	}
	var all []storagebeat.RawHeartbeat
	for i, w := range writers {
		if w == storagebeat.WriterHelper && blank(at.data[i]) {
			continue
		}
		all = append(all, storagebeat.RawHeartbeat{Host: at.owner, Writer: w, Slot: uint16(at.n), Data: at.data[i]})
	}
	return all
}

// ownerlessCause returns the reason why a slot that is not blank has no owner.
func ownerlessCause(store storagebeat.StoreID, data [2][]byte) error {
	for _, r := range data {
		b, err := storagebeat.Decode(r)
		switch {
		case err == nil && b.Store != store:
			return fmt.Errorf("written for store %s: %w", b.Store, storagebeat.ErrForeign)
		case err != nil && !errors.Is(err, storagebeat.ErrBlank):
			return err
		}
	}
	return storagebeat.ErrForeign
}

// slotForWrite returns the slot to write raw to. It claims the assigned slot if the host has none yet.
func (s *store) slotForWrite(ctx context.Context, d *blockio.Device, raw storagebeat.RawHeartbeat) (int, error) {
	if n := s.writtenSlots[raw.Host]; n > 0 {
		at, err := s.read(d, n)
		if err != nil {
			return 0, err
		}
		if at.owner == raw.Host || at.owner == "" {
			return n, nil
		}
		delete(s.writtenSlots, raw.Host) // Another host's record is there now.
	}
	used, err := s.scan(ctx, d)
	if err != nil {
		return 0, err
	}
	var mine []int
	for _, at := range used {
		if at.owner == raw.Host {
			mine = append(mine, at.n)
		}
	}
	agent := raw.Writer == storagebeat.WriterAgent
	given := int(raw.Slot)
	switch {
	case len(mine) == 1:
		return mine[0], nil
	case len(mine) > 1 && agent:
		return s.keepOneSlot(d, used, mine, given)
	case len(mine) > 1:
		return 0, fmt.Errorf("slots %d: %w", mine, errTwoSlots)
	case !agent:
		return 0, fmt.Errorf("%w: this host's agent has not written here", storagebeat.ErrNoSlot)
	case given == 0:
		return 0, fmt.Errorf("%w: this host has no record here, and the master has not assigned it a slot yet", storagebeat.ErrNoSlot)
	case given > s.head.slots:
		return 0, fmt.Errorf("%w: this host was assigned slot %d, but the store has only %d; create a larger one with 'haven store init --slots'",
			storagebeat.ErrNoSlot, given, s.head.slots)
	}
	return given, s.claimSlot(d, used, given)
}

// keepOneSlot clears all but one of a host's slots, and returns that one: the assigned
// slot, or else the first. A device restored from a copy can hold several.
func (s *store) keepOneSlot(d *blockio.Device, used []slotData, mine []int, given int) (int, error) {
	keep := mine[0]
	if slices.Contains(mine, given) {
		keep = given
	}
	for _, at := range used {
		if at.n != keep && slices.Contains(mine, at.n) {
			if err := s.clear(d, at.n); err != nil {
				return 0, err
			}
		}
	}
	return keep, nil
}

// claimSlot frees slot n for the host to which the ledger assigned it. A record that is
// still changing belongs to another running host, and is never overwritten.
func (s *store) claimSlot(d *blockio.Device, used []slotData, n int) error {
	i := slices.IndexFunc(used, func(at slotData) bool { return at.n == n })
	if i < 0 {
		return nil
	}
	at, now := used[i], s.now()
	sum := sha256.Sum256(append(bytes.Clone(at.data[0]), at.data[1]...))
	if s.contestedSlot.slot != n || s.contestedSlot.sum != sum {
		moved := s.contestedSlot.slot == n
		s.contestedSlot = slotWatch{slot: n, sum: sum, from: now}
		if moved {
			return fmt.Errorf("%w: slot %d is assigned to this host, but %s is writing to it: is there another cluster or ledger with this name?",
				storagebeat.ErrSlotTaken, n, at.holder())
		}
	}
	if still := now.Sub(s.contestedSlot.from); still < reuseSlotAfter {
		return fmt.Errorf("%w: slot %d is assigned to this host, but holds a record of %s; it is reused once that record is unchanged for %s (so far %s)",
			storagebeat.ErrSlotTaken, n, at.holder(), reuseSlotAfter, still.Round(time.Second))
	}
	return s.clear(d, n)
}

func (at slotData) holder() string {
	if at.owner == "" {
		return "an unknown host"
	}
	return "host " + string(at.owner)
}

// clear empties a slot.
func (s *store) clear(d *blockio.Device, n int) error {
	if err := d.WriteAt(s.buffer(int(s.head.slotSize())), s.head.recordOffset(n, storagebeat.WriterAgent)); err != nil {
		return fmt.Errorf("clear slot %d: %w", n, err)
	}
	delete(s.owners, n)
	return nil
}
