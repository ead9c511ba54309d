package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"

	"github.com/haven-ha/haven/internal/pki/seal"
)

// A secret is padded with zero bytes to a multiple of sealPadding, which hides a password's length.
const sealPadding = 32

func secretEnvelope(name string) seal.Envelope {
	return seal.Envelope{Label: "haven secret\x00" + name}
}

// SealSecret encrypts a named secret under the first gossip key.
func SealSecret(gossipKeys [][]byte, name string, value Secret) ([]byte, error) {
	plain := []byte(value.Reveal())
	if bytes.IndexByte(plain, 0) >= 0 {
		return nil, fmt.Errorf("%w: secret %s is not text", ErrSecret, name)
	}
	plain = append(plain, make([]byte, sealPadding-len(plain)%sealPadding)...)
	sealed, err := secretEnvelope(name).Seal(gossipKeys, plain)
	if err != nil {
		return nil, fmt.Errorf("seal secret %s: %w", name, err)
	}
	return sealed, nil
}

// OpenSecret decrypts what SealSecret returned for the same name, with whichever key sealed it.
func OpenSecret(gossipKeys [][]byte, name string, sealed []byte) (Secret, error) {
	plain, err := secretEnvelope(name).Open(gossipKeys, sealed)
	switch {
	case errors.Is(err, seal.ErrFormat):
		return Secret{}, fmt.Errorf("secret %s is damaged, or %w", name, err)
	case errors.Is(err, seal.ErrUnknownKey):
		return Secret{}, fmt.Errorf("secret %s is %w (%s): install that key, or set the secret again", name, err, seal.KeyIDOf(sealed))
	case errors.Is(err, seal.ErrDamaged):
		return Secret{}, fmt.Errorf("secret %s is %w: set it again", name, err)
	case err != nil:
		return Secret{}, fmt.Errorf("open secret %s: %w", name, err)
	}
	return NewSecret(string(bytes.TrimRight(plain, "\x00"))), nil
}

// OpenSecrets decrypts all secrets that it can. The error names the first that it cannot.
func OpenSecrets(gossipKeys [][]byte, sealed map[string][]byte) (map[string]Secret, error) {
	var first error
	values := make(map[string]Secret, len(sealed))
	for _, name := range sortedKeys(sealed) {
		switch value, err := OpenSecret(gossipKeys, name, sealed[name]); {
		case err == nil:
			values[name] = value
		case first == nil:
			first = err
		}
	}
	return values, first
}

// CachedSecrets returns the secrets in this host's settings cache, decrypted with its gossip keys.
// After an error, the result holds those that could be decrypted. It is for programs other than the
// running agent.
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
