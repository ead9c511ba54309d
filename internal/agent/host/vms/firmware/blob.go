package firmware

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
)

// SealBlob encrypts data of a VM in the format of a sealed copy. The purpose is part of the
// associated data, so that one kind of data cannot be opened as another. Firmware state has none.
func (k Keys) SealBlob(purpose string, vm haven.VMID, plain []byte) ([]byte, error) {
	if len(k) == 0 {
		return nil, errors.New("there is no gossip key")
	}
	aead, err := newCipher(k[0], vm)
	if err != nil {
		return nil, err
	}
	header := append([]byte{sealFormat}, keyID(k[0])...)
	return aead.Seal(header, nil, plain, slices.Concat(header, []byte(vm), []byte(purpose))), nil
}

// OpenBlob decrypts what SealBlob returned. It fails with ErrUnknownKey if none of the keys sealed it.
func (k Keys) OpenBlob(purpose string, vm haven.VMID, data []byte) ([]byte, error) {
	if len(data) < headerSize || len(data) > MaxSealed {
		return nil, fmt.Errorf("it is damaged: it has %d bytes", len(data))
	}
	header := data[:headerSize]
	if header[0] != sealFormat {
		return nil, fmt.Errorf("it has format %d, which this version of Haven cannot read; upgrade this host", header[0])
	}
	i := slices.IndexFunc(k, func(key []byte) bool { return slices.Equal(keyID(key), header[1:]) })
	if i < 0 {
		return nil, fmt.Errorf("%w; install key %x again", ErrUnknownKey, header[1:])
	}
	aead, err := newCipher(k[i], vm)
	if err != nil {
		return nil, err
	}
	plain, err := aead.Open(nil, nil, data[headerSize:], slices.Concat(header, []byte(vm), []byte(purpose)))
	if err != nil {
		return nil, errors.New("it is damaged or belongs to another VM")
	}
	return plain, nil
}

// BlobKeyID returns the ID of the key that sealed data, or "" if data is too short.
func BlobKeyID(data []byte) string {
	if len(data) < headerSize {
		return ""
	}
	return hex.EncodeToString(data[1:headerSize])
}
