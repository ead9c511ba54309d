package historysync

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/vmrestart"
)

const (
	purpose  = "history"
	maxPlain = 64 << 20
)

// Seal compresses and encrypts a VM's history, which is its snapshot and checkpoint metadata.
// It returns nil for an empty history.
func Seal(keys firmware.Keys, vm haven.VMID, h vmrestart.History) ([]byte, error) {
	if h.Empty() {
		return nil, nil
	}
	var plain, packed bytes.Buffer
	encoder := json.NewEncoder(&plain)
	encoder.SetEscapeHTML(false) // Entries resemble each other, and should fit in DEFLATE's window.
	w, err := flate.NewWriter(&packed, flate.DefaultCompression)
	if err := errors.Join(err, encoder.Encode(h)); err != nil {
		return nil, err
	}
	size, err := plain.WriteTo(w)
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, err
	}
	data, err := keys.SealBlob(purpose, vm, packed.Bytes())
	if len(data) > firmware.MaxSealed || size > maxPlain {
		return nil, fmt.Errorf("the metadata exceeds %d KiB compressed or %d MiB in all; delete old snapshots or checkpoints", firmware.MaxSealed>>10, maxPlain>>20)
	}
	return data, err
}

// Open reverses Seal. Its errors never quote the content.
func Open(keys firmware.Keys, vm haven.VMID, data []byte) (h vmrestart.History, err error) {
	if len(data) == 0 {
		return h, nil
	}
	packed, err := keys.OpenBlob(purpose, vm, data)
	if err != nil {
		return h, err
	}
	if json.NewDecoder(io.LimitReader(flate.NewReader(bytes.NewReader(packed)), maxPlain)).Decode(&h) != nil {
		return vmrestart.History{}, errors.New("its content is malformed")
	}
	return h, nil
}
