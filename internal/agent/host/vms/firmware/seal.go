package firmware

import (
	"bufio"
	"bytes"
	"compress/flate"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/pki/seal"
)

// The plaintext of a sealed copy is a DEFLATE stream of the parts as one line of JSON,
// followed by the content of each.
const (
	maxIndex = 32 << 10 // the line of JSON
	// MaxSealed is the largest size of a sealed copy.
	MaxSealed = 300 << 10
)

// Keys are the cluster's gossip keys. The first one seals, and each one opens.
type Keys [][]byte

// Sealed is an encrypted copy of a VM's firmware state.
type Sealed struct {
	KeyID  string // of the key that sealed it, as the list of gossip keys shows it
	Digest string // see Keys.Digest
	Data   []byte
}

// Format hides the keys from every verb.
func (k Keys) Format(f fmt.State, _ rune) { fmt.Fprintf(f, "[%d keys]", len(k)) }

// MarshalText hides the keys, also from encoding/json and log/slog.
func (k Keys) MarshalText() ([]byte, error) { return fmt.Append(nil, k), nil }

// PrimaryID returns the ID of the key that seals, or "" if there is none.
func (k Keys) PrimaryID() string {
	if len(k) == 0 {
		return ""
	}
	return seal.KeyID(k[0])
}

// Digest returns a keyed digest of the state's paths and content. It changes with these
// and with the primary key, but not with the host that captured them, and reveals nothing
// without the key. It is "" if there is no usable key.
func (k Keys) Digest(vm haven.VMID, s State) string {
	if len(k) == 0 {
		return ""
	}
	key, err := seal.Derive(k[0], "haven firmware digest\x00"+string(vm))
	if err != nil {
		return ""
	}
	mac := hmac.New(sha256.New, key)
	for _, p := range s.parts() {
		if !p.Shared {
			p.ID = ""
		}
		fmt.Fprintf(mac, "%q %q %q %q %d\n", p.Kind, p.Path, p.Name, p.ID, len(p.content))
		_, _ = mac.Write(p.content) // never fails
	}
	return hex.EncodeToString(mac.Sum(nil)[:16])
}

// Seal compresses the state and encrypts it with the primary key.
func (k Keys) Seal(vm haven.VMID, s State) (Sealed, error) {
	plain, err := pack(s.parts())
	if err != nil {
		return Sealed{}, fmt.Errorf("seal firmware state: %w", err)
	}
	data, err := k.SealBlob("", vm, plain)
	if err != nil {
		return Sealed{}, fmt.Errorf("seal firmware state: %w", err)
	}
	if len(data) > MaxSealed {
		return Sealed{}, fmt.Errorf("the UEFI variables and TPM state take %d KiB compressed, and the limit is %d KiB; keep them on shared storage",
			len(data)>>10+1, MaxSealed>>10)
	}
	return Sealed{KeyID: k.PrimaryID(), Digest: k.Digest(vm, s), Data: data}, nil
}

// Open decrypts a sealed copy of this VM's state. It fails with seal.ErrUnknownKey if none of
// the keys sealed it.
func (k Keys) Open(vm haven.VMID, data []byte) (State, error) {
	parts, err := k.open(vm, data)
	if err != nil {
		return State{}, fmt.Errorf("open the copy of the firmware state: %w", err)
	}
	return newState(parts), nil
}

func (k Keys) open(vm haven.VMID, data []byte) ([]part, error) {
	plain, err := k.OpenBlob("", vm, data)
	if err != nil {
		return nil, err
	}
	return unpack(plain)
}

func pack(parts []part) ([]byte, error) {
	var out bytes.Buffer
	w, err := flate.NewWriter(&out, flate.DefaultCompression)
	if err != nil {
		return nil, err
	}
	err = json.NewEncoder(w).Encode(parts)
	for _, p := range parts {
		_, werr := w.Write(p.content)
		err = errors.Join(err, werr)
	}
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}

// unpack's errors never quote the plaintext.
func unpack(plain []byte) ([]part, error) {
	malformed := errors.New("its content is malformed")
	r := bufio.NewReaderSize(flate.NewReader(bytes.NewReader(plain)), maxIndex)
	index, err := r.ReadSlice('\n')
	var parts []part
	if err != nil || json.Unmarshal(index, &parts) != nil || len(parts) > 2 {
		return nil, malformed
	}
	for i := range parts {
		p := &parts[i]
		named := (p.Dir == nil && p.Name == "") || (p.Dir != nil && p.Kind == kindTPM && slices.Contains(permanentFiles(), p.Name))
		if (p.Kind != kindNVRAM && p.Kind != kindTPM) || !named || p.Size < 0 || p.Size > maxContent {
			return nil, malformed
		}
		p.content = make([]byte, p.Size)
		if _, err := io.ReadFull(r, p.content); err != nil || (!p.Shared && p.validate() != nil) {
			return nil, malformed
		}
	}
	if _, err := r.ReadByte(); !errors.Is(err, io.EOF) {
		return nil, malformed
	}
	return parts, nil
}
