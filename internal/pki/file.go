package pki

import (
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/haven-ha/haven/internal/sys/atomicfile"
)

// File modes: a certificate may be read by everybody, a key by its owner only.
const (
	certMode = 0o644
	keyMode  = 0o600
)

// maxFile is the size limit of a PEM file.
const maxFile = 1 << 20

// SavePair writes a certificate and its key, each atomically. It overwrites existing files only if
// replace is set, because an overwritten CA key cannot be recovered.
func SavePair(pair Pair, certPath, keyPath string, replace bool) error {
	if !replace {
		for _, p := range []string{certPath, keyPath} {
			if _, err := os.Lstat(p); err == nil {
				return fmt.Errorf("cannot save %s: %w", p, fs.ErrExist)
			}
		}
	}
	// The key goes first: a certificate without its key is of no use, and a
	// key without a certificate is found by the next attempt.
	if err := writeFile(keyPath, pair.Key, keyMode, replace); err != nil {
		return fmt.Errorf("cannot save the key: %w", err)
	}
	if err := writeFile(certPath, pair.Cert, certMode, replace); err != nil {
		return fmt.Errorf("cannot save the certificate: %w", err)
	}
	return nil
}

// LoadPair reads what SavePair wrote, and refuses a key that others can read.
func LoadPair(certPath, keyPath string) (Pair, error) {
	cert, err := readFile(certPath)
	if err != nil {
		return Pair{}, fmt.Errorf("cannot load the certificate: %w", err)
	}
	info, err := os.Stat(keyPath)
	if err != nil {
		return Pair{}, fmt.Errorf("cannot load the key: %w", err)
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return Pair{}, fmt.Errorf("other users can access the key %s (mode %#o); run: chmod 0600 %[1]s", keyPath, mode)
	}
	key, err := readFile(keyPath)
	if err != nil {
		return Pair{}, fmt.Errorf("cannot load the key: %w", err)
	}
	return Pair{Cert: cert, Key: key}, nil
}

// FileIdentity returns the identity that a certificate file claims. It verifies nothing.
func FileIdentity(certPath string) (Identity, error) {
	data, err := readFile(certPath)
	if err != nil {
		return Identity{}, err
	}
	certs, err := parseCertificates(data)
	if err != nil {
		return Identity{}, err
	}
	return CertificateIdentity(leafFirst(certs)[0])
}

// LoadCA reads a CA from its two files.
func LoadCA(certPath, keyPath string) (*CA, error) {
	pair, err := LoadPair(certPath, keyPath)
	if err != nil {
		return nil, err
	}
	ca, err := ParseCA(pair)
	if err != nil {
		return nil, fmt.Errorf("cannot load the CA: %w", err)
	}
	return ca, nil
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // Nothing was written.
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxFile {
		return nil, fmt.Errorf("%s is larger than %d bytes", path, maxFile)
	}
	return data, nil
}

func writeFile(path string, data []byte, mode fs.FileMode, replace bool) error {
	chmod := func(f *os.File) error { return f.Chmod(mode) }
	return atomicfile.WriteWith(path, data, atomicfile.Options{TempPrefix: ".haven-pki-", Prepare: chmod, KeepExisting: !replace})
}
