package pki

import (
	"encoding/pem"
	"fmt"
	"io/fs"
	"net/netip"
	"path/filepath"
	"slices"
	"time"
)

// NeedsRenewal reports whether to get a new certificate from the signer with the given chain: if
// another authority issued this one, or if a third of its lifetime has passed and a new one would
// last longer.
func (c *Credentials) NeedsRenewal(signerChain []byte, now time.Time) bool {
	certs, err := parseCertificates(signerChain)
	if err != nil || !now.Before(certs[0].NotAfter) {
		return false
	}
	leaf, signer := c.current.Load().cert.Leaf, certs[0]
	if leaf.CheckSignatureFrom(signer) != nil {
		return true
	}
	return now.Sub(leaf.NotBefore) >= leaf.NotAfter.Sub(leaf.NotBefore)/3 && signer.NotAfter.After(leaf.NotAfter)
}

// Certificate returns the certificate in use and its intermediates, in PEM.
func (c *Credentials) Certificate() (chain []byte) {
	for _, der := range c.current.Load().cert.Certificate {
		chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return chain
}

// Addresses returns the IP addresses in a host's certificate.
func Addresses(certPEM []byte) (addrs []netip.Addr) {
	certs, err := parseCertificates(certPEM)
	if err != nil {
		return nil
	}
	for _, ip := range leafFirst(certs)[0].IPAddresses {
		if addr, ok := netip.AddrFromSlice(ip); ok {
			addrs = append(addrs, addr.Unmap())
		}
	}
	return addrs
}

// Replace checks a renewed certificate and its new key, saves them and puts them into use.
//
// Two files cannot be replaced at once. So the key file is written first, with the previous key
// after the new one: after a crash at any point, and for a concurrent reader such as the helper,
// it holds the key of whichever certificate is on disk.
func (c *Credentials) Replace(pair Pair) error {
	old := c.current.Load()
	m, err := newMaterial(c.cluster, old.caPEM, pair)
	if err != nil {
		return fmt.Errorf("renewed certificate: %w", err)
	}
	if m.id != old.id {
		return fmt.Errorf("%w: the renewed certificate is for %s, not %s", ErrWrongIdentity, m.id, old.id)
	}
	if c.files == (Files{}) {
		c.current.Store(m)
		return nil
	}
	if err := c.files.replace(pair); err != nil {
		return fmt.Errorf("cannot save the renewed certificate: %w", err)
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
