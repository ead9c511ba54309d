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

// locked is a device that takes one password.
type locked struct {
	fencing.Driver
	file  *config.SecretFile
	takes string
	then  func() // happens while a call is under way, once
	calls []string
}

func (d *locked) Power(context.Context) (fencing.Reading, error) {
	password, err := d.file.Text()
	if err != nil {
		return fencing.Reading{}, err
	}
	d.calls = append(d.calls, password)
	if then := d.then; then != nil {
		d.then = nil
		then()
	}
	if password != d.takes {
		return fencing.Reading{State: haven.PowerUnknown}, fmt.Errorf("%w: wrong password", fencing.ErrAuth)
	}
	return fencing.Reading{State: haven.PowerOn}, nil
}

// Two devices share a file. The password was changed at both and in the file, and
// both are read at once: the one that is refused second finds that the file was read
// again already, and uses what is there. The same password is never sent twice.
func TestSharedPasswordFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("old")
	f := config.NewSecrets(slog.New(slog.DiscardHandler)).File(path)
	read := func(d *locked) error {
		_, err := rereadingDriver{d, []*config.SecretFile{f}}.Power(t.Context())
		return err
	}
	a, b := &locked{file: f, takes: "old"}, &locked{file: f, takes: "old"}
	if err := read(a); err != nil || len(a.calls) != 1 {
		t.Fatalf("%v after %q", err, a.calls)
	}
	write("new")
	a.takes, b.takes = "new", "new"
	b.then = func() {
		if err := read(a); err != nil {
			t.Errorf("the first: %v", err)
		}
	}
	if err := read(b); err != nil || fmt.Sprint(b.calls) != "[old new]" {
		t.Errorf("the second: %v after %q", err, b.calls)
	}
	b.takes, b.calls = "newer", nil
	if err := read(b); err == nil || fmt.Sprint(b.calls) != "[new]" {
		t.Errorf("a password that the file does not have: %v after %q", err, b.calls)
	}
	fresh := config.NewSecrets(slog.New(slog.DiscardHandler)).File(path)
	c := &locked{file: fresh, takes: "other"}
	if _, err := (rereadingDriver{c, []*config.SecretFile{fresh}}).Power(t.Context()); err == nil || len(c.calls) != 1 {
		t.Errorf("read for the first time: %v after %q", err, c.calls)
	}
}

// TestPasswordChangedUnderUs: a board whose password was changed is read again with
// what its file holds now, in the same call, and a wrong password is sent no oftener
// than without that (accounts get locked). Power commands keep to their permit.
func TestPasswordChangedUnderUs(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "bmc")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var b *ipmitest.BMC
	at := "127.0.0.1:0"
	// board starts the board with another password, at the same place.
	board := func(password string) {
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
	board("new-one")
	defer func() { _ = b.Close() }()
	addr := netip.MustParseAddrPort(at)
	all, err := fencesOf(t, fmt.Sprintf("{driver: ipmi, username: haven, port: %d, password_file: %s}", addr.Port(), file), "{address: 127.0.0.1}", "{address: 127.0.0.9}")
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
	write("newest-one") // The board has the one before: what works is kept.
	if _, err := driver.Identity(t.Context()); err != nil {
		t.Error(err)
	}
	board("newest-one")
	asked := 0
	permit := func(context.Context) error { asked++; return nil }
	if err := driver.Set(t.Context(), haven.ActionOff, permit); err != nil || asked != 1 {
		t.Errorf("%v; the permit was asked %d times", err, asked)
	}
	write("newest-one-of-all")
	board("newest-one-of-all")
	if err := driver.(fencing.Lamp).Light(t.Context(), 0, nil); err != nil {
		t.Error(err)
	}
	write("the-latest")
	board("the-latest")
	b.SetPower(false)
	no := func(context.Context) error { return errors.New("somebody else is master") }
	if err := driver.Set(t.Context(), haven.ActionOn, no); !errors.Is(err, fencing.ErrNotPermitted) || b.On() {
		t.Errorf("%v, on %v", err, b.On())
	}
}
