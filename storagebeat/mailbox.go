package storagebeat

import (
	"context"
	"errors"
	"fmt"
	"time"

	haven "github.com/haven-ha/haven"
)

// Mailbox is the last known content of this host's mailbox on one store. A mailbox is the
// record in which the master can place a poison pill, a request that the host reset itself.
type Mailbox struct {
	Store string    // the store's configured name
	Read  time.Time // start of the last good read, corrected for suspend; zero if there was none
	Pill  *Pill     // nil unless the mailbox holds a valid pill for this host
	Err   error     // why the content is not a valid pill; it is then ignored
}

// Mailbox returns this host's mailbox as of the last successful read, even if the store
// has since become unreadable. It never blocks on the store.
func (m *Monitor) Mailbox() Mailbox {
	m.mu.Lock()
	defer m.mu.Unlock()
	mail := m.lastMailbox
	if m.cfg.Boottime != nil && !mail.Read.IsZero() {
		age := time.Since(mail.Read)
		mail.Read = mail.Read.Add(-max(0, m.cfg.Boottime()-m.readAt-age))
	}
	return mail
}

// recordMailbox records this host's mailbox from a successful read. The caller holds m.mu.
func (m *Monitor) recordMailbox(start time.Time, c Contents) {
	m.lastMailbox = Mailbox{Store: m.cfg.Store, Read: start}
	for _, raw := range c.Pills {
		if raw.Host != m.cfg.Self {
			continue
		}
		p, err := DecodePillAt(c.Identity.ID, raw)
		switch {
		case err == nil:
			m.lastMailbox.Pill = &p
		case !errors.Is(err, ErrBlank):
			m.lastMailbox.Err = err
		}
	}
}

// Post signs a pill for this store and writes it to its host's mailbox. It fails while the store's
// identity is unknown. Cancelling ctx does not interrupt the write, which would kill the child process
// that writes heartbeats; the write has its own timeout.
func (m *Monitor) Post(ctx context.Context, p Pill, key []byte) error {
	mailer, ok := m.dev.(Mailer)
	if !ok {
		return fmt.Errorf("store %s: %w", m.cfg.Store, ErrNoMailbox)
	}
	m.mu.Lock()
	p.Store = m.tracker.store
	m.mu.Unlock()
	if p.Store.IsZero() {
		return fmt.Errorf("store %s: it was not read yet: %w", m.cfg.Store, haven.ErrUnavailable)
	}
	p, err := p.Sealed(key)
	if err != nil {
		return err
	}
	data, err := EncodePill(p)
	if err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), m.timing.Load().Timeout)
	defer cancel()
	if err := mailer.WritePill(ctx, RawPill{Host: p.Host, Data: data}); err != nil {
		return fmt.Errorf("store %s: %w", m.cfg.Store, err)
	}
	return nil
}

// WriteNow asks for a heartbeat before the next one is due. It never blocks.
func (m *Monitor) WriteNow() {
	select {
	case m.writeRequests <- struct{}{}:
	default:
	}
}
