package ceph

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
)

// canned is a ceph program with a fixed answer. "make ceph" tests the driver against the real one.
type canned struct {
	stdout, stderr string
	err            error
	runs           *atomic.Int32 // optional
}

func (c *canned) Run(_ context.Context, _ []string, _ string) (stdout, stderr []byte, err error) {
	if c.runs != nil {
		c.runs.Add(1)
	}
	return []byte(c.stdout), []byte(c.stderr), c.err
}

const monDump = `{"epoch":1,"mons":[{"name":"a","public_addrs":{"addrvec":[{"type":"v2","addr":"10.2.0.1:3300","nonce":0}]}}]}` + "\n"

// listing returns the output for entries that expire after the given time.
func listing(left time.Duration, entities ...string) string {
	var entries []string
	for _, e := range entities {
		entries = append(entries, fmt.Sprintf(`{"addr":%q,"until":%q}`, e, time.Now().Add(left).Format("2006-01-02T15:04:05.000000-0700")))
	}
	return monDump + "[" + strings.Join(entries, ",") + "][]\n"
}

func addresses(texts ...string) (all []netip.Addr) {
	for _, text := range texts {
		all = append(all, netip.MustParseAddr(text))
	}
	return all
}

func newDriver(t *testing.T, program Runner, own, source string) *Driver {
	t.Helper()
	d, err := New(Config{
		Program: program, Addresses: addresses("::ffff:10.0.0.7", "fd00::7", "10.0.0.7"), Own: addresses(own),
		Source: func(context.Context, netip.AddrPort) (netip.Addr, error) { return netip.ParseAddr(source) },
	})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// TestOffNeedsEveryAddress also checks that a cut succeeds only when the device then reads off (P2, P5).
func TestOffNeedsEveryAddress(t *testing.T) {
	const v4, v6 = "10.0.0.7:0/0", "[fd00::7]:0/0"
	for name, tt := range map[string]struct {
		program canned
		want    haven.PowerState
	}{
		"all addresses":    {canned{stdout: listing(lifetime, v4, v6, "10.0.0.8:0/0")}, haven.PowerOff},
		"none":             {canned{stdout: listing(lifetime)}, haven.PowerOn},
		"one of two":       {canned{stdout: listing(lifetime, v4)}, haven.PowerOn},
		"one client":       {canned{stdout: listing(lifetime, "10.0.0.7:0/3710", v6)}, haven.PowerOn},
		"one port":         {canned{stdout: listing(lifetime, "10.0.0.7:6801/0", v6)}, haven.PowerOn},
		"expires":          {canned{stdout: listing(time.Hour, v4, v6)}, haven.PowerOn},
		"no listing":       {canned{stdout: monDump}, haven.PowerUnknown},
		"unknown expiry":   {canned{stdout: monDump + `[{"addr":"10.0.0.7:0/0","until":"soon"}]`}, haven.PowerUnknown},
		"command failed":   {canned{stdout: listing(lifetime, v4, v6), stderr: "Error EINVAL: no\n"}, haven.PowerUnknown},
		"program failed":   {canned{stdout: listing(lifetime, v4, v6), err: errors.New("exit status 1")}, haven.PowerUnknown},
		"program is quiet": {canned{}, haven.PowerUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDriver(t, &tt.program, "10.2.0.9", "10.2.0.9")
			if err := d.Set(t.Context(), haven.ActionOff, nil); (err == nil) != (tt.want == haven.PowerOff) {
				t.Errorf("off returns %v", err)
			}
			if r, err := d.Power(t.Context()); r.State != tt.want || (err != nil) != (tt.want == haven.PowerUnknown) {
				t.Errorf("got %s, %v; want %s", r.State, err, tt.want)
			}
		})
	}
}

func TestOnIsVerified(t *testing.T) {
	d := newDriver(t, &canned{stdout: listing(time.Hour, "10.0.0.7:0/0")}, "10.2.0.9", "10.2.0.9")
	if err := d.Set(t.Context(), haven.ActionOn, nil); err == nil || !strings.Contains(err.Error(), "10.0.0.7 is still on") {
		t.Errorf("got %v", err)
	}
}

func TestNothingIsSent(t *testing.T) {
	refuse := func(context.Context) error { return errors.New("not the master") }
	program := &canned{runs: &atomic.Int32{}}
	if err := newDriver(t, program, "10.0.0.7", "10.0.0.7").Set(t.Context(), haven.ActionOff, nil); !errors.Is(err, fencing.ErrUnsupported) {
		t.Errorf("off for this host itself: got %v", err)
	}
	for action, want := range map[haven.FenceAction]error{
		haven.ActionOff: fencing.ErrNotPermitted, haven.ActionOn: fencing.ErrNotPermitted, haven.ActionBlink: fencing.ErrUnsupported,
	} {
		if err := newDriver(t, program, "10.2.0.9", "10.2.0.9").Set(t.Context(), action, refuse); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", action, err, want)
		}
	}
	if n := program.runs.Load(); n > 0 {
		t.Errorf("the program ran %d times", n)
	}
}

// TestForgottenStorageAddresses: the hosts reach Ceph from addresses that the entries do not match (P2).
func TestForgottenStorageAddresses(t *testing.T) {
	d := newDriver(t, &canned{stdout: listing(lifetime, "10.0.0.7:0/0", "[fd00::7]:0/0")}, "10.0.0.9", "10.2.0.9")
	setErr := d.Set(t.Context(), haven.ActionOff, nil)
	r, err := d.Power(t.Context())
	if r.State != haven.PowerUnknown || !errors.Is(err, fencing.ErrUnfit) || !errors.Is(setErr, fencing.ErrUnfit) || !strings.Contains(err.Error(), "from 10.2.0.9") {
		t.Errorf("off returns %v, and the device reads %s, %v", setErr, r.State, err)
	}
}

func TestNoKeyInErrors(t *testing.T) {
	const aes, aes256k = "AQBvaBFZAAAAABAA9VHgwCg3rWn8fMaX8KL01A==", "AgBvaBFZAAAAACAAAAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
	for _, key := range []string{aes, aes256k} {
		for _, stderr := range []string{"cannot parse " + key, "Error EINVAL: type=key val=!" + key[3:], "line 3: Key = " + key[5:] + "\n"} {
			if err := failure(stderr, errors.New("exit status 1")); strings.Contains(err.Error(), key[16:28]) {
				t.Error(err)
			}
		}
	}
}

func TestCheckDrained(t *testing.T) {
	const ours, other = "0A07070A", "0A08080A" // The same in both byte orders.
	for _, tt := range []struct {
		name, local, queued, inode string
		drained                    bool
	}{
		{"unsent data", ours, "00001234", "0", false},
		{"only a FIN", ours, "00000001", "0", true},
		{"open socket", ours, "00001234", "4711", true},
		{"other address", other, "00001234", "0", true},
		{"unreadable", "x", "00000000", "0", false},
	} {
		table := fmt.Sprintf("heading\n 0: %s:D431 0A01010A:1A90 04 %s:00000000 01:00000014 00000003 0 0 %s 2\n", tt.local, tt.queued, tt.inode)
		if err := checkDrained(table, addresses("10.7.7.10")); (err == nil) != tt.drained {
			t.Errorf("%s: got %v", tt.name, err)
		}
	}
}

// TestHostWithoutCeph: its failure is of the kind for which the master tries another host.
func TestHostWithoutCeph(t *testing.T) {
	program := &canned{stderr: "start /usr/bin/ceph: no such file or directory\n", err: errors.New("exit status 126")}
	err := newDriver(t, program, "10.2.0.9", "10.2.0.9").Set(t.Context(), haven.ActionOff, nil)
	if !errors.Is(err, fencing.ErrUnreachable) || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("got %v", err)
	}
}

func TestHostWithoutCephConf(t *testing.T) {
	const stderr = "Error initializing cluster client: ObjectNotFound('RADOS object not found (error calling conf_read_file)')\n"
	if err := failure(stderr, errors.New("exit status 1")); !errors.Is(err, fencing.ErrUnreachable) || !strings.Contains(err.Error(), "/etc/ceph/ceph.conf") {
		t.Errorf("got %v", err)
	}
}

// recording is a ceph program that keeps its arguments and input.
type recording struct{ commands string }

func (r *recording) Run(_ context.Context, args []string, input string) (stdout, stderr []byte, err error) {
	r.commands += strings.Join(args, " ") + "\n" + input
	return []byte(listing(0)), nil, nil
}

func TestPermissionTestNamesNoHost(t *testing.T) {
	program := &recording{}
	if err := newDriver(t, program, "10.0.0.1", "10.0.0.1").Examine(t.Context()); err != nil {
		t.Fatal(err)
	}
	if sent := program.commands; !strings.Contains(sent, "blocklist rm") || strings.Contains(sent, "10.0.0.") || strings.Contains(sent, "fd00:") {
		t.Errorf("the test ran %q, want a removal that names no host", sent)
	}
}
