package firmware

import (
	"errors"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/pki/seal"
)

// SealBlob encrypts any data of a VM in the same format as Seal. purpose names the kind of data and is
// authenticated with it, so that one kind cannot be decrypted as another. For firmware state, purpose is empty.
func (k Keys) SealBlob(purpose string, vm haven.VMID, plain []byte) ([]byte, error) {
	return envelope(purpose, vm).Seal(k, plain)
}

// OpenBlob decrypts what SealBlob returned. It fails with seal.ErrUnknownKey if none of the keys sealed it.
func (k Keys) OpenBlob(purpose string, vm haven.VMID, data []byte) ([]byte, error) {
	if len(data) > MaxSealed {
		return nil, fmt.Errorf("it is damaged: it has %d bytes", len(data))
	}
	plain, err := envelope(purpose, vm).Open(k, data)
	switch {
	case errors.Is(err, seal.ErrFormat):
		return nil, fmt.Errorf("it is %w; upgrade this host", err)
	case errors.Is(err, seal.ErrUnknownKey):
		return nil, fmt.Errorf("%w; install key %s again", err, seal.KeyIDOf(data))
	case errors.Is(err, seal.ErrDamaged):
		return nil, fmt.Errorf("it is %w or belongs to another VM", err)
	}
	return plain, err
}

func envelope(purpose string, vm haven.VMID) seal.Envelope {
	return seal.Envelope{Label: "haven firmware seal\x00" + string(vm), Associated: string(vm) + purpose}
}
