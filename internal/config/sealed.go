package config

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
)

// A sealed secret is
//
//	format (1 byte), key ID (8), nonce (12), ciphertext, tag (16)
//
// under AES-256-GCM, with a key derived from a gossip key and the secret's name. The header is the
// associated data. The plaintext is padded with zero bytes, which hides a password's length.
const (
	sealFormat     = 1
	sealHeaderSize = 1 + 8
	sealPadding    = 32
)

// ErrSealKey means that a secret is encrypted with a gossip key that this host does not have.
var ErrSealKey = errors.New("encrypted with a gossip key that this host does not have")

// sealKeyID is the fingerprint that 'haven keys list' shows for a gossip key.
func sealKeyID(key []byte) []byte {
	sum := sha256.Sum256(append([]byte("haven gossip key\x00"), key...))
	return sum[:sealHeaderSize-1]
}

func sealCipher(gossipKey []byte, name string) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, gossipKey, nil, "haven secret\x00"+name, 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// SealSecret encrypts a named secret under the first gossip key.
func SealSecret(gossipKeys [][]byte, name string, value Secret) ([]byte, error) {
	plain := []byte(value.Reveal())
	switch {
	case len(gossipKeys) == 0:
		return nil, fmt.Errorf("seal secret %s: there is no gossip key", name)
	case bytes.IndexByte(plain, 0) >= 0:
		return nil, fmt.Errorf("%w: secret %s is not text", ErrSecret, name)
	}
	aead, err := sealCipher(gossipKeys[0], name)
	if err != nil {
		return nil, fmt.Errorf("seal secret %s: %w", name, err)
	}
	plain = append(plain, make([]byte, sealPadding-len(plain)%sealPadding)...)
	header := append([]byte{sealFormat}, sealKeyID(gossipKeys[0])...)
	return aead.Seal(slices.Clone(header), nil, plain, header), nil
}

// OpenSecret decrypts what SealSecret returned for the same name, with whichever key sealed it.
func OpenSecret(gossipKeys [][]byte, name string, sealed []byte) (Secret, error) {
	if len(sealed) < sealHeaderSize || sealed[0] != sealFormat {
		return Secret{}, fmt.Errorf("secret %s is damaged, or in a format that this version of Haven cannot read", name)
	}
	header := sealed[:sealHeaderSize]
	i := slices.IndexFunc(gossipKeys, func(key []byte) bool { return bytes.Equal(sealKeyID(key), header[1:]) })
	if i < 0 {
		return Secret{}, fmt.Errorf("secret %s is %w (%s): install that key, or set the secret again", name, ErrSealKey, SealedWith(sealed))
	}
	aead, err := sealCipher(gossipKeys[i], name)
	if err != nil {
		return Secret{}, fmt.Errorf("open secret %s: %w", name, err)
	}
	plain, err := aead.Open(nil, nil, sealed[sealHeaderSize:], header)
	if err != nil {
		return Secret{}, fmt.Errorf("secret %s is damaged: set it again", name)
	}
	return NewSecret(string(bytes.TrimRight(plain, "\x00"))), nil
}

// SealedWith returns the fingerprint of the gossip key that sealed a secret, or "" if it is damaged.
func SealedWith(sealed []byte) string {
	if len(sealed) < sealHeaderSize {
		return ""
	}
	return hex.EncodeToString(sealed[1:sealHeaderSize])
}

// OpenSecrets decrypts all secrets that it can. The error tells of the first that it cannot.
func OpenSecrets(gossipKeys [][]byte, sealed map[string][]byte) (map[string]Secret, error) {
	var first error
	values := make(map[string]Secret, len(sealed))
	for _, name := range sorted(sealed) {
		switch value, err := OpenSecret(gossipKeys, name, sealed[name]); {
		case err == nil:
			values[name] = value
		case first == nil:
			first = err
		}
	}
	return values, first
}

// CachedSecrets returns a collection that has the secrets of this host's cache, opened with its
// gossip key file. After an error it has those that could be opened. It is for programs that run
// beside the agent, or before it.
func (c *Config) CachedSecrets(log *slog.Logger) (*Secrets, error) {
	secrets := NewSecrets(log)
	if !c.Managed() {
		return secrets, nil
	}
	cache, err := ReadCache(c.DataDir)
	if err != nil || len(cache.Secrets) == 0 {
		return secrets, err
	}
	keys, _, err := LoadGossipKeys(c.Gossip.KeyFile)
	if err != nil {
		return secrets, fmt.Errorf("cannot load the gossip keys, which decrypt the cluster's secrets: %w", err)
	}
	values, err := OpenSecrets(keys, cache.Secrets)
	secrets.Replace(values)
	return secrets, err
}

// ReadSecret returns the secret that a key's value refers to: a file, or secret:NAME.
func (c *Config) ReadSecret(ref string) (s Secret, warning string, err error) {
	if _, named := SecretName(ref); !named {
		return LoadSecret(ref)
	}
	secrets, unreadable := c.CachedSecrets(slog.New(slog.DiscardHandler))
	text, err := secrets.File(ref).Text()
	if err != nil {
		return Secret{}, "", cmp.Or(unreadable, err)
	}
	return NewSecret(text), "", nil
}
