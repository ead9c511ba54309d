package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// company is a root CA and an issuing CA that Haven did not make.
type company struct {
	root, issuing *x509.Certificate
	key           crypto.Signer // of the issuing CA
}

func made[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func inPEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func certPEM(c *x509.Certificate) string { return inPEM("CERTIFICATE", c.Raw) }

func keyPEM(key any) string { return inPEM("PRIVATE KEY", made(x509.MarshalPKCS8PrivateKey(key))) }

func signed(c, parent *x509.Certificate, key, parentKey crypto.Signer) *x509.Certificate {
	c.NotBefore, c.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	return made(x509.ParseCertificate(made(x509.CreateCertificate(rand.Reader, c, parent, key.Public(), parentKey))))
}

func newCompany() company {
	authority := func(name string) *x509.Certificate {
		return &x509.Certificate{
			Subject: pkix.Name{CommonName: name, Organization: []string{"prod"}}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		}
	}
	rootKey, key := made(newKey()), made(rsa.GenerateKey(rand.Reader, 2048))
	root := signed(authority("root"), authority("root"), rootKey, rootKey)
	return company{root, signed(authority("issuing"), root, key, rootKey), key}
}

func (c company) leaf(key crypto.Signer, changes ...func(*x509.Certificate)) *x509.Certificate {
	leaf := &x509.Certificate{
		DNSNames: []string{"h1.example.com", "h1"}, URIs: []*url.URL{Identity{Cluster: "prod", Host: "h1"}.uri()},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, change := range changes {
		change(leaf)
	}
	return signed(leaf, c.issuing, key, c.key)
}

func (c company) chain(key crypto.Signer, changes ...func(*x509.Certificate)) string {
	return certPEM(c.leaf(key, changes...)) + certPEM(c.issuing)
}

func inPKCS7(certs ...*x509.Certificate) []byte {
	tagged := func(data []byte) asn1.RawValue {
		return asn1.RawValue{Class: asn1.ClassContextSpecific, IsCompound: true, Bytes: data}
	}
	var all []byte
	for _, c := range certs {
		all = append(all, c.Raw...)
	}
	set := asn1.RawValue{Tag: asn1.TagSet, IsCompound: true}
	data := made(asn1.Marshal([]any{1, set, []any{asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 1}}, tagged(all), set}))
	return made(asn1.Marshal([]any{asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 2}, tagged(data)}))
}

// TestFileForms makes a mutual TLS handshake with each form of certificate and key.
func TestFileForms(t *testing.T) {
	c := newCompany()
	ec, rsaKey := made(ecdsa.GenerateKey(elliptic.P384(), rand.Reader)), made(rsa.GenerateKey(rand.Reader, 2048))
	edKey := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	root, chain, key, leaf := certPEM(c.root), c.chain(ec), keyPEM(ec), c.leaf(ec)
	each := func(change func(string) string) [3]string { return [3]string{change(root), change(chain), change(key)} }
	lineEnd := func(with string) [3]string {
		return each(func(s string) string { return strings.ReplaceAll(s, "\n", with) })
	}
	for name, files := range map[string][3]string{
		"RSA in PKCS 8":      {root, c.chain(rsaKey), keyPEM(rsaKey)},
		"RSA in PKCS 1":      {root, c.chain(rsaKey), inPEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey))},
		"EC with parameters": {root, chain, inPEM("EC PARAMETERS", []byte{6, 1, 1}) + inPEM("EC PRIVATE KEY", made(x509.MarshalECPrivateKey(ec)))},
		"Ed25519":            {root, c.chain(edKey), keyPEM(edKey)},
		"root first":         {root, root + certPEM(c.issuing) + certPEM(leaf), key},
		"issuer in CA file":  {root + certPEM(c.issuing), certPEM(leaf), key},
		"combined":           {root, key + chain, chain + key},
		"joined with cat":    {root, strings.TrimSpace(certPEM(leaf)) + certPEM(c.issuing), "\ufeff" + chain + "\ufeff" + key},
		"DER":                {string(c.root.Raw), string(slices.Concat(leaf.Raw, c.issuing.Raw)), string(made(x509.MarshalPKCS8PrivateKey(ec)))},
		"PKCS 7":             {string(inPKCS7(c.root)), inPEM("CERTIFICATE", inPKCS7(c.issuing, leaf)), key},
		"bare base64":        {base64.StdEncoding.EncodeToString(c.root.Raw), chain, key},
		"text around":        each(func(s string) string { return "Bag Attributes\n    localKeyID: 01\n" + s + "end\n" }),
		"BOM":                each(func(s string) string { return "\ufeff" + s }),
		"UTF-16":             each(func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" }),
		"CRLF":               lineEnd("\r\n"),
		"CR":                 lineEnd("\r"),
		"NUL at the end":     each(func(s string) string { return s + "\x00" }),
		"indented":           each(func(s string) string { return "  " + strings.ReplaceAll(s, "\n", "\n  ") }),
		"folded":             lineEnd(" "),
		"escaped":            lineEnd(`\n`),
	} {
		t.Run(name, func(t *testing.T) {
			creds, err := NewCredentials("prod", []byte(files[0]), Pair{Cert: []byte(files[1]), Key: []byte(files[2])})
			if err != nil {
				t.Fatal(err)
			}
			near, far := net.Pipe()
			defer near.Close()
			served := make(chan error, 1)
			go func() {
				defer far.Close()
				served <- tls.Server(far, creds.ServerConfig(nil, nil)).HandshakeContext(t.Context())
			}()
			if err := tls.Client(near, creds.ClientConfig("h1", nil)).HandshakeContext(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := <-served; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestFileFormsThatAreRefused(t *testing.T) {
	c := newCompany()
	ec, weak := made(newKey()), made(rsa.GenerateKey(rand.Reader, 1024))
	root, chain, key := certPEM(c.root), c.chain(ec), keyPEM(ec)
	legacy := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}, Bytes: []byte{1}})
	for want, files := range map[string][3]string{
		"key is encrypted":        {root, chain, inPEM("ENCRYPTED PRIVATE KEY", []byte{1})},
		"openssl pkey":            {root, chain, string(legacy)},
		"openssl pkcs12":          {root, string(made(asn1.Marshal([]any{3, []any{1}}))), key},
		"append any intermediate": {root, certPEM(c.leaf(ec)), key},
		`"CERTIFICATE REQUEST"`:   {root, inPEM("CERTIFICATE REQUEST", []byte{1}), key},
		"cut off":                 {root, chain[:200], key},
		"CA file: no certificate": {"# " + strings.ReplaceAll(root, "\n", "\n# "), chain, key},
		"the file is not DER":     {root, strings.Join(strings.Split(chain, ""), "\x00"), key},
		"key file is not DER":     {root, chain, strings.Join(strings.Split(key, ""), "\x00")},
		"at least 2048":           {root, c.chain(weak), keyPEM(weak)},
		"URI:haven://prod/host/":  {root, c.chain(ec, func(c *x509.Certificate) { c.URIs = nil }), key},
		"DNS:h1,":                 {root, c.chain(ec, func(c *x509.Certificate) { c.DNSNames = c.DNSNames[:1] }), key},
		"usage clientAuth":        {root, c.chain(ec, func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }), key},
	} {
		if _, err := NewCredentials("prod", []byte(files[0]), Pair{Cert: []byte(files[1]), Key: []byte(files[2])}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestRenewKeepsKeyAndChainOfCombinedFile(t *testing.T) {
	c, key := newCompany(), made(rsa.GenerateKey(rand.Reader, 2048))
	ca := made(ParseCA(Pair{Cert: []byte(certPEM(c.issuing)), Key: []byte(keyPEM(c.key))}))
	path, old := filepath.Join(t.TempDir(), "host.pem"), []byte(keyPEM(key)+c.chain(key))
	if err := os.WriteFile(path, old, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ca.Renew(old, time.Minute, true); err == nil {
		t.Error("a new key would not reach the combined file")
	}
	if err := SaveCertificate(made(ca.Renew(old, time.Minute, false)).Cert, path); err != nil {
		t.Fatal(err)
	}
	pair := made(LoadPair(path, path))
	if err := Check("prod", []byte(certPEM(c.root)), pair, time.Now()); err != nil || bytes.Equal(pair.Cert, old) {
		t.Errorf("the renewed file: %v", err)
	}
}

func TestVisitorOfCompanyCA(t *testing.T) {
	key := made(newKey())
	ca := &x509.Certificate{Subject: pkix.Name{Organization: []string{"Example Inc."}}, IsCA: true, BasicConstraintsValid: true}
	root := []byte(certPEM(signed(ca, ca, key, key)))
	if _, err := NewAnonymous(root); err == nil || !strings.Contains(err.Error(), "name no cluster") {
		t.Errorf("without a cluster: %v", err)
	}
	if got := made(NewAnonymousFor("prod", root)).cluster; got != "prod" {
		t.Errorf("the server must be of cluster %q", got)
	}
	for name, want := range map[string]string{"Acme Root": "prod", caName("acme"): "acme"} {
		ca.Subject = pkix.Name{CommonName: name, Organization: []string{"acme"}}
		if got := made(NewAnonymousFor("prod", []byte(certPEM(signed(ca, ca, key, key))))).cluster; got != want {
			t.Errorf("with the CA %q the server must be of cluster %q, want %q", name, got, want)
		}
	}
}
