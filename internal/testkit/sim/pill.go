package sim

import (
	"context"
	"fmt"
	"slices"

	"github.com/haven-ha/haven/storagebeat"
)

// WritePill writes a poison pill, a request that a host reset itself, into that host's mailbox on the
// store. A write that times out is lost.
func (d device) WritePill(ctx context.Context, raw storagebeat.RawPill) error {
	f, err := d.enter(ctx, writePillRequests)
	if err == nil && f == StoreReadOnly {
		err = errIO
	}
	if err != nil {
		return fmt.Errorf("write pill: %w", err)
	}
	at := d.s.found(f)
	p, err := storagebeat.DecodePillAt(at.identity.ID, raw)
	if err != nil {
		return err
	}
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	if err := p.MayReplace(at.pills[raw.Host]); err != nil {
		return fmt.Errorf("write pill: %w", err)
	}
	at.pills[raw.Host] = slices.Clone(raw.Data)
	return nil
}

// readPills returns the contents of all mailboxes. The caller holds the lock.
func (s *storeData) readPills(torn bool) (all []storagebeat.RawPill) {
	for host, data := range s.pills {
		data = slices.Clone(data)
		if torn {
			clear(data[100:])
		}
		all = append(all, storagebeat.RawPill{Host: host, Data: data})
	}
	return all
}

// resetItself reboots the machine at the request of its own agent or helper.
func (h *Host) resetItself(l *processRun) error {
	if l.dead() || !h.bootIs(l.boot) {
		return errGone
	}
	what := PillObeyed
	if h.c.check.isRevoked(l.boot) {
		what = RevokedReset
	}
	h.c.emit(Event{What: what, Host: h.ID, Text: "it resets itself"})
	h.c.After(0, func() {
		if h.bootIs(l.boot) {
			h.powerLost("reset by itself")
			h.PowerOn()
		}
	})
	return nil
}
