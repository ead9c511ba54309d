//go:build ceph

package blocklist

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/fencing/ceph"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestBlocklist(t *testing.T) {
	s := newSite(t, "10.81.0.0/24")
	s.run("cut and readmit", (*site).cutAndReadmit)
	s.run("OSD with an old map", (*site).oldMap)
	s.run("entry that expires", (*site).entryThatExpires)
	s.run("hyperconverged", (*site).hyperconverged)
	s.run("unsent write", (*site).unsentWrite)
	s.run("credentials", (*site).credentials)
	s.run("hung monitor", (*site).hungMonitor)
}

func TestBlocklistIPv6(t *testing.T) {
	s := newSite(t, "fd00:81::/64")
	s.run("cut and readmit", (*site).cutAndReadmit)
	s.run("unsent write", (*site).unsentWrite)
}

func (s *site) wantPower(d *ceph.Driver, want haven.PowerState) {
	s.Helper()
	if r, err := d.Power(s.Context()); err != nil || r.State != want {
		s.Fatalf("the device reads %s, %v; want %s", r.State, err, want)
	}
}

func (s *site) epoch() string {
	s.Helper()
	epoch, _, _ := strings.Cut(must.Value(s.Ceph(s.Context(), "osd", "dump"))(s), "\n")
	return epoch
}

// cutAndReadmit uses an image with the default features, so the old writer holds its
// exclusive lock and watches it.
func (s *site) cutAndReadmit() {
	must.Value(s.RBD(s.Context(), "create", "vms/locked", "--size", "4M"))(s)
	d := s.driver(s.old, time.Minute, nil)
	must.NoError(s, d.Examine(s.Context()))
	s.wantPower(d, haven.PowerOn)
	old := s.open(s.old, "locked")
	old.expect("write", 1, true)
	must.NoError(s, old.cmd.Process.Signal(syscall.SIGSTOP)) // It cannot hand its lock over.

	begun := time.Now()
	must.NoError(s, d.Set(s.Context(), haven.ActionOff, nil))
	cut := time.Now()
	next := s.open(s.next, "locked")
	next.expect("write", 2, true)
	s.Logf("the cut took %s, and the next host's first write %s", cut.Sub(begun), time.Since(cut))
	s.wantPower(d, haven.PowerOff)
	must.NoError(s, old.cmd.Process.Signal(syscall.SIGCONT))
	old.expect("write", 3, false)
	if out, err := s.command(s.old, "rbd", "-c", s.Conf(), "info", "vms/locked").CombinedOutput(); err == nil {
		s.Errorf("P1: a new client on the old host opens the image: %s", out)
	}
	next.expect("read", 2, true)

	before := s.epoch()
	must.NoError(s, d.Set(s.Context(), haven.ActionOff, nil))
	if after := s.epoch(); after != before {
		s.Errorf("a repeated cut changed the OSD map from %s to %s", before, after)
	}

	old.kill()
	next.kill()
	for range 2 {
		must.NoError(s, d.Set(s.Context(), haven.ActionOn, nil))
	}
	s.wantPower(d, haven.PowerOn)
	s.open(s.old, "locked").expect("read", 2, true)
}

// oldMap cuts a host off while the OSD is stopped, so that it has neither the new map nor served
// the old host's last write. The image has no lock.
func (s *site) oldMap() {
	must.Value(s.RBD(s.Context(), "create", "vms/plain", "--size", "4M", "--image-feature", "layering"))(s)
	d, old := s.driver(s.old, time.Minute, nil), s.open(s.old, "plain")
	old.expect("write", 1, true)
	must.NoError(s, s.OSD.Signal(syscall.SIGSTOP))
	old.send("write", 2)
	err := d.Set(s.Context(), haven.ActionOff, nil)
	next := s.open(s.next, "plain")
	next.send("write", 3)
	must.NoError(s, errors.Join(err, s.OSD.Signal(syscall.SIGCONT)))
	if !next.succeeded() {
		s.Fatal("the next host cannot write")
	}
	s.Logf("the write from before the cut succeeded: %t", old.succeeded())
	old.expect("write", 4, false)
	next.expect("read", 3, true)

	// This is why stale copies must be stopped first.
	must.NoError(s, d.Set(s.Context(), haven.ActionOn, nil))
	s.open(s.next, "plain").expect("read", 3, true) // The OSD has the new map.
	old.expect("write", 5, true)
}

// entryThatExpires: somebody else's entries last an hour, so they are no cut.
func (s *site) entryThatExpires() {
	d := s.driver(s.old, time.Minute, nil)
	for _, address := range []string{"192.0.2.7", s.old.address.String()} {
		must.Value(s.Ceph(s.Context(), "osd", "blocklist", "add", address))(s)
	}
	s.wantPower(d, haven.PowerOn)
	must.NoError(s, d.Set(s.Context(), haven.ActionOff, nil))
	s.wantPower(d, haven.PowerOff)
	must.Value(s.Ceph(s.Context(), "osd", "blocklist", "rm", s.old.address.String()))(s)
	must.NoError(s, d.Set(s.Context(), haven.ActionOff, nil))
	s.wantPower(d, haven.PowerOff)
	must.NoError(s, d.Set(s.Context(), haven.ActionOn, nil))
}

// hyperconverged cuts off the machine that runs the monitor and the OSD. They keep serving.
func (s *site) hyperconverged() {
	must.Value(s.RBD(s.Context(), "create", "vms/local", "--size", "4M", "--image-feature", "layering"))(s)
	d, old := s.driver(s.server, time.Minute, nil), s.open(s.server, "local")
	old.expect("write", 1, true)
	must.NoError(s, d.Set(s.Context(), haven.ActionOff, nil))
	next := s.open(s.next, "local")
	next.expect("write", 2, true)
	must.Value(s.Ceph(s.Context(), "osd", "down", "0"))(s) // It must be able to join again.
	must.NoError(s, s.WaitOSD(s.Context()))
	next.expect("read", 2, true)
	old.expect("write", 3, false)
	must.NoError(s, d.Set(s.Context(), haven.ActionOn, nil))
}

// unsentWrite: the kernel keeps the last write of a killed QEMU while the network is down.
func (s *site) unsentWrite() {
	must.Value(s.RBD(s.Context(), "create", "vms/unsent", "--size", "4M", "--image-feature", "layering"))(s)
	drain := func() error {
		out, err := s.command(s.old, s.self, "drain", s.old.address.String()).Output()
		if err == nil && len(out) > 0 {
			err = errors.New(string(out))
		}
		return err
	}
	d, old := s.driver(s.old, time.Minute, nil), s.open(s.old, "unsent")
	old.expect("write", 1, true)
	s.ip(s.server, "link set port1 nomaster")
	old.send("write", 2)
	must.NoError(s, s.WaitFor(s.Context(), time.Minute, "the write in the send queue", func(context.Context) error {
		return s.command(s.old, "sh", "-c", `ss -Htn | awk '$3 >= 4096 {found = 1} END {exit !found}'`).Run()
	}))
	must.NoError(s, d.Set(s.Context(), haven.ActionOff, nil))
	next := s.open(s.next, "unsent")
	next.expect("write", 3, true)
	old.kill()
	if err := drain(); err == nil || !strings.Contains(err.Error(), "closed connection to "+s.server.address.String()) {
		s.Errorf("P1: with a write in the send queue, Drain returns %v", err)
	}
	s.ip(s.server, "link set port1 master eth0")
	must.NoError(s, s.WaitFor(s.Context(), 2*time.Minute, "an empty send queue", func(context.Context) error { return drain() }))
	must.NoError(s, d.Set(s.Context(), haven.ActionOn, nil))
	next.expect("read", 3, true)
}

func (s *site) credentials() {
	must.NoError(s, s.MakeUser(s.Context(), "reader", "mon", "allow r"))
	reader := s.driver(s.old, time.Minute, func(c *ceph.Config) { c.User = "reader" })
	for _, err := range []error{reader.Examine(s.Context()), reader.Set(s.Context(), haven.ActionOff, nil)} {
		if !errors.Is(err, fencing.ErrPrivilege) {
			s.Errorf("a user that may only read: got %v, want ErrPrivilege", err)
		}
	}
	key := must.Value(s.Ceph(s.Context(), "auth", "get-key", "client.reader"))(s)
	for name, content := range map[string]string{
		"missing": "", "wrong": "[client.fence]\nkey = " + key + "\n", "damaged": "[client.fence]\nkey = !" + key[3:] + "\n", "bare": key + "\n",
	} {
		keyring := filepath.Join(s.TempDir(), "ring")
		if content != "" {
			must.NoError(s, os.WriteFile(keyring, []byte(content), 0o600))
		}
		r, err := s.driver(s.old, time.Minute, func(c *ceph.Config) { c.Keyring = keyring }).Power(s.Context())
		s.Logf("%s key: %v", name, err)
		if r.State != haven.PowerUnknown || !errors.Is(err, fencing.ErrAuth) || strings.Contains(err.Error(), key[12:24]) {
			s.Errorf("%s key: got %s, want ErrAuth without the key", name, r.State)
		}
	}
}

// hungMonitor: each call ends, and leaves no process that would make the next one busy (P5, P8).
func (s *site) hungMonitor() {
	must.NoError(s, s.Monitor.Signal(syscall.SIGSTOP))
	defer func() { must.NoError(s, s.Monitor.Signal(syscall.SIGCONT)) }()
	d := s.driver(s.old, time.Second, nil)
	if err := d.Set(s.Context(), haven.ActionOff, nil); !errors.Is(err, fencing.ErrUnreachable) {
		s.Errorf("off: got %v, want ErrUnreachable", err)
	}
	if r, err := d.Power(s.Context()); r.State != haven.PowerUnknown || !errors.Is(err, fencing.ErrUnreachable) {
		s.Errorf("reading: got %s, %v; want ErrUnreachable", r.State, err)
	}
}
