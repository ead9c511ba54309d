package pki

import (
	"crypto/x509"
	"fmt"
	"os"

	"github.com/haven-ha/haven/internal/sys/fileform"
)

// Roots reads a file of CA certificates into a pool. It is for verifying servers other than agents,
// such as haven-helper.
func Roots(caPath string) (*x509.CertPool, error) {
	data, err := os.ReadFile(caPath)
	if err != nil {
		return nil, fmt.Errorf("cannot read the CA certificates: %w", err)
	}
	roots := x509.NewCertPool()
	if err := fileform.AddRoots(roots, data); err != nil {
		return nil, fmt.Errorf("cannot read the CA certificates: %s: %w", caPath, err)
	}
	return roots, nil
}
