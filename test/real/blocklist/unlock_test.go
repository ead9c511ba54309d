//go:build ceph

package blocklist

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/haven-ha/haven/fencing/ceph"
	"github.com/haven-ha/haven/fencing/command"
	"github.com/haven-ha/haven/internal/testkit/must"
)

func TestUnlock(t *testing.T) {
	s := newUnlockSite(t, "10.82.0.0/24")
	s.run("killed writer", (*site).killedWriter)
	s.run("writer that already waits", (*site).waitingWriter)
	s.run("other locks", (*site).otherLocks)
	s.run("lock that changes hands", (*site).lockChangesHands)
	s.run("unusual names", (*site).unusualNames)
	s.run("incomplete set-up", (*site).incompleteSetUp)
	s.run("stalled OSD", (*site).stalledOSD)
}

func TestUnlockIPv6(t *testing.T) {
	newUnlockSite(t, "fd00:82::/64").run("killed writer", (*site).killedWriter)
}

// newUnlockSite adds the user of the recipe.
func newUnlockSite(t *testing.T, network string) *site {
	s := newSite(t, network)
	must.NoError(s, s.MakeUser(t.Context(), ceph.StoreUser, "mon", "profile rbd", "osd", "profile rbd pool=vms"))
	return s
}

// unlocker returns one that runs on next, for the locks of old.
func (s *site) unlocker(program string, timeout time.Duration) ceph.Unlocker {
	s.Helper()
	tool := must.Value(command.NewTool(append(s.next.enter(), s.self, "launch"), program, timeout, ceph.UnlockParallel))(s)
	return ceph.Unlocker{Program: tool, Conf: s.Conf(), Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.7"), s.old.address}}
}

func allow(context.Context) error { return nil }

// unlock removes the locks of old, and checks how the summary begins.
func (s *site) unlock(want string, check func(context.Context) error, images ...string) {
	s.Helper()
	summary, err := s.unlocker("/usr/bin/rbd", ceph.UnlockTimeout).Unlock(s.Context(), images, check)
	s.Log(summary)
	if err != nil || !strings.HasPrefix(summary, want) {
		s.Fatalf("got %q, %v; want %q", summary, err, want)
	}
}

// lockedBy creates an image in the pool vms, and returns a writer that has its lock.
func (s *site) lockedBy(m machine, image string) *writer {
	s.Helper()
	must.Value(s.RBD(s.Context(), "create", "vms/"+image, "--size", "4M"))(s)
	w := s.open(m, image)
	w.expect("write", 1, true)
	return w
}

func (s *site) locks(image string) string {
	s.Helper()
	return must.Value(s.RBD(s.Context(), "lock", "ls", "vms/"+image))(s)
}

func (s *site) killedWriter() {
	s.lockedBy(s.old, "killed").kill()
	begun := time.Now()
	s.unlock("removed 1 lock, on vms/killed (client.", allow, "vms/killed")
	removed := time.Now()
	if locks := s.locks("killed"); locks != "" {
		s.Errorf("the image still has a lock: %s", locks)
	}
	s.unlock("no image was locked", allow, "vms/killed")
	opened := time.Now()
	next := s.open(s.next, "killed")
	next.expect("write", 2, true)
	s.Logf("the removal took %s, and the next host's first write %s", removed.Sub(begun), time.Since(opened))

	// Only that client is on the blocklist, so the host needs no readmission.
	next.kill()
	s.open(s.old, "killed").expect("read", 2, true)
}

// waitingWriter starts the next writer first, as Haven does. The old one is frozen, so it keeps its watch.
func (s *site) waitingWriter() {
	old := s.lockedBy(s.old, "waiting")
	must.NoError(s, old.cmd.Process.Signal(syscall.SIGSTOP))
	next := s.open(s.next, "waiting")
	next.send("write", 2)
	must.NoError(s, s.WaitFor(s.Context(), time.Minute, "the next writer's watch", func(ctx context.Context) error {
		if out, err := s.RBD(ctx, "status", "vms/waiting"); !strings.Contains(out, s.next.address.String()+":") {
			return fmt.Errorf("%s: %w", out, err)
		}
		return nil
	}))
	begun := time.Now()
	// Once the old writer is on the blocklist, the next one races with rbd to break the lock.
	s.unlock("", allow, "vms/waiting")
	if !next.succeeded() {
		s.Fatal("the next host cannot write")
	}
	s.Logf("the next host wrote %s after the removal began", time.Since(begun))
	must.NoError(s, old.cmd.Process.Signal(syscall.SIGCONT))
	old.expect("write", 3, false)
	next.expect("read", 2, true)
}

// otherLocks: the lock of another address stays, and so does one that was added by hand on the dead host (P11).
func (s *site) otherLocks() {
	live := s.lockedBy(s.next, "live")
	must.Value(s.RBD(s.Context(), "create", "vms/manual", "--size", "4M"))(s)
	must.NoError(s, s.command(s.old, "rbd", "-c", s.Conf(), "lock", "add", "vms/manual", "backup").Run())
	before := s.locks("live") + s.locks("manual") + s.epoch()
	s.unlock("left 2 locks", allow, "vms/live", "vms/manual")
	if after := s.locks("live") + s.locks("manual") + s.epoch(); after != before {
		s.Errorf("the locks or the OSD map changed from\n%s\nto\n%s", before, after)
	}
	live.expect("write", 2, true)
}

// lockChangesHands: another client on the same address takes the lock between the listing and the removal (P11).
func (s *site) lockChangesHands() {
	s.lockedBy(s.old, "handed")
	next := s.open(s.old, "handed")
	var taken string
	s.unlock("another client broke 1 lock first", func(ctx context.Context) (err error) {
		if next.send("write", 2); !next.succeeded() {
			return errors.New("the next writer cannot write")
		}
		taken, err = s.RBD(ctx, "lock", "ls", "vms/handed")
		return err
	}, "vms/handed")
	if now := s.locks("handed"); now != taken || now == "" {
		s.Errorf("the lock changed from\n%s\nto\n%s", taken, now)
	}
	next.expect("write", 3, true)
}

func (s *site) unusualNames() {
	must.Value(s.RBD(s.Context(), "namespace", "create", "vms/tenant"))(s)
	var images []string
	for _, name := range []string{"tenant/a", "--id b;$(c)", "d"} {
		s.lockedBy(s.old, name).kill()
		images = append(images, "vms/"+name)
	}
	s.unlock("removed 3 locks", allow, images...)
	s.unlock("no image was locked", allow, images...)
}

func (s *site) incompleteSetUp() {
	key := must.Value(s.Ceph(s.Context(), "auth", "get-key", "client.qemu"))(s)
	conf := string(must.Value(os.ReadFile(s.Conf()))(s))
	withKeyring := func(content string) ceph.Unlocker {
		u, dir := s.unlocker("/usr/bin/rbd", ceph.UnlockTimeout), s.TempDir()
		u.Conf = filepath.Join(dir, "ceph.conf")
		must.NoError(s, os.WriteFile(u.Conf, []byte(strings.Replace(conf, "keyring = "+s.Dir, "keyring = "+dir, 1)), 0o600))
		if content != "" {
			must.NoError(s, os.WriteFile(filepath.Join(dir, "client.haven-store.keyring"), []byte(content), 0o600))
		}
		return u
	}
	for name, u := range map[string]ceph.Unlocker{
		"no program":  s.unlocker("/usr/bin/no-rbd", ceph.UnlockTimeout),
		"no image":    s.unlocker("/usr/bin/rbd", ceph.UnlockTimeout),
		"no keyring":  withKeyring(""),
		"wrong key":   withKeyring("[client.haven-store]\nkey = " + key + "\n"),
		"damaged key": withKeyring("[client.haven-store]\nkey = !" + key[3:] + "\n"),
	} {
		_, err := u.Unlock(s.Context(), []string{"vms/none"}, allow)
		s.Logf("%s: %v", name, err)
		if text := fmt.Sprint(err); !strings.Contains(text, "check that the master can run") || strings.Contains(text, key[12:24]) {
			s.Errorf("%s: want an error with advice and without the key", name)
		}
	}
}

// stalledOSD: a run ends at its timeout (P8), and one that outlasts the stall removes the lock.
func (s *site) stalledOSD() {
	s.lockedBy(s.old, "stalled").kill()
	must.NoError(s, s.OSD.Signal(syscall.SIGSTOP))
	done := make(chan string, 1)
	patient := s.unlocker("/usr/bin/rbd", ceph.UnlockTimeout)
	go func() { done <- fmt.Sprint(patient.Unlock(s.Context(), []string{"vms/stalled"}, allow)) }()
	_, err := s.unlocker("/usr/bin/rbd", time.Second).Unlock(s.Context(), []string{"vms/stalled"}, allow)
	must.NoError(s, s.OSD.Signal(syscall.SIGCONT))
	if !strings.Contains(fmt.Sprint(err), "no answer from Ceph") {
		s.Errorf("during the stall: got %v, want a timeout", err)
	}
	if result := <-done; !strings.HasPrefix(result, "removed 1 lock") {
		s.Errorf("after the stall: got %s", result)
	}
}
