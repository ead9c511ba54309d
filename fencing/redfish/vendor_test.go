package redfish_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/redfish"
	"github.com/haven-ha/haven/fencing/redfish/redfishtest"
)

const (
	usualSessions = "/redfish/v1/SessionService/Sessions"
	usualSystem   = `{"@odata.type":"#ComputerSystem.v1_5_0.ComputerSystem","PowerState":"On",
		"Actions":{"#ComputerSystem.Reset":{"target":"/redfish/v1/Reset"}}}`
	ciscoSystem = `{"@odata.type":"#Cisco_ComputerSystem","PowerState":"On","Links":{"Chassis":["/redfish/v1/Chassis/1"]},
		"Actions":{"#System.Reset":{"Target":"/redfish/v1/Reset","ResetType@Redfish.AllowableValues":["On","ForceOff"]}}}`
)

// vendorBMC is a BMC in virtual time whose paths, documents and delays can depart from the usual ones.
type vendorBMC struct {
	sessionsAt, systemsAt, system string
	unknownPath                   int  // status
	onlyID                        bool // a login returns neither Location nor @odata.id
	loginTakes, logoutTakes       time.Duration
	tls                           *tls.Config
	// front, if set, gets each request in place of the BMC.
	front http.HandlerFunc

	mu                sync.Mutex
	off               bool
	busyLogouts       int
	open              map[string]bool
	logins, most, bad int // most sessions at once; wrong passwords
}

func newVendor() *vendorBMC {
	return &vendorBMC{sessionsAt: usualSessions, systemsAt: "/redfish/v1/Systems", system: usualSystem, unknownPath: 404, open: map[string]bool{}}
}

// start serves the BMC and returns its driver. No session may be left once the driver is closed.
func (b *vendorBMC) start(t *testing.T, change func(*redfish.Config)) *redfish.Driver {
	t.Helper()
	pipe := redfishtest.NewPipe()
	server := &http.Server{Handler: b, ReadHeaderTimeout: time.Minute, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)}
	if b.front != nil {
		server.Handler = b.front
	}
	if b.tls != nil {
		go func() { _ = server.Serve(tls.NewListener(pipe, b.tls)) }()
	} else {
		go func() { _ = server.Serve(pipe) }()
	}
	cfg := redfish.Config{Net: pipe, Address: "127.0.0.1", Username: "haven", Password: func() (string, error) { return secret, nil }, Plain: b.tls == nil}
	if change != nil {
		change(&cfg)
	}
	d, err := redfish.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = d.Close()
		b.want(t, "sessions left open", func() int { return len(b.open) }, 0)
		_ = server.Close()
	})
	return d
}

func (b *vendorBMC) want(t *testing.T, what string, got func() int, want int) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if got() != want {
		t.Errorf("%s: %d, want %d", what, got(), want)
	}
}

func (b *vendorBMC) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	call, token := r.Method+" "+r.URL.Path, r.Header.Get("X-Auth-Token")
	switch r.Method {
	case http.MethodDelete: // A logout is abandoned with its connection.
		select {
		case <-time.After(b.logoutTakes):
		case <-r.Context().Done():
			return
		}
	case http.MethodPost:
		if r.URL.Path == b.sessionsAt { // A login is not.
			time.Sleep(b.loginTakes)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case call == "GET /redfish/v1":
		_, _ = fmt.Fprintf(w, `{"Systems":{"@odata.id":%q},"Links":{"Sessions":{"@odata.id":%q}},"AccountService":7}`, b.systemsAt, b.sessionsAt)
	case call == "POST "+b.sessionsAt && !bytes.Contains(body, []byte(secret)):
		b.bad++
		w.WriteHeader(http.StatusUnauthorized)
	case call == "POST "+b.sessionsAt:
		b.logins++
		token = fmt.Sprint(b.logins)
		b.open[token] = true
		b.most = max(b.most, len(b.open))
		w.Header().Set("X-Auth-Token", token)
		if !b.onlyID {
			w.Header().Set("Location", b.sessionsAt+"/"+token)
		}
		_, _ = fmt.Fprintf(w, `{"Id":%q}`, token)
	case token != "" && !b.open[token]:
		w.WriteHeader(http.StatusUnauthorized)
	case r.Method == http.MethodDelete && b.busyLogouts > 0:
		b.busyLogouts--
		w.WriteHeader(http.StatusServiceUnavailable)
	case call == "DELETE "+b.sessionsAt+"/"+token:
		delete(b.open, token)
	case call == "GET "+b.systemsAt:
		_, _ = fmt.Fprintf(w, `{"Members":[{"@odata.id":"%s/1"}]}`, b.systemsAt)
	case call == "GET "+b.systemsAt+"/1" && b.off:
		_, _ = io.WriteString(w, strings.Replace(b.system, `"PowerState":"On"`, `"PowerState":"Off"`, 1))
	case call == "GET "+b.systemsAt+"/1":
		_, _ = io.WriteString(w, b.system)
	case call == "POST /redfish/v1/Reset":
		b.off = bytes.Contains(body, []byte("ForceOff"))
	default:
		w.WriteHeader(b.unknownPath)
	}
}

func TestVendorLayouts(t *testing.T) {
	tests := map[string]func(*vendorBMC){
		"Cisco IMC 3":            func(b *vendorBMC) { b.system = ciscoSystem },
		"systems elsewhere":      func(b *vendorBMC) { b.systemsAt = "/redfish/v1/Servers" },
		"a session with only Id": func(b *vendorBMC) { b.onlyID = true },
		"action info is missing": func(b *vendorBMC) {
			b.system = strings.Replace(b.system, `"target"`, `"@Redfish.ActionInfo":"/redfish/v1/x","target"`, 1)
		},
		"fields of unusual types": func(b *vendorBMC) {
			b.system = `{"UUID":7,"Links":[],"IndicatorLED":false,"LocationIndicatorActive":"no","@odata.etag":1,` + b.system[1:]
		},
	}
	for _, status := range []int{400, 401, 404, 405, 500} {
		tests[fmt.Sprint("sessions elsewhere, ", status)] = func(b *vendorBMC) { b.sessionsAt, b.unknownPath = "/redfish/v1/Sessions", status }
	}
	for name, change := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newVendor()
				change(b)
				d := b.start(t, nil)
				wantPower(t, d, haven.PowerOn)
				if err := d.Set(t.Context(), haven.ActionOff, nil); err != nil {
					t.Fatal(err)
				}
				wantPower(t, d, haven.PowerOff)
			})
		})
	}
}

// Looking for the sessions never costs a second failed login.
func TestWrongPasswordIsSentOnce(t *testing.T) {
	for _, path := range []string{usualSessions, "/redfish/v1/Sessions"} {
		synctest.Test(t, func(t *testing.T) {
			b := newVendor()
			b.sessionsAt = path
			d := b.start(t, func(c *redfish.Config) { c.Password = func() (string, error) { return "wrong", nil } })
			if _, err := d.Power(t.Context()); !errors.Is(err, fencing.ErrAuth) {
				t.Error(err)
			}
			b.want(t, "failed logins at "+path, func() int { return b.bad }, 1)
		})
	}
}

func keepSession(c *redfish.Config) { c.KeepSession = true }

// However long a logout takes, the driver has one session at a time, and deletes it.
func TestSlowLogout(t *testing.T) {
	for _, takes := range []time.Duration{2 * time.Second, 4 * time.Second, 20 * time.Second} {
		for _, change := range []func(*redfish.Config){nil, keepSession} {
			synctest.Test(t, func(t *testing.T) {
				b := newVendor()
				b.logoutTakes = takes
				d := b.start(t, change)
				for range 20 {
					wantPower(t, d, haven.PowerOn)
					time.Sleep(300 * time.Millisecond)
				}
				b.want(t, "most sessions at once", func() int { return b.most }, 1)
				if change != nil {
					b.want(t, "logins after the first slow logout", func() int { return max(0, b.logins-2) }, 0)
				}
				time.Sleep(time.Minute)
				b.want(t, "sessions after a minute", func() int { return len(b.open) }, 0)
			})
		}
	}
}

func TestFailedLogoutIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newVendor()
		b.busyLogouts = 2
		d := b.start(t, nil)
		for range 3 {
			wantPower(t, d, haven.PowerOn)
		}
		b.want(t, "logins", func() int { return b.logins }, 1)
		b.want(t, "sessions", func() int { return len(b.open) }, 0)
	})
}

// A fence interrupts a reading during its login, and gets that session.
func TestSlowLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newVendor()
		b.loginTakes = 3 * time.Second
		d := b.start(t, keepSession)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := d.Power(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		if err := d.Set(t.Context(), haven.ActionOff, nil); err != nil {
			t.Fatal(err)
		}
		wantPower(t, d, haven.PowerOff)
		b.want(t, "logins", func() int { return b.logins }, 1)

		b.mu.Lock()
		clear(b.open) // It restarts.
		b.mu.Unlock()
		wantPower(t, d, haven.PowerOff)
		b.want(t, "logins", func() int { return b.logins }, 2)
	})
}

func TestOldTLS(t *testing.T) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(0x7a7b7c7d)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	pin := sha256.Sum256(public)
	for name, tt := range map[string]struct {
		der   []byte
		suite uint16
	}{
		"RSA key exchange, GCM": {der, tls.TLS_RSA_WITH_AES_256_GCM_SHA384},
		"RSA key exchange, CBC": {der, tls.TLS_RSA_WITH_AES_128_CBC_SHA},
		// Go makes no such certificate. A pin does not depend on the signature that this breaks.
		"negative serial number": {bytes.Replace(der, []byte("\x7a\x7b\x7c\x7d"), []byte("\xfa\x7b\x7c\x7d"), 1), tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newVendor()
				b.tls = &tls.Config{
					Certificates: []tls.Certificate{{Certificate: [][]byte{tt.der}, PrivateKey: key}},
					MaxVersion:   tls.VersionTLS12, CipherSuites: []uint16{tt.suite},
				}
				wantPower(t, b.start(t, func(c *redfish.Config) { c.Pin = hex.EncodeToString(pin[:]) }), haven.PowerOn)
				for _, change := range []func(*redfish.Config){
					func(c *redfish.Config) { c.Pin = strings.Repeat("0f", 32) },
					func(c *redfish.Config) { c.Roots = func() (*x509.CertPool, error) { return x509.NewCertPool(), nil } },
				} {
					if r, err := b.start(t, change).Power(t.Context()); err == nil {
						t.Errorf("read without the right pin: %v", r)
					}
				}
				b.want(t, "logins", func() int { return b.logins }, 1)
			})
		})
	}
}
