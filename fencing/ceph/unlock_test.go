package ceph

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/haven-ha/haven/fencing"
)

// lockedImages is an rbd program for which every image has the same lock. "make ceph" tests against the real one.
type lockedImages struct {
	id, address string
	// removing is called for each removal, if it is set.
	removing func()

	mu      sync.Mutex
	removed [][]string // the arguments of each removal
}

func (l *lockedImages) Run(_ context.Context, args []string, _ string) (stdout, stderr []byte, err error) {
	if slices.Contains(args, "ls") {
		return fmt.Appendf(nil, `[{"id":%q,"locker":"client.4123","address":%q}]`, l.id, l.address), nil, nil
	}
	l.mu.Lock()
	l.removed = append(l.removed, args)
	l.mu.Unlock()
	if l.removing != nil {
		l.removing()
	}
	return nil, nil, nil
}

func unlockerWith(program Runner) Unlocker {
	return Unlocker{Program: program, Addresses: addresses("::ffff:10.2.0.1", "fd00::7")}
}

func allow(context.Context) error { return nil }

func manyImages(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprint("vms/disk-", i))
	}
	return all
}

func TestOnlyAutomaticLocksOfTheHostAreRemoved(t *testing.T) {
	for _, tt := range []struct {
		id, address string
		removed     bool
	}{
		{"auto 94", "10.2.0.1:0/365", true},
		{"auto 94", "v1:10.2.0.1:0/365", true},
		{"auto 94", "[fd00::7]:0/365", true},
		{"auto 94", "10.2.0.11:0/365", false},
		{"auto 94", "10.2.0.1:0/0", false},
		{"auto 94", "-", false},
		{"backup", "10.2.0.1:0/365", false},
	} {
		rbd := &lockedImages{id: tt.id, address: tt.address}
		summary, err := unlockerWith(rbd).Unlock(t.Context(), []string{"vms/a b;$(c)"}, allow)
		var want [][]string
		if tt.removed {
			want = [][]string{{"--id", "haven-store", "lock", "rm", "--", "vms/a b;$(c)", tt.id, "client.4123"}}
		}
		if err != nil || !slices.EqualFunc(rbd.removed, want, slices.Equal) || strings.HasPrefix(summary, "removed") != tt.removed {
			t.Errorf("lock %q of %s: ran %q, and returned %q, %v", tt.id, tt.address, rbd.removed, summary, err)
		}
	}
}

func TestFailedCheckStopsAllRemovals(t *testing.T) {
	rbd, alive := &lockedImages{id: "auto 94", address: "10.2.0.1:0/365"}, errors.New("the host answers")
	var first sync.Once
	_, err := unlockerWith(rbd).Unlock(t.Context(), manyImages(40), func(ctx context.Context) (err error) {
		first.Do(func() { err = alive })
		if err == nil {
			<-ctx.Done() // These checks pass, but end after the one that fails.
		}
		return err
	})
	if !errors.Is(err, alive) || len(rbd.removed) > 0 {
		t.Errorf("removed %q, and returned %v", rbd.removed, err)
	}
}

func TestRemovalsRunSideBySideUpToALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		committed := make(chan struct{})
		rbd := &lockedImages{id: "auto 94", address: "10.2.0.1:0/365", removing: func() { <-committed }}
		go func() {
			synctest.Wait()
			if len(rbd.removed) != UnlockParallel {
				t.Errorf("%d removals wait for the monitors, want %d", len(rbd.removed), UnlockParallel)
			}
			close(committed)
		}()
		summary, err := unlockerWith(rbd).Unlock(t.Context(), manyImages(100), allow)
		if err != nil || !strings.HasPrefix(summary, "removed 100 locks") || strings.Count(summary, "vms/") > namedLocks {
			t.Errorf("got %q, %v", summary, err)
		}
	})
}

func TestUnlockErrors(t *testing.T) {
	const key = "AQBh1XlZAAAAABAAcVaBh1p8w4Q3oaGoPW0R8w=="
	exit := errors.New("exit status 1")
	for want, rbd := range map[string]*canned{
		"no answer from Ceph":   {err: fencing.ErrUnreachable},
		"rbd: couldn't connect": {err: exit, stderr: "auth: cannot parse " + key[2:] + "\nrbd: couldn't connect with " + key + "\n"},
		"list the locks on":     {stdout: "There is 1 exclusive lock on this image."},
	} {
		summary, err := unlockerWith(rbd).Unlock(t.Context(), manyImages(2), allow)
		if text := fmt.Sprint(err); summary != "" || !strings.Contains(text, want) || strings.Contains(text, key[12:24]) {
			t.Errorf("got %q, %v; want an error with %q and without the key", summary, err, want)
		}
	}
}
