package storagebeat

import (
	"bytes"
	"context"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	haven "github.com/haven-ha/haven"
)

// A mailbox is a host's record on a store in which the master can place a poison pill. Readers of
// heartbeats ignore it.

var (
	// ErrNoMailbox is returned if the store has no mailbox for the host.
	ErrNoMailbox = errors.New("no mailbox")
	// ErrNewerPill is returned if the mailbox holds a pill from a newer term, which must
	// not be overwritten.
	ErrNewerPill = errors.New("a poison pill from a newer term exists")
)

// Pill is a poison pill: a request that a host reset itself at once. Writing one does not prove a reset.
type Pill struct {
	Store StoreID      `json:"store"`
	Host  haven.HostID `json:"host"` // the target host
	Boot  haven.BootID `json:"boot"` // the target boot
	// Incident and Attempt name the fence attempt in the ledger, and Term and By
	// the master that wrote this.
	Incident haven.IncidentID `json:"incident"`
	Attempt  uint32           `json:"attempt"`
	Term     haven.Term       `json:"term"`
	By       haven.HostID     `json:"by"`
	// Withdrawn means that the request has been cancelled.
	Withdrawn bool `json:"withdrawn,omitempty"`
	// Seal is an HMAC that shows that the writer has the cluster's key. See Pill.Sealed.
	Seal [sha256.Size]byte `json:"-"`
}

// RawPill is the undecoded contents of one mailbox.
type RawPill struct {
	Host haven.HostID // whose mailbox it is
	Data []byte       // RecordSize bytes, or nil if Err is set
	Err  error        // the error from reading this mailbox
}

// Mailer is a Device that has mailboxes.
type Mailer interface {
	// WritePill writes a pill to a host's mailbox and returns once it is durable. It
	// returns ErrNoMailbox, ErrNewerPill or the errors of Device.Write.
	WritePill(ctx context.Context, pill RawPill) error
}

// The layout of a pill; numbers are little-endian. Unused bytes are zero. All
// fields are in one sector, so that a write cannot be torn.
//
//	  0  magic              8 bytes
//	  8  version            u16
//	 12  checksum           u32, CRC-32C of the record with this field zero
//	 16  flags              u32
//	 20  attempt            u32
//	 24  store id           16 bytes
//	 40  generation, term   u64 each
//	 64  host, boot, by     64 bytes each: length u8, then text
//	256  incident           128 bytes: length u8, then text
//	384  seal               32 bytes
//	416  reserved
const (
	offPillAttempt  = 20
	offPillTerm     = 40
	offPillNames    = 64
	offPillIncident = 256
	incidentSize    = 128
	offPillSeal     = 384

	pillVersion = 1

	flagWithdrawn uint32 = 1
)

var pillMagic = [8]byte{'H', 'A', 'V', 'E', 'N', 'P', 'L', '\n'}

// EncodePill returns a pill as a record of RecordSize bytes. It fails if a required
// field is missing or too long.
func EncodePill(p Pill) ([]byte, error) {
	if _, err := haven.ParseHostID(string(p.Host)); err != nil {
		return nil, fmt.Errorf("encode pill: %w", err)
	}
	if p.Boot == "" || p.Incident == "" || p.By == "" || p.Term.IsZero() {
		return nil, fmt.Errorf("encode pill: boot %q, incident %q, term %s and writer %q must all be given", p.Boot, p.Incident, p.Term, p.By)
	}
	r := make([]byte, RecordSize)
	copy(r, pillMagic[:])
	binary.LittleEndian.PutUint16(r[offVersion:], pillVersion)
	if p.Withdrawn {
		binary.LittleEndian.PutUint32(r[offFlags:], flagWithdrawn)
	}
	binary.LittleEndian.PutUint32(r[offPillAttempt:], p.Attempt)
	copy(r[offStore:], p.Store[:])
	binary.LittleEndian.PutUint64(r[offPillTerm:], p.Term.Generation)
	binary.LittleEndian.PutUint64(r[offPillTerm+8:], p.Term.Term)
	for i, s := range []string{string(p.Host), string(p.Boot), string(p.By)} {
		if err := putName(r[offPillNames+nameSize*i:][:nameSize], s); err != nil {
			return nil, fmt.Errorf("encode pill: %w", err)
		}
	}
	if err := putName(r[offPillIncident:][:incidentSize], string(p.Incident)); err != nil {
		return nil, fmt.Errorf("encode pill: %w", err)
	}
	copy(r[offPillSeal:], p.Seal[:])
	binary.LittleEndian.PutUint32(r[offSum:], checksum(r))
	return r, nil
}

func putName(to []byte, s string) error {
	if len(s) >= len(to) {
		return fmt.Errorf("name %q is longer than %d bytes", s, len(to)-1)
	}
	to[0] = byte(len(s))
	copy(to[1:], s)
	return nil
}

// DecodePill parses a record. It accepts only the output of EncodePill, but does not
// verify the seal; see Pill.SealedBy. Its errors are those of Decode, where ErrBlank
// means that the mailbox was never used.
func DecodePill(r []byte) (Pill, error) {
	if len(r) != RecordSize {
		return Pill{}, fmt.Errorf("%d bytes instead of %d: %w", len(r), RecordSize, ErrTorn)
	}
	switch {
	case blank(r):
		return Pill{}, ErrBlank
	case [8]byte(r) != pillMagic:
		return Pill{}, fmt.Errorf("starts with % x: %w", r[:8], ErrForeign)
	case !recordIntact(r):
		return Pill{}, ErrTorn
	}
	if v := binary.LittleEndian.Uint16(r[offVersion:]); v != pillVersion {
		return Pill{}, fmt.Errorf("poison pill version %d, this program supports %d: %w", v, pillVersion, ErrVersion)
	}
	p := Pill{
		Store: StoreID(r[offStore : offStore+16]), Attempt: binary.LittleEndian.Uint32(r[offPillAttempt:]),
		Term: haven.Term{
			Generation: binary.LittleEndian.Uint64(r[offPillTerm:]), Term: binary.LittleEndian.Uint64(r[offPillTerm+8:]),
		},
		Withdrawn: binary.LittleEndian.Uint32(r[offFlags:])&flagWithdrawn != 0,
		Seal:      [sha256.Size]byte(r[offPillSeal:]),
	}
	var names [4]string
	for i := range names {
		at, size := offPillNames+nameSize*i, nameSize
		if i == 3 {
			at, size = offPillIncident, incidentSize
		}
		n := int(r[at])
		if n >= size {
			return Pill{}, fmt.Errorf("name of %d bytes: %w", n, ErrForeign)
		}
		names[i] = string(r[at+1 : at+1+n])
	}
	p.Host, p.Boot, p.By, p.Incident = haven.HostID(names[0]), haven.BootID(names[1]), haven.HostID(names[2]), haven.IncidentID(names[3])
	if again, err := EncodePill(p); err != nil || !bytes.Equal(again, r) {
		return Pill{}, fmt.Errorf("not in canonical form: %w", ErrForeign)
	}
	return p, nil
}

// DecodePillAt decodes a pill and verifies that it belongs to the store and to raw.Host.
// It returns raw.Err if that is set, and otherwise the errors of DecodePill.
func DecodePillAt(store StoreID, raw RawPill) (Pill, error) {
	if raw.Err != nil {
		return Pill{}, raw.Err
	}
	p, err := DecodePill(raw.Data)
	if err != nil {
		return Pill{}, err
	}
	if p.Store != store {
		return Pill{}, fmt.Errorf("written for store %s: %w", p.Store, ErrForeign)
	}
	if p.Host != raw.Host {
		return Pill{}, fmt.Errorf("written for host %s: %w", p.Host, ErrForeign)
	}
	return p, nil
}

// MayReplace returns an error if the mailbox holds a pill of a newer term for this host and store.
// Anything else may be overwritten.
func (p Pill) MayReplace(there []byte) error {
	old, err := DecodePillAt(p.Store, RawPill{Host: p.Host, Data: there})
	if err == nil && p.Term.Older(old.Term) {
		return fmt.Errorf("it is from term %s, written by %s, and this one is from term %s: %w", old.Term, old.By, p.Term, ErrNewerPill)
	}
	return nil
}

// PillKey derives a dedicated key for signing pills from a secret that all agents of
// the cluster share.
func PillKey(secret []byte, cluster string) ([]byte, error) {
	key, err := hkdf.Key(sha256.New, secret, []byte(cluster), "haven poison pill", sha256.Size)
	if err != nil {
		return nil, fmt.Errorf("derive the key for poison pills: %w", err)
	}
	return key, nil
}

// Sealed returns the pill with its Seal set to an HMAC over all other fields, so that it
// is valid only for this store, host, boot, attempt and term.
func (p Pill) Sealed(key []byte) (Pill, error) {
	p.Seal = [sha256.Size]byte{}
	r, err := EncodePill(p)
	if err != nil {
		return Pill{}, err
	}
	mac := hmac.New(sha256.New, key)
	mac.Write(r)
	copy(p.Seal[:], mac.Sum(nil))
	return p, nil
}

// SealedBy reports whether the pill was signed with one of the keys. If not, anyone with
// write access to the store may have written it.
func (p Pill) SealedBy(keys ...[]byte) bool {
	ok := false
	for _, key := range keys {
		want, err := p.Sealed(key)
		ok = (err == nil && hmac.Equal(want.Seal[:], p.Seal[:])) || ok
	}
	return ok
}
