package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const day = 24 * time.Hour

func got[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func founded() (BootstrapCertificates, *Signer) {
	f := got(NewCluster("prod", "a", []netip.Addr{netip.MustParseAddr("10.0.0.1")}))
	return f, got(ParseSigner("prod", f.Signer))
}

func signedPair(s *Signer) Pair {
	key := got(NewHostKey())
	r := got(ParseRequest(got(NewRequest("prod", "a", netip.Addr{}, key))))
	return Pair{Cert: got(s.SignHost("a", nil, r.Key, SignedLifetime)), Key: key}
}

func TestSignerCannotCertifyOperators(t *testing.T) {
	f, signer := founded()
	forged := got(signer.ca.IssueOperator("eve", RoleAdmin, day))
	forged.Cert = slices.Concat(forged.Cert, signer.Chain())
	genuine := got(got(ParseCA(f.CA)).IssueOperator("maria", RoleAdmin, day))
	roots := got(NewCredentials("prod", f.CA.Cert, f.Host)).Roots()
	for name, tc := range map[string]struct {
		pair Pair
		want error
	}{"forged": {forged, ErrWrongIdentity}, "operator": {genuine, nil}, "host": {f.Host, nil}} {
		chains := got(verifyChain(tc.pair.Cert, roots, x509.ExtKeyUsageClientAuth))
		if _, err := PeerIdentity(tls.ConnectionState{VerifiedChains: chains, PeerCertificates: chains[0]}); !errors.Is(err, tc.want) {
			t.Errorf("%s: handshake got %v, want %v", name, err, tc.want)
		}
		if err := Check("prod", f.CA.Cert, tc.pair, time.Now()); !errors.Is(err, tc.want) {
			t.Errorf("%s: Check got %v, want %v", name, err, tc.want)
		}
	}
	for name, pair := range map[string]Pair{"the root CA": f.CA, "a host": f.Host} {
		if _, err := ParseSigner("prod", pair); err == nil {
			t.Errorf("%s was accepted as a signer", name)
		}
	}
}

func TestSignerUnderCAWithoutIntermediates(t *testing.T) {
	made := got(NewCA("prod", DefaultCALifetime))
	template := *made.cert
	template.MaxPathLen, template.MaxPathLenZero = 0, true
	old := got(ParseCA(Pair{Cert: got(signPublic(&template, &template, made.key.Public(), made.key)), Key: made.pair.Key}))
	host := got(old.IssueHost("a", nil, day))
	extended := got(old.AllowingSigner())
	if old.AllowsSigner() || !extended.AllowsSigner() {
		t.Fatalf("allows a signer: before %v, after %v", old.AllowsSigner(), extended.AllowsSigner())
	}
	signed := signedPair(got(ParseSigner("prod", got(extended.IssueSigner(day)))))
	if err := got(NewCredentials("prod", old.pair.Cert, host)).CheckHostCertificate("a", signed.Cert); err == nil || !strings.Contains(err.Error(), "install the ca.pem") {
		t.Errorf("with the old CA file: %v", err)
	}
	if err := got(NewCredentials("prod", extended.pair.Cert, host)).CheckHostCertificate("a", signed.Cert); err != nil {
		t.Errorf("with the extended CA file: %v", err)
	}
}

func TestReplaceSurvivesACrashBetweenTheFiles(t *testing.T) {
	f, signer := founded()
	dir := t.TempDir()
	files := Files{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "host.pem"), Key: filepath.Join(dir, "host.key")}
	if err := errors.Join(os.WriteFile(files.CA, f.CA.Cert, 0o600), SavePair(f.Host, files.Cert, files.Key, false)); err != nil {
		t.Fatal(err)
	}
	load := func(want Pair) *Credentials {
		t.Helper()
		c, err := LoadCredentials("prod", files, slog.New(slog.DiscardHandler))
		_, helperErr := LoadServerCertificate(files.Cert, files.Key)
		if err != nil || helperErr != nil || string(c.Certificate()) != string(want.Cert) {
			t.Fatalf("the files do not hold the expected certificate: agent %v, helper %v", err, helperErr)
		}
		return c
	}
	for range 2 { // The key file is written, and the certificate is not.
		if err := errors.Join(load(f.Host).Replace(signedPair(signer)), SaveCertificate(f.Host.Cert, files.Cert)); err != nil {
			t.Fatal(err)
		}
	}
	c, next := load(f.Host), signedPair(signer)
	if err := c.Replace(next); err != nil || string(c.Certificate()) != string(next.Cert) {
		t.Fatalf("the new certificate is not in use: %v", err)
	}
	_, foreign := founded()
	if err := c.Replace(signedPair(foreign)); err == nil {
		t.Error("a certificate from another CA was saved")
	}
	load(next)
	if keys := allKeys(got(os.ReadFile(files.Key))); len(keys) != 2 {
		t.Errorf("the key file has %d keys, want the new and the previous one", len(keys))
	}
}

func TestWhenToRenew(t *testing.T) {
	f, signer := founded()
	c := got(NewCredentials("prod", f.CA.Cert, f.Host))
	ending := got(ParseSigner("prod", got(got(ParseCA(f.CA)).IssueSigner(60*day))))
	capped := got(NewCredentials("prod", f.CA.Cert, signedPair(ending)))
	for name, tc := range map[string]struct {
		c     *Credentials
		chain []byte
		after time.Duration
		want  bool
	}{
		"fresh":                      {c, signer.Chain(), 120 * day, false},
		"a third has passed":         {c, signer.Chain(), 122 * day, true},
		"no signer":                  {c, nil, 360 * day, false},
		"a new signer":               {capped, signer.Chain(), 0, true},
		"the signer lasts no longer": {capped, ending.Chain(), 50 * day, false},
		"the signer has expired":     {c, ending.Chain(), 200 * day, false},
	} {
		if is := tc.c.NeedsRenewal(tc.chain, time.Now().Add(tc.after)); is != tc.want {
			t.Errorf("%s: renews %v, want %v", name, is, tc.want)
		}
	}
	if !capped.NotAfter().Equal(ending.NotAfter()) {
		t.Errorf("a certificate lasts until %s, its signer until %s", capped.NotAfter(), ending.NotAfter())
	}
}

func TestHostThatWasOffPastItsExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, signer := founded()
		time.Sleep(SignedLifetime + day)
		if _, err := NewCredentials("prod", f.CA.Cert, f.Host); err == nil || !strings.Contains(err.Error(), "haven pki renew") {
			t.Errorf("its agent starts with: %v", err)
		}
		master := got(NewCredentials("prod", f.CA.Cert, signedPair(signer)))
		if master.CheckHostCertificate("a", f.Host.Cert) == nil {
			t.Error("the master would renew an expired certificate")
		}
		renewed := got(got(ParseCA(f.CA)).Renew(f.Host.Cert, day, false))
		back := got(NewCredentials("prod", f.CA.Cert, Pair{Cert: renewed.Cert, Key: f.Host.Key}))
		if err := master.CheckHostCertificate("a", back.Certificate()); err != nil || !back.NeedsRenewal(signer.Chain(), time.Now()) {
			t.Errorf("after 'haven pki renew' the host does not return to the signer: %v", err)
		}
		other, _ := founded()
		if _, err := got(ParseCA(other.CA)).Renew(f.Host.Cert, day, false); !errors.Is(err, ErrIssuedByOtherCA) {
			t.Errorf("renewal by another CA: %v", err)
		}
	})
}
