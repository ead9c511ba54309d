// Package seal encrypts stored data with keys derived from the cluster's gossip keys. Sealed data is
//
//	format (1 byte), key ID (8), nonce (12), ciphertext, tag (16)
//
// under AES-256-GCM. Ledgers and backups hold such data, so the format must not change.
package seal

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"slices"
)

const (
	format     = 1
	idSize     = 8
	headerSize = 1 + idSize
)

// The errors of Open.
var (
	ErrUnknownKey = errors.New("encrypted with a gossip key that this host does not have")
	ErrFormat     = errors.New("in a format that this version of Haven cannot read")
	ErrDamaged    = errors.New("damaged")
)

// KeyID identifies a gossip key without revealing it, as 'haven keys list' shows it.
func KeyID(key []byte) string { return hex.EncodeToString(rawID(key)) }

func rawID(key []byte) []byte {
	sum := sha256.Sum256(append([]byte("haven gossip key\x00"), key...))
	return sum[:idSize]
}

// KeyIDOf returns the ID of the key that sealed data, or "" if data is too short.
func KeyIDOf(data []byte) string {
	if len(data) < headerSize {
		return ""
	}
	return hex.EncodeToString(data[1:headerSize])
}

// Derive returns a 32-byte key for the use that label names.
func Derive(key []byte, label string) ([]byte, error) {
	if len(key) < 16 {
		return nil, errors.New("the gossip key is shorter than 16 bytes")
	}
	return hkdf.Key(sha256.New, key, nil, label, 32)
}

// Envelope binds data to one use. Only an equal Envelope opens what it sealed.
type Envelope struct {
	Label      string // for Derive
	Associated string // authenticated after the header, but not stored
}

// Seal encrypts plaintext with the first key.
func (e Envelope) Seal(keys [][]byte, plaintext []byte) ([]byte, error) {
	if len(keys) == 0 {
		return nil, errors.New("there is no gossip key")
	}
	aead, err := e.newCipher(keys[0])
	if err != nil {
		return nil, err
	}
	header := append([]byte{format}, rawID(keys[0])...)
	return aead.Seal(header, nil, plaintext, slices.Concat(header, []byte(e.Associated))), nil
}

// Open decrypts data with whichever key sealed it.
func (e Envelope) Open(keys [][]byte, data []byte) ([]byte, error) {
	i := slices.IndexFunc(keys, func(key []byte) bool { return KeyID(key) == KeyIDOf(data) })
	switch {
	case len(data) < headerSize:
		return nil, ErrDamaged
	case data[0] != format:
		return nil, ErrFormat
	case i < 0:
		return nil, ErrUnknownKey
	}
	aead, err := e.newCipher(keys[i])
	if err != nil {
		return nil, err
	}
	plaintext, err := aead.Open(nil, nil, data[headerSize:], slices.Concat(data[:headerSize], []byte(e.Associated)))
	if err != nil {
		return nil, ErrDamaged
	}
	return plaintext, nil
}

func (e Envelope) newCipher(gossipKey []byte) (cipher.AEAD, error) {
	key, err := Derive(gossipKey, e.Label)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
