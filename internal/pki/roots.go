package pki

import (
	"crypto/x509"
	"fmt"
	"os"

	"github.com/haven-ha/haven/internal/sys/fileform"
)

// Roots reads the CA certificates of a file, for clients of servers whose
// certificates the cluster's CA signed and that are no agents, such as the
// host helper.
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
