package system

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/ipmi/ipmitest"
	"github.com/haven-ha/haven/internal/config"
)

// passwordDevice is a device that accepts one password.
type passwordDevice struct {
	fencing.Driver
	file       *config.SecretFile
	accepts    string
	duringCall func() // runs once, during the next call
	calls      []string
}

func (d *passwordDevice) Power(context.Context) (fencing.Reading, error) {
	password, err := d.file.Text()
	if err != nil {
		return fencing.Reading{}, err
	}
	d.calls = append(d.calls, password)
	if duringCall := d.duringCall; duringCall != nil {
		d.duringCall = nil
		duringCall()
	}
	if password != d.accepts {
		return fencing.Reading{State: haven.PowerUnknown}, fmt.Errorf("%w: wrong password", fencing.ErrAuth)
	}
	return fencing.Reading{State: haven.PowerOn}, nil
}

// Two devices share a password file. The password changes on both and in the file, and both are read concurrently.
// The device that is refused second finds the file already reloaded, and uses the new password. A refused password
// is never sent twice.
func TestDevicesShareAReloadedPasswordFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("old")
	f := config.NewSecrets(slog.New(slog.DiscardHandler)).File(path)
	read := func(d *passwordDevice) error {
		_, err := rereadingDriver{d, []*config.SecretFile{f}}.Power(t.Context())
		return err
	}
	a, b := &passwordDevice{file: f, accepts: "old"}, &passwordDevice{file: f, accepts: "old"}
	if err := read(a); err != nil || len(a.calls) != 1 {
		t.Fatalf("%v after %q", err, a.calls)
	}
	write("new")
	a.accepts, b.accepts = "new", "new"
	b.duringCall = func() {
		if err := read(a); err != nil {
			t.Errorf("the first: %v", err)
		}
	}
	if err := read(b); err != nil || fmt.Sprint(b.calls) != "[old new]" {
		t.Errorf("the second: %v after %q", err, b.calls)
	}
	b.accepts, b.calls = "newer", nil
	if err := read(b); err == nil || fmt.Sprint(b.calls) != "[new]" {
		t.Errorf("a password that the file does not have: %v after %q", err, b.calls)
	}
	fresh := config.NewSecrets(slog.New(slog.DiscardHandler)).File(path)
	c := &passwordDevice{file: fresh, accepts: "other"}
	if _, err := (rereadingDriver{c, []*config.SecretFile{fresh}}).Power(t.Context()); err == nil || len(c.calls) != 1 {
		t.Errorf("read for the first time: %v after %q", err, c.calls)
	}
}

// If a BMC refuses the password, the same call retries with the file's new content. A wrong password is sent only
// once, because accounts get locked. Power commands still need their permit.
func TestChangedPasswordIsReloadedWithinTheCall(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "bmc")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var b *ipmitest.BMC
	at := "127.0.0.1:0"
	// restartBMC starts the BMC at the same address with another password.
	restartBMC := func(password string) {
		t.Helper()
		if b != nil {
			if err := b.Close(); err != nil {
				t.Fatal(err)
			}
		}
		var err error
		if b, err = ipmitest.Start(at, ipmitest.Config{Accounts: []ipmitest.Account{{Name: "haven", Password: password, Privilege: ipmitest.Operator}}}); err != nil {
			t.Fatal(err)
		}
		at = b.Addr()
	}
	restartBMC("new-one")
	defer func() { _ = b.Close() }()
	addr := netip.MustParseAddrPort(at)
	all, err := buildFenceDevices(t, fmt.Sprintf("{driver: ipmi, username: haven, port: %d, password_file: %s}", addr.Port(), file), "{address: 127.0.0.1}", "{address: 127.0.0.9}")
	if err != nil {
		t.Fatal(err)
	}
	driver := all["kvm-01"][0][0].Driver
	write("old-one")
	if _, err := driver.Power(t.Context()); !errors.Is(err, fencing.ErrAuth) {
		t.Fatal(err)
	}
	if n := b.Logins(); n != 1 {
		t.Errorf("one wrong password was tried %d times", n)
	}
	write("new-one")
	if r, err := driver.Power(t.Context()); err != nil || r.State != haven.PowerOn {
		t.Errorf("%v, %v", r, err)
	}
	write("newest-one") // The BMC still has the previous password, which stays in use.
	if _, err := driver.Identity(t.Context()); err != nil {
		t.Error(err)
	}
	restartBMC("newest-one")
	checks := 0
	permit := func(context.Context) error { checks++; return nil }
	if err := driver.Set(t.Context(), haven.ActionOff, permit); err != nil || checks != 1 {
		t.Errorf("%v; the permit was checked %d times", err, checks)
	}
	write("newest-one-of-all")
	restartBMC("newest-one-of-all")
	if err := driver.(fencing.Lamp).Light(t.Context(), 0, nil); err != nil {
		t.Error(err)
	}
	write("the-latest")
	restartBMC("the-latest")
	b.SetPower(false)
	deny := func(context.Context) error { return errors.New("somebody else is master") }
	if err := driver.Set(t.Context(), haven.ActionOn, deny); !errors.Is(err, fencing.ErrNotPermitted) || b.On() {
		t.Errorf("%v, on %v", err, b.On())
	}
}
