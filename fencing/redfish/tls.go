package redfish

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/netx/bmckey"
)

// tls returns a TLS configuration that verifies the BMC against the CAs, the pin or both.
func (d *Driver) tls() (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}
	if d.pin != nil {
		cfg.VerifyConnection, cfg.CipherSuites = d.verifyPin, bmckey.CipherSuites()
	}
	if d.cfg.Roots == nil {
		cfg.InsecureSkipVerify = true // VerifyConnection checks the pin instead.
		return cfg, nil
	}
	pool, err := d.cfg.Roots()
	if err != nil {
		return nil, fmt.Errorf("load CA certificates: %w", err)
	}
	if pool == nil {
		return nil, errors.New("load CA certificates: none found")
	}
	cfg.RootCAs = pool // A nil pool would select the system's CAs.
	cfg.ServerName = d.addr.Addr().Unmap().WithZone("").String()
	if d.cfg.Name != "" {
		cfg.ServerName = d.cfg.Name
	}
	return cfg, nil
}

func (d *Driver) verifyPin(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return ErrCertificate
	}
	if pin := bmckey.Pin(state.PeerCertificates[0]); pin != hex.EncodeToString(d.pin) {
		return &fencing.KeyError{Pin: pin}
	}
	return nil
}

// handshakeError distinguishes a rejected certificate, incompatible TLS and a broken connection.
func handshakeError(err error) error {
	var verify *tls.CertificateVerificationError
	var invalid x509.CertificateInvalidError
	switch {
	case fencing.PresentedPin(err) != "", errors.As(err, &verify), errors.As(err, &invalid):
		return fmt.Errorf("%w: %w", ErrCertificate, err)
	}
	var alert *net.OpError // crypto/tls reports alerts as this type.
	var record tls.RecordHeaderError
	if (errors.As(err, &alert) && strings.HasSuffix(alert.Op, " error")) || errors.As(err, &record) {
		return fmt.Errorf("%w: TLS handshake failed (Haven needs TLS 1.2, and a pin if the BMC has only RSA key exchange): %w", fencing.ErrUnsupported, err)
	}
	return fmt.Errorf("%w: %w", fencing.ErrUnreachable, err)
}
