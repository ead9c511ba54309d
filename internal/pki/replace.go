package pki

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"
)

// RenewAt is when the certificate should be renewed: when two thirds of SignedLifetime are left, or
// two thirds of its own lifetime if that is shorter.
func (c *Credentials) RenewAt() time.Time {
	leaf := c.now.Load().cert.Leaf
	return leaf.NotAfter.Add(-min(leaf.NotAfter.Sub(leaf.NotBefore), SignedLifetime) / 3 * 2)
}

// IssuedBy reports whether the certificate was issued by the signer with the given chain.
func (c *Credentials) IssuedBy(signerChain []byte) bool {
	certs, err := parseCertificates(signerChain)
	return err == nil && c.now.Load().cert.Leaf.CheckSignatureFrom(certs[0]) == nil
}

// Replace checks a renewed certificate and its new key, saves them and puts them into use.
//
// Two files cannot be replaced at once. So the key file is written first, with the previous key
// after the new one: after a crash at any point, and for a concurrent reader such as the helper,
// it holds the key of whichever certificate is on disk.
func (c *Credentials) Replace(pair Pair) error {
	old := c.now.Load()
	m, err := newMaterial(c.cluster, old.caPEM, pair)
	if err != nil {
		return fmt.Errorf("renewed certificate: %w", err)
	}
	if m.id != old.id {
		return fmt.Errorf("%w: the renewed certificate is for %s, not %s", ErrWrongIdentity, m.id, old.id)
	}
	if c.files == (Files{}) {
		c.now.Store(m)
		return nil
	}
	if err := c.files.replace(pair); err != nil {
		return fmt.Errorf("save renewed certificate: %w", err)
	}
	return c.Reload()
}

func (f Files) replace(pair Pair) error {
	if f.Cert == f.Key {
		return replaceTarget(f.Key, slices.Concat(pair.Cert, pair.Key), keyMode)
	}
	onDisk, err := LoadPair(f.Cert, f.Key)
	if err != nil {
		return err
	}
	_, key, err := parsePair(onDisk)
	if err != nil {
		return err
	}
	previous, err := encodeKey(key)
	if err != nil {
		return err
	}
	if err := replaceTarget(f.Key, slices.Concat(pair.Key, previous), keyMode); err != nil {
		return err
	}
	return replaceTarget(f.Cert, pair.Cert, certMode)
}

// replaceTarget replaces a file atomically, and keeps a symbolic link to it.
func replaceTarget(path string, data []byte, mode fs.FileMode) error {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	return writeFile(target, data, mode, true)
}
