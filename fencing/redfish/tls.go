package redfish

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/haven-ha/haven/fencing"
)

// tls is how the board is verified: before anything is sent to it.
func (d *Driver) tls() (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}
	if d.pin != nil {
		cfg.VerifyConnection, cfg.CipherSuites = d.verifyPin, pinnedSuites()
	}
	if d.cfg.Roots == nil {
		cfg.InsecureSkipVerify = true // VerifyConnection is instead of it.
		return cfg, nil
	}
	pool, err := d.cfg.Roots()
	if err != nil {
		return nil, fmt.Errorf("load CA certificates: %w", err)
	}
	if pool == nil {
		return nil, errors.New("load CA certificates: none found")
	}
	cfg.RootCAs = pool // Nil would mean those of this machine.
	cfg.ServerName = d.addr.Addr().Unmap().WithZone("").String()
	if d.cfg.Name != "" {
		cfg.ServerName = d.cfg.Name
	}
	return cfg, nil
}

// pinnedSuites adds RSA key exchange to the usual suites, because old BMCs have no other. It proves that the BMC
// has the pinned key, but gives no forward secrecy.
func pinnedSuites() []uint16 {
	ids := []uint16{
		tls.TLS_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_RSA_WITH_AES_256_GCM_SHA384,
		tls.TLS_RSA_WITH_AES_128_CBC_SHA, tls.TLS_RSA_WITH_AES_256_CBC_SHA, tls.TLS_RSA_WITH_AES_128_CBC_SHA256,
	}
	for _, s := range tls.CipherSuites() {
		ids = append(ids, s.ID)
	}
	return ids
}

var errPin = errors.New("its public key does not match the pin")

func (d *Driver) verifyPin(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return errPin
	}
	sum := sha256.Sum256(state.PeerCertificates[0].RawSubjectPublicKeyInfo)
	if subtle.ConstantTimeCompare(sum[:], d.pin) != 1 {
		return fmt.Errorf("%w: it has %x", errPin, sum)
	}
	return nil
}

// handshakeError tells a wrong certificate from a broken connection.
func handshakeError(err error) error {
	var verify *tls.CertificateVerificationError
	var invalid x509.CertificateInvalidError
	switch {
	case errors.Is(err, errPin), errors.As(err, &verify), errors.As(err, &invalid):
		return fmt.Errorf("%w: %w", ErrCertificate, err)
	}
	var alert *net.OpError // as the library tells alerts, which have no other type
	var record tls.RecordHeaderError
	if errors.As(err, &alert) && strings.HasSuffix(alert.Op, " error") || errors.As(err, &record) {
		return fmt.Errorf("%w: TLS handshake failed (Haven needs TLS 1.2, and a pin if the BMC has only RSA key exchange): %w", fencing.ErrUnsupported, err)
	}
	return fmt.Errorf("%w: %w", fencing.ErrUnreachable, err)
}
