package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/fileform"
)

// certCheckInterval is how often the certificate files are checked for a renewal.
const certCheckInterval = time.Minute

// certificates holds the helper's server certificate and the CAs that it trusts as a client. They are
// kept in memory, so that a hung file system cannot block a handshake.
type certificates struct {
	plain             bool // there is no TLS
	certFile, keyFile string
	caFile            string
	own               atomic.Pointer[tls.Certificate]
	roots             atomic.Pointer[x509.CertPool]
	log               *slog.Logger
}

// loadCertificates reads the certificate files. Another helper is trusted if its certificate chains to
// the cluster's CA or to a certificate in helper.cert_file. The latter supports helper certificates
// from an external CA.
func loadCertificates(cfg *config.Config, log *slog.Logger) (*certificates, error) {
	c := &certificates{plain: cfg.Helper.Plain, certFile: cfg.Helper.CertFile, keyFile: cfg.Helper.KeyFile, caFile: cfg.API.CAFile, log: log}
	if c.plain {
		return c, nil
	}
	if err := c.readRoots(); err != nil {
		return nil, err
	}
	own, err := pki.LoadServerCertificate(c.certFile, c.keyFile)
	if err != nil {
		return nil, fmt.Errorf("cannot load the certificate: %w", err)
	}
	c.own.Store(&own)
	return c, nil
}

// readRoots loads the CAs against which other helpers are verified.
func (c *certificates) readRoots() error {
	roots, err := pki.Roots(c.caFile)
	if err != nil {
		return err
	}
	pem, err := os.ReadFile(c.certFile)
	if err != nil {
		return fmt.Errorf("cannot load the certificate: %w", err)
	}
	if err := fileform.AddRoots(roots, pem); err != nil {
		return fmt.Errorf("cannot load the certificate %s: %w", c.certFile, err)
	}
	c.roots.Store(roots)
	return nil
}

func (c *certificates) server() *tls.Config {
	if c.plain {
		return nil
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12, // for monitoring tools without TLS 1.3
		CipherSuites: []uint16{
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.own.Load(), nil },
	}
}

// authorities returns a function that yields the currently trusted CAs, or nil without TLS.
func (c *certificates) authorities() func() *x509.CertPool {
	if c.plain {
		return nil
	}
	return c.roots.Load
}

// renew periodically reloads the helper's certificate and the CAs, until ctx ends.
func (c *certificates) renew(ctx context.Context) {
	if c.plain {
		return
	}
	tick := time.NewTicker(certCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			c.reload()
		}
	}
}

func (c *certificates) reload() {
	if err := c.readRoots(); err != nil {
		c.log.Warn("cannot reload the CA certificates; keeping the previous ones", "error", err)
	}
	cert, err := pki.LoadServerCertificate(c.certFile, c.keyFile)
	switch {
	case err != nil:
		c.log.Warn("cannot reload the certificate; keeping the previous one", "error", err)
	case !sameLeaf(&cert, c.own.Load()):
		c.own.Store(&cert)
		c.log.Info("certificate was renewed")
	}
}

func sameLeaf(a, b *tls.Certificate) bool {
	x, errX := x509.ParseCertificate(a.Certificate[0])
	y, errY := x509.ParseCertificate(b.Certificate[0])
	return errX == nil && errY == nil && x.Equal(y)
}

func addrPort(addr netip.Addr, port int) netip.AddrPort {
	return netip.AddrPortFrom(addr.Unmap(), uint16(port)) // config keeps ports below 65536.
}
