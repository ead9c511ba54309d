package storagebeat

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
)

// Reasons why a store is not used at all.
var (
	// ErrNoIdentity is returned when there is no identity at the path, because
	// haven store init was not run or the storage is not mounted.
	ErrNoIdentity = errors.New("no store identity")
	// ErrNotEmpty is returned when the location for a new store already holds data.
	ErrNotEmpty = errors.New("the location is not empty")
	// ErrNoSlot is returned when a host has no slot on a block store, usually because
	// no master has assigned it one yet.
	ErrNoSlot = errors.New("no slot yet")
	// ErrSlotTaken is returned when the slot that the ledger assigned holds another
	// host's record. That record is left in place.
	ErrSlotTaken = errors.New("the slot belongs to another host")
)

const (
	identityMagic   = "haven-store"
	identityVersion = 1
	identityLimit   = 4096
)

// Identity identifies a store. haven store init writes it once. A location without
// an identity is neither read nor written.
type Identity struct {
	ID      StoreID `json:"id"`
	Cluster string  `json:"cluster"` // the cluster's configured name
}

type identityFile struct {
	Magic  string `json:"magic"`
	Format int    `json:"format"`
	Identity
}

var clusterPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$`)

// Check validates the identity. It needs an ID, and a cluster name of 1 to 63 letters,
// digits, '.', '_' and '-' that begins and ends with a letter or digit.
func (id Identity) Check() error {
	if id.ID.IsZero() || len(id.Cluster) > 63 || !clusterPattern.MatchString(id.Cluster) {
		return fmt.Errorf("identity %s of cluster %q is not valid", id.ID, id.Cluster)
	}
	return nil
}

// EncodeIdentity writes an identity as text, of at most 4096 bytes.
func EncodeIdentity(id Identity) ([]byte, error) {
	if err := id.Check(); err != nil {
		return nil, err
	}
	b, err := json.MarshalIndent(identityFile{identityMagic, identityVersion, id}, "", "  ")
	return append(b, '\n'), err
}

// DecodeIdentity reads what EncodeIdentity wrote. It returns ErrForeign for anything
// that it would not have written.
func DecodeIdentity(b []byte) (Identity, error) {
	var f identityFile
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&f); err != nil {
		return Identity{}, fmt.Errorf("decode identity: %w: %w", err, ErrForeign)
	}
	if f.Magic != identityMagic {
		return Identity{}, fmt.Errorf("identity has type %q: %w", f.Magic, ErrForeign)
	}
	if f.Format != identityVersion {
		return Identity{}, fmt.Errorf("store format %d, this program supports %d: %w", f.Format, identityVersion, ErrForeign)
	}
	if err := f.Check(); err != nil {
		return Identity{}, fmt.Errorf("%w: %w", err, ErrForeign)
	}
	return f.Identity, nil
}
