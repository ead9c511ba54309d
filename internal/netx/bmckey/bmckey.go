// Package bmckey reads the public key of a BMC's Redfish service, so that an operator can accept it.
package bmckey

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"time"
)

// Placeholder is a well-formed pin that no key has. It lets settings be validated before the key is known.
const Placeholder = "ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff"

const (
	probeTimeout = 10 * time.Second
	maxAnswer    = 1 << 20
)

// Dial opens a connection.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// Pin returns the SHA-256 of a certificate's public key, in hexadecimal.
func Pin(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}

// CipherSuites adds RSA key exchange to the usual suites, because old BMCs have no other. It proves that the BMC
// has the pinned key, but gives no forward secrecy.
func CipherSuites() []uint16 {
	ids := []uint16{
		tls.TLS_RSA_WITH_AES_128_GCM_SHA256, tls.TLS_RSA_WITH_AES_256_GCM_SHA384,
		tls.TLS_RSA_WITH_AES_128_CBC_SHA, tls.TLS_RSA_WITH_AES_256_CBC_SHA, tls.TLS_RSA_WITH_AES_128_CBC_SHA256,
	}
	for _, s := range tls.CipherSuites() {
		ids = append(ids, s.ID)
	}
	return ids
}

// Probe returns the pin of the Redfish service at an address. It reads only the service root, which
// needs no login, and follows no redirect.
func Probe(ctx context.Context, dial Dial, addr netip.AddrPort) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	transport := &http.Transport{
		DialContext: func(_ context.Context, network, _ string) (net.Conn, error) { return dial(ctx, network, addr.String()) },
		// The operator verifies the key.
		TLSClientConfig:     &tls.Config{MinVersion: tls.VersionTLS12, CipherSuites: CipherSuites(), InsecureSkipVerify: true},
		TLSHandshakeTimeout: probeTimeout, MaxResponseHeaderBytes: maxAnswer, DisableKeepAlives: true,
	}
	for _, path := range []string{"/redfish/v1/", "/redfish/v1"} { // Some firmware serves only one of them.
		pin, err := readRoot(ctx, transport, &url.URL{Scheme: "https", Host: addr.String(), Path: path})
		op, _ := errors.AsType[*net.OpError](err)
		switch {
		case pin != "":
			return pin, nil
		case ctx.Err() != nil, op != nil && op.Op == "dial":
			return "", fmt.Errorf("nothing answers Redfish at %s", addr)
		case err != nil:
			return "", fmt.Errorf("cannot use Redfish at %s, which needs HTTPS with TLS 1.2 or later (%.200s)", addr, err.Error())
		}
	}
	return "", fmt.Errorf("the web server at %s has no Redfish service, or is still starting", addr)
}

// readRoot returns the server's pin, or "" if its answer is not a service root.
func readRoot(ctx context.Context, transport *http.Transport, u *url.URL) (string, error) {
	req := &http.Request{Method: http.MethodGet, URL: u, Header: http.Header{"Accept": {"application/json"}, "User-Agent": {"haven"}}}
	res, err := transport.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return "", err
	}
	defer func() { _ = res.Body.Close() }()
	var root struct{ RedfishVersion, Systems any }
	decoded := json.NewDecoder(io.LimitReader(res.Body, maxAnswer)).Decode(&root) == nil
	if !decoded || res.StatusCode != http.StatusOK || (root.RedfishVersion == nil && root.Systems == nil) {
		return "", nil
	}
	return Pin(res.TLS.PeerCertificates[0]), nil
}
