package storagebeat

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"syscall"

	haven "github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/sys/blockio"
)

// Device is a Monitor's interface to one store. Child implements it, and so does the
// simulator. Calls are never concurrent, and must return soon after their context
// ends, even if the storage hangs.
type Device interface {
	// ReadAll reads the identity and every record. It fails as a whole when
	// the identity is missing (ErrNoIdentity) or foreign (ErrForeign), or
	// when records cannot be listed.
	ReadAll(ctx context.Context) (Contents, error)
	// Write writes one record in place and returns when the storage has it.
	// A record that is not for the store's present identity is refused with
	// ErrForeign. After an error the record may still arrive, even much later.
	Write(ctx context.Context, heartbeat RawHeartbeat) error
}

// HostReader is a Device or Backend that can read part of a store. A host that evaluates no others needs
// few records, and a thousand hosts reading all of them would overload the storage.
type HostReader interface {
	// ReadHosts is like ReadAll, but returns only the records and mailboxes of the given
	// hosts.
	ReadHosts(ctx context.Context, hosts []haven.HostID) (Contents, error)
}

// Contents is what a store holds.
type Contents struct {
	Identity   Identity
	Heartbeats []RawHeartbeat
	// Pills holds the mailboxes that have been used. To save I/O, a backend may return
	// only those of the hosts for which it writes heartbeats.
	Pills []RawPill
	// NoMailbox explains why the store has no mailboxes. It is empty if it has them.
	NoMailbox string
	// Mirror names the mirror between the hosts on which the store lies, such as "DRBD". It is empty if there is none.
	Mirror string
}

// Of returns the contents that belong to the given hosts. It keeps damaged records of
// an unknown host, because they may belong to one of them.
func (c Contents) Of(hosts []haven.HostID) Contents {
	other := func(h haven.HostID) bool { return h != "" && !slices.Contains(hosts, h) }
	c.Heartbeats = slices.DeleteFunc(slices.Clone(c.Heartbeats), func(r RawHeartbeat) bool { return other(r.Host) })
	c.Pills = slices.DeleteFunc(slices.Clone(c.Pills), func(r RawPill) bool { return other(r.Host) })
	return c
}

// Entry is one record decoded for display.
type Entry struct {
	Host      string     `json:"host"`
	Writer    string     `json:"writer"`
	Slot      uint16     `json:"slot,omitempty"`
	Heartbeat *Heartbeat `json:"beat,omitempty"`
	Error     string     `json:"error,omitempty"` // why there is no heartbeat
}

// PillEntry is one mailbox that was used, decoded for display.
type PillEntry struct {
	Host  string `json:"host"`
	Pill  *Pill  `json:"pill,omitempty"`
	Error string `json:"error,omitempty"` // why there is no pill
}

// DumpPills decodes all mailboxes that hold something.
func DumpPills(c Contents) []PillEntry {
	var entries []PillEntry
	for _, raw := range c.Pills {
		e := PillEntry{Host: string(raw.Host)}
		p, err := DecodePillAt(c.Identity.ID, raw)
		switch {
		case errors.Is(err, ErrBlank):
			continue
		case err != nil:
			e.Error = err.Error()
		default:
			e.Pill = &p
		}
		entries = append(entries, e)
	}
	return entries
}

// Dump decodes all records of a store.
func Dump(c Contents) []Entry {
	entries := make([]Entry, 0, len(c.Heartbeats))
	for _, raw := range c.Heartbeats {
		e := Entry{Host: string(raw.Host), Writer: raw.Writer.String(), Slot: raw.Slot}
		if b, err := DecodeAt(c.Identity.ID, raw); err != nil {
			e.Error = err.Error()
		} else {
			e.Heartbeat = &b
		}
		entries = append(entries, e)
	}
	return entries
}

// codeError is an error received from the child process: its text, and the sentinel
// error that it wraps.
type codeError struct {
	text string
	is   error
}

func (e *codeError) Error() string { return e.text }
func (e *codeError) Unwrap() error { return e.is }

// sentinelsByCode returns the sentinel errors that are preserved across the pipe, by wire name.
func sentinelsByCode() map[string]error {
	return map[string]error{
		"blank": ErrBlank, "torn": ErrTorn, "foreign": ErrForeign, "version": ErrVersion,
		"no-identity": ErrNoIdentity, "not-empty": ErrNotEmpty, "not-plain": blockio.ErrNotPlain, "timeout": ErrTimeout,
		"no-slot": ErrNoSlot, "slot-taken": ErrSlotTaken, "no-mailbox": ErrNoMailbox, "newer-pill": ErrNewerPill,
		"not-there": fs.ErrNotExist, "permission": fs.ErrPermission, "read-only": syscall.EROFS, "stale": syscall.ESTALE,
	}
}

type wireError struct {
	Code string `json:"code,omitempty"`
	Text string `json:"text"`
}

func toWire(err error) *wireError {
	if err == nil {
		return nil
	}
	w := &wireError{Text: err.Error()}
	for code, is := range sentinelsByCode() {
		// If several match, take the first by name, so that the result is deterministic.
		if errors.Is(err, is) && (w.Code == "" || code < w.Code) {
			w.Code = code
		}
	}
	return w
}

func fromWire(w *wireError) error {
	if w == nil {
		return nil
	}
	if is := sentinelsByCode()[w.Code]; is != nil {
		return &codeError{w.Text, is}
	}
	return errors.New(w.Text)
}
