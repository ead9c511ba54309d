// Package backup reads and writes ledger backups. A backup is one line of JSON, the [Header], followed
// by a snapshot of the ledger, in which [SealSecrets] has encrypted the secrets of definitions.
package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/haven-ha/haven"
)

// Version is the version of the file format.
const Version = 1

// maxHeader bounds the first line.
const maxHeader = 4 << 10

// ErrBad is returned for a file that is not a backup, or is damaged.
var ErrBad = errors.New("not a whole backup of a ledger")

// Header is the first line, in JSON.
type Header struct {
	Version    int    `json:"version"`
	Cluster    string `json:"cluster"`
	Generation uint64 `json:"generation"`
	// Index and Term identify the last log entry that the snapshot includes.
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Hosts and VMs are the numbers of hosts and VMs in the snapshot.
	Hosts int `json:"hosts"`
	VMs   int `json:"vms"`
	// TakenAt and TakenBy are informational.
	TakenAt time.Time    `json:"taken_at"`
	TakenBy haven.HostID `json:"taken_by"`
	Size    int          `json:"size"` // of the snapshot, in bytes
	// SHA256 is a checksum in hex. It covers the other header fields and the snapshot.
	SHA256 string `json:"sha256"`
}

// Write returns a backup of a snapshot. It fills in the header's version, size and checksum.
func Write(h Header, ledger []byte) ([]byte, error) {
	h.Version, h.Size, h.TakenAt = Version, len(ledger), h.TakenAt.UTC().Round(time.Second)
	var err error
	if h.SHA256, err = h.sum(ledger); err != nil {
		return nil, err
	}
	line, err := json.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("write backup: %w", err)
	}
	return append(append(line, '\n'), ledger...), nil
}

// ReadHeader returns the header at the start of a backup, and what follows it. It verifies no checksum. Errors wrap ErrBad.
func ReadHeader(data []byte) (Header, []byte, error) {
	line, rest, found := bytes.Cut(data, []byte("\n"))
	if !found || len(line) > maxHeader {
		return Header{}, nil, fmt.Errorf("%w: it does not begin with a description", ErrBad)
	}
	var h Header
	d := json.NewDecoder(bytes.NewReader(line))
	if err := d.Decode(&h); err != nil {
		return Header{}, nil, fmt.Errorf("%w: read its description: %w", ErrBad, err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return Header{}, nil, fmt.Errorf("%w: there is more behind its description", ErrBad)
	}
	if h.Version != Version {
		return Header{}, nil, fmt.Errorf("%w: it has version %d, this program knows %d", ErrBad, h.Version, Version)
	}
	return h, rest, nil
}

// Read verifies a backup and returns its header and snapshot. Errors wrap ErrBad.
func Read(data []byte) (Header, []byte, error) {
	h, ledger, err := ReadHeader(data)
	if err != nil {
		return Header{}, nil, err
	}
	sum, err := h.sum(ledger)
	if err != nil {
		return Header{}, nil, err
	}
	if h.Size != len(ledger) || h.SHA256 != sum {
		return Header{}, nil, fmt.Errorf("%w: its checksum does not match", ErrBad)
	}
	return h, ledger, nil
}

func (h Header) sum(ledger []byte) (string, error) {
	h.SHA256 = ""
	line, err := json.Marshal(h)
	if err != nil {
		return "", fmt.Errorf("describe backup: %w", err)
	}
	s := sha256.New()
	s.Write(line)
	s.Write(ledger)
	return hex.EncodeToString(s.Sum(nil)), nil
}
