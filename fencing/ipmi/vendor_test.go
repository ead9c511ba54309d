package ipmi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

func mustRead(t *testing.T, d *Driver, want haven.PowerState) {
	t.Helper()
	if r, err := d.Power(t.Context()); err != nil || r.State != want || r.GUID != fencing.NewGUID([16]byte([]byte(vendorGUID))) {
		t.Fatalf("Power() = %v, %v; want %s", r, err, want)
	}
}

// Each of these BMCs is read by the first call, with one login, and can be powered off.
func TestVendorQuirks(t *testing.T) {
	type test struct {
		quirks quirks
		config func(*Config)
	}
	tests := map[string]test{
		"every answer takes 2 s, 3":    {quirks: quirks{refuse17: 0x11, delay: 2 * time.Second}},
		"every answer takes 2 s, 17":   {quirks: quirks{delay: 2 * time.Second}},
		"standard":                     {},
		"keys from Open Session":       {quirks: quirks{keysFromOpen: true}},
		"keys from Open Session, 3":    {quirks: quirks{keysFromOpen: true, refuse17: 0x0a}},
		"suites tied to one privilege": {quirks: quirks{onlyHighest: true, refuse17: 0x11}},
		"administrators only":          {quirks{onlyAdmin: true}, func(c *Config) { c.Administrator = true }},
		"Intel":                        {quirks{intel: true, refuse17: 0x11}, func(c *Config) { c.Intel20 = true }},
		"codes one byte too long":      {quirks: quirks{longCode: true, refuse17: 0x11}},
		"length one too high":          {quirks: quirks{longLength: true}},
		"wrong checksums":              {quirks: quirks{badChecksums: true}},
		"sequence numbers skip":        {quirks: quirks{skipsNumbers: true}},
		"no answer to Close Session":   {quirks: quirks{silentClose: true}},
		"suite 3, status takes 0.9 s":  {quirks: quirks{refuse17: 0x11, statusDelay: 900 * time.Millisecond}},
		"suite 3, status request lost": {quirks: quirks{refuse17: 0x11, loseStatus: 1}},
		"every answer takes 0.9 s, 3":  {quirks: quirks{refuse17: 0x11, delay: 900 * time.Millisecond}},
		"every answer takes 0.9 s, 17": {quirks: quirks{delay: 900 * time.Millisecond}},
	}
	for _, status := range []byte{0x04, 0x09, 0x0a, 0x0d, 0x11, 0x12, 0xff} {
		tests[fmt.Sprintf("suite 17 refused with %#02x", status)] = test{quirks: quirks{refuse17: status}}
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, d := newVendor(t, tt.quirks, tt.config)
				mustRead(t, d, haven.PowerOn)
				if n := b.counts().logins; n != 1 {
					t.Errorf("%d logins", n)
				}
				if err := d.Set(t.Context(), haven.ActionOff, nil); err != nil {
					t.Fatal(err)
				}
				mustRead(t, d, haven.PowerOff)
			})
		})
	}
}

// Whichever message of the login is late under suite 3, the call does not end on the suite that was refused.
func TestRefusedSuiteIsNotProposedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, d := newVendor(t, quirks{refuse17: 0x11, delay: time.Millisecond}, nil)
		for n := range 4 {
			d.firstSuite, d.suiteWorked, d.responseTimeout = d.suites[0], false, d.cfg.PacketTimeout
			at := time.Duration(n)*time.Millisecond + time.Millisecond/2
			time.AfterFunc(at, func() { b.change(func() { b.busyUntil = b.busyUntil.Add(900 * time.Millisecond) }) })
			mustRead(t, d, haven.PowerOn)
		}
	})
}

// A BMC may refuse suite 17 only once the user is named. That can count as a failed login, so a refusal of the
// privilege makes the next call try suite 3, not the same one.
func TestSuiteRefusedAtLogin(t *testing.T) {
	for status, failures := range map[byte]int{0x09: 1, 0x0a: 1, 0x11: 0, 0x12: 0} {
		synctest.Test(t, func(t *testing.T) {
			_, d := newVendor(t, quirks{refuse17AtLogin: status}, nil)
			for range failures {
				if _, err := d.Power(t.Context()); !errors.Is(err, fencing.ErrPrivilege) {
					t.Errorf("status %#02x: %v", status, err)
				}
			}
			mustRead(t, d, haven.PowerOn)
		})
	}
}

// No workaround lets a wrong login through, and none is tried at the cost of a second failed login.
func TestVendorRefusals(t *testing.T) {
	wrong := func(c *Config) { c.Password = func() (string, error) { return "wrong", nil } }
	for name, tt := range map[string]struct {
		quirks quirks
		config func(*Config)
		want   fencing.Failure
	}{
		"unknown user, tag 0":       {quirks{}, func(c *Config) { c.Username = "nobody" }, fencing.FailureAuth},
		"Intel without the setting": {quirks{intel: true}, nil, fencing.FailureAuth},
		"Intel, wrong password":     {quirks{intel: true}, func(c *Config) { wrong(c); c.Intel20 = true }, fencing.FailureAuth},
		"long code, wrong password": {quirks{longCode: true, longLength: true}, wrong, fencing.FailureAuth},
		"administrators only":       {quirks{onlyAdmin: true}, nil, fencing.FailurePrivilege},
		"code cut short":            {quirks{shortCode: true, longLength: true}, func(c *Config) { c.Attempts = 1 }, fencing.FailureUnreachable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, d := newVendor(t, tt.quirks, tt.config)
				if _, err := d.Power(t.Context()); fencing.FailureOf(err) != tt.want || b.counts().logins != 1 {
					t.Errorf("%v after %d logins, want %s after one", err, b.counts().logins, tt.want)
				}
			})
		})
	}
}

// prove returns how long it takes to prove a host off that has just lost its power.
func prove(t *testing.T, b *vendorBMC, d *Driver) time.Duration {
	t.Helper()
	b.change(func() { b.off = true })
	before, begun := b.counts().statuses, time.Now()
	p := fencing.DefaultPolicy()
	p.Session = SessionMax + time.Second
	out, err := fencing.Execute(t.Context(), d, p, nil, slog.New(slog.DiscardHandler))
	if asked := b.counts().statuses - before; err != nil || !out.Proved || asked != 2 {
		t.Fatalf("%v, %v, after %d status requests", out, err, asked)
	}
	return time.Since(begun)
}

// slowVendor returns a BMC that needs 2 s for each message, and a driver that has learnt this.
func slowVendor(t *testing.T, change func(*Config)) (*vendorBMC, *Driver) {
	t.Helper()
	b, d := newVendor(t, quirks{delay: 2 * time.Second}, change)
	for range 3 {
		_, _ = d.Power(t.Context())
		time.Sleep(time.Minute)
	}
	return b, d
}

// hold keeps the session alive as the master does.
func hold(t *testing.T, d *Driver) {
	t.Helper()
	if !d.Hold(25 * time.Second) {
		t.Fatal("a slow BMC's session is not held")
	}
	mustRead(t, d, haven.PowerOn)
}

func TestSlowBMCIsProvedOff(t *testing.T) {
	const twoReadings = 4300 * time.Millisecond
	t.Run("its status has just become slow", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b, d := newVendor(t, quirks{}, nil)
			mustRead(t, d, haven.PowerOn)
			if d.Hold(time.Minute) || b.counts().open > 0 {
				t.Error("a fast BMC's session is kept")
			}
			b.change(func() { b.statusDelay = 2 * time.Second })
			if took := prove(t, b, d); took != twoReadings {
				t.Errorf("took %s", took)
			}
		})
	})
	t.Run("every message is slow", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b, d := slowVendor(t, nil)
			if took := prove(t, b, d); took != 8*time.Second+twoReadings {
				t.Errorf("took %s, want one login and two readings", took)
			}
			time.Sleep(4 * time.Second)
			if b.counts().open > 0 {
				t.Error("the session is still open")
			}
		})
	})
	t.Run("every message is slow, and the session is held", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b, d := slowVendor(t, nil)
			before := b.counts().logins
			for range 56 {
				next := time.After(15 * time.Second)
				hold(t, d)
				<-next
				if n := b.counts().open; n != 1 {
					t.Fatalf("%d sessions are open", n)
				}
			}
			if n := b.counts().logins - before; n != 3 {
				t.Errorf("%d logins in 14 minutes, want one every 5", n)
			}
			if took := prove(t, b, d); took != twoReadings {
				t.Errorf("took %s", took)
			}
			time.Sleep(10 * time.Second)
			if b.counts().open > 0 {
				t.Error("the session is still open after the hold")
			}
		})
	})
}

// P2: an authentic "off" from earlier in the same session is no reading.
func TestKeptSessionIgnoresReplays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, d := slowVendor(t, nil)
		b.change(func() { b.off, b.replay = true, true })
		mustRead(t, d, haven.PowerOff)
		b.change(func() { b.off = false })
		mustRead(t, d, haven.PowerOn)
	})
}

func TestKeptSessionIsReplaced(t *testing.T) {
	t.Run("when the BMC restarts", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b, d := slowVendor(t, nil)
			hold(t, d)
			b.change(func() { clear(b.sessions) })
			permits := 0
			err := d.Set(t.Context(), haven.ActionOff, func(context.Context) error { permits++; return nil })
			if err != nil || permits != 2 {
				t.Errorf("%v after %d permits, want one for each session", err, permits)
			}
			mustRead(t, d, haven.PowerOff)
		})
	})
	t.Run("before its sequence numbers run out", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b, d := slowVendor(t, nil)
			for range 3 * commandsMax {
				mustRead(t, d, haven.PowerOn)
			}
			if n := b.counts().open; n != 1 {
				t.Errorf("%d sessions are open", n)
			}
		})
	})
	t.Run("when the password changes", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			password := "secret"
			_, d := slowVendor(t, func(c *Config) { c.Password = func() (string, error) { return password, nil } })
			hold(t, d)
			password = "wrong"
			if _, err := d.Power(t.Context()); !errors.Is(err, fencing.ErrAuth) || d.Hold(time.Minute) {
				t.Errorf("%v; want a refusal, and no keep-alives that repeat it", err)
			}
		})
	})
}
