package block

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
	"github.com/haven-ha/haven/storagebeat"
)

const whyNoMailbox = "an older version created it without room for poison pills; create it again with 'haven store init'"

// readPills reads the mailboxes of the given slots. A process that writes a host's
// heartbeats reads only that host's mailbox, because reading all mailboxes would add
// 50% to every host's read traffic.
func (s *store) readPills(ctx context.Context, d *blockio.Device, slots []slotData, c *storagebeat.Contents) error {
	if _, ok := s.head.mailboxOffset(1); !ok {
		c.NoMailbox = whyNoMailbox
		return nil
	}
	for _, at := range slots {
		if at.owner == "" || (len(s.writtenSlots) > 0 && s.writtenSlots[at.owner] != at.n) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		data, err := s.readPill(d, at.n)
		if err != nil {
			return err
		}
		if !blank(data) {
			c.Pills = append(c.Pills, storagebeat.RawPill{Host: at.owner, Data: data})
		}
	}
	return nil
}

func (s *store) readPill(d *blockio.Device, slot int) ([]byte, error) {
	off, _ := s.head.mailboxOffset(slot)
	p := s.buffer(storagebeat.RecordSize)
	for range 1 + rereads {
		if err := d.ReadAt(p, off); err != nil {
			return nil, fmt.Errorf("read mailbox of slot %d: %w", slot, err)
		}
		if _, err := storagebeat.DecodePill(p); !errors.Is(err, storagebeat.ErrTorn) {
			break
		}
	}
	return bytes.Clone(p), nil
}

// WritePill implements storagebeat.Backend.
func (s *store) WritePill(ctx context.Context, raw storagebeat.RawPill) error {
	d, err := s.device(ctx, true)
	if err != nil {
		return err
	}
	pill, err := storagebeat.DecodePillAt(s.head.id.ID, raw)
	if err != nil {
		return fmt.Errorf("pill for store %s: %w", s.head.id.ID, err)
	}
	slot, err := s.slotOf(ctx, d, raw.Host)
	if err != nil {
		return fmt.Errorf("find the mailbox of host %s: %w", raw.Host, err)
	}
	there, err := s.readPill(d, slot)
	if err != nil {
		return s.closeOnIOError(err)
	}
	if err := pill.MayReplace(there); err != nil {
		return fmt.Errorf("write pill: %w", err)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	off, _ := s.head.mailboxOffset(slot)
	p := s.buffer(storagebeat.RecordSize)
	copy(p, raw.Data)
	if err := d.WriteAt(p, off); err != nil {
		return s.closeOnIOError(fmt.Errorf("write pill: %w", err))
	}
	return nil
}

// slotOf returns the slot that holds a host's heartbeats, which also selects its mailbox.
func (s *store) slotOf(ctx context.Context, d *blockio.Device, host haven.HostID) (int, error) {
	if _, ok := s.head.mailboxOffset(1); !ok {
		return 0, fmt.Errorf("%w: %s", storagebeat.ErrNoMailbox, whyNoMailbox)
	}
	used, err := s.scan(ctx, d)
	if err != nil {
		return 0, s.closeOnIOError(err)
	}
	owned := slices.DeleteFunc(used, func(at slotData) bool { return at.owner != host })
	switch len(owned) {
	case 0:
		return 0, fmt.Errorf("%w: the host has no record on this store", storagebeat.ErrNoMailbox)
	case 1:
		return owned[0].n, nil
	}
	return 0, fmt.Errorf("%w: %w", storagebeat.ErrNoMailbox, errTwoSlots)
}
