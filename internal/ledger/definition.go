package ledger

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"sync"
)

// Definition is a VM's raw domain XML, compressed. It is never re-serialized, so the VM starts with
// exactly what the operator wrote.
type Definition struct {
	SHA string `json:"sha"` // hex SHA-256 of the XML
	GZ  []byte `json:"gz"`
}

// ErrTooLarge is wrapped by the error for a definition that the ledger cannot keep.
var ErrTooLarge = errors.New("the definition is too large")

// Packer compresses definitions. It reuses its compressors, because each takes almost a MiB. The zero
// value is ready, and safe for concurrent use.
type Packer struct{ idle sync.Pool }

// Pack compresses a definition.
func (p *Packer) Pack(xml []byte) (Definition, error) {
	if len(xml) > MaxDefinitionBytes {
		return Definition{}, fmt.Errorf("%w: it has %d bytes, and the limit is %d", ErrTooLarge, len(xml), MaxDefinitionBytes)
	}
	var b bytes.Buffer
	w, used := p.idle.Get().(*gzip.Writer)
	if !used {
		w = gzip.NewWriter(nil)
	}
	defer p.idle.Put(w)
	w.Reset(&b)
	if _, err := w.Write(xml); err != nil {
		return Definition{}, fmt.Errorf("pack definition: %w", err)
	}
	if err := w.Close(); err != nil {
		return Definition{}, fmt.Errorf("pack definition: %w", err)
	}
	if b.Len() > MaxPackedBytes {
		return Definition{}, fmt.Errorf("%w: it has %d bytes when compressed, and the limit is %d", ErrTooLarge, b.Len(), MaxPackedBytes)
	}
	sum := sha256.Sum256(xml)
	return Definition{SHA: hex.EncodeToString(sum[:]), GZ: b.Bytes()}, nil
}

// Unpack returns the XML, checked against its digest.
func (d Definition) Unpack() ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(d.GZ))
	if err != nil {
		return nil, fmt.Errorf("unpack definition: %w", err)
	}
	xml, err := io.ReadAll(io.LimitReader(r, MaxDefinitionBytes+1))
	if err != nil {
		return nil, fmt.Errorf("unpack definition: %w", err)
	}
	sum := sha256.Sum256(xml)
	if got := hex.EncodeToString(sum[:]); got != d.SHA {
		return nil, fmt.Errorf("unpack definition: digest is %s, recorded is %s", got, d.SHA)
	}
	return xml, nil
}
