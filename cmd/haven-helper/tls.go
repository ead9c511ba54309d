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

// certAge is how often the certificate's files are looked at for a new one.
const certAge = time.Minute

// certificates are what both sides of TLS need. Handshakes take them from
// memory, so that a file system that hangs stops no handshake.
type certificates struct {
	plain             bool // there is no TLS
	certFile, keyFile string
	caFile            string
	own               atomic.Pointer[tls.Certificate]
	roots             atomic.Pointer[x509.CertPool]
	log               *slog.Logger
}

// loadCertificates reads the files. A neighbour is genuine when its certificate
// comes from the cluster's CA, or from a certificate that stands in
// helper.cert_file: that is how helpers trust each other whose certificates
// come from elsewhere.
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

// readRoots reads from whom neighbours' certificates may come.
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

// authorities are those of neighbours; nil without TLS.
func (c *certificates) authorities() func() *x509.CertPool {
	if c.plain {
		return nil
	}
	return c.roots.Load
}

// renew takes up renewed certificates, its own and the authorities', until ctx ends.
func (c *certificates) renew(ctx context.Context) {
	if c.plain {
		return
	}
	tick := time.NewTicker(certAge)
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
