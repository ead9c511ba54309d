package ceph

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/plain"
)

const (
	// StoreUser is the Ceph user that maps Haven's store. Its capabilities, profile rbd, also allow it to remove locks.
	StoreUser = "haven-store"
	// UnlockParallel is how many images an Unlocker works on at once. The monitors commit about once a second, so
	// removals in a row would take a second each.
	UnlockParallel = 16
	// UnlockTimeout bounds one run of rbd. It outlasts the pause of a Ceph that has lost an OSD with the host.
	UnlockTimeout = time.Minute

	// namedLocks limits how many locks of one kind a summary names.
	namedLocks = 5
)

// Unlocker removes the exclusive locks that a dead host has left on RBD images. Otherwise the next writer waits
// until the OSD gives up the watch of the lock's owner, which takes 30 s.
//
// A removal names one client, and Ceph never reuses a client's number, so it cannot hit a lock that was taken after
// the listing. Ceph blocklists that client alone, and the entry expires by itself.
type Unlocker struct {
	// Program runs the rbd program. It must allow UnlockParallel processes at a time.
	Program Runner
	// Conf is passed to it as --conf, unless empty.
	Conf string
	// Addresses are those of the dead host. No other machine may use them.
	Addresses []netip.Addr
}

// imageLock is an entry of "rbd lock ls".
type imageLock struct{ ID, Locker, Address string }

// unlockResult is what happened to one image. At most one field is set.
type unlockResult struct {
	// removed is the dead host's lock. ended is one that another client broke first, and left is any other lock.
	removed, ended, left string
	err                  error
}

// Unlock removes the host's locks from images, each named POOL/IMAGE or POOL/NAMESPACE/IMAGE, and says what it did.
// It calls check between the listing of a lock and its removal. If that fails, it stops all work and returns that
// error. After an error, the summary has what was done to the other images, and may be empty.
func (u Unlocker) Unlock(ctx context.Context, images []string, check func(context.Context) error) (summary string, err error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	checkOrStop := func(ctx context.Context) error {
		err := check(ctx)
		if err != nil {
			stop(err)
		}
		return err
	}
	results := make([]unlockResult, len(images))
	slots := make(chan struct{}, UnlockParallel)
	var workers sync.WaitGroup
	for i, image := range images {
		slots <- struct{}{}
		workers.Go(func() {
			defer func() { <-slots }()
			results[i] = u.unlock(ctx, image, checkOrStop)
		})
	}
	workers.Wait()
	summary, err = summarize(results)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return summary, err
}

func (u Unlocker) unlock(ctx context.Context, image string, check func(context.Context) error) unlockResult {
	locks, err := u.list(ctx, image)
	if err != nil || len(locks) == 0 {
		return unlockResult{err: err}
	}
	lock := locks[0] // Only a shared lock has several owners, and librbd takes none.
	name := printable(fmt.Sprintf("%s (%s at %s)", image, lock.Locker, lock.Address))
	if !lock.automatic() || !u.isOfHost(lock) {
		return unlockResult{left: name}
	}
	if err := check(ctx); err != nil {
		return unlockResult{err: err}
	}
	_, err = u.run(ctx, "lock", "rm", "--", image, lock.ID, lock.Locker)
	if err == nil {
		return unlockResult{removed: name}
	}
	if locks, listErr := u.list(ctx, image); listErr == nil && !slices.Contains(locks, lock) {
		return unlockResult{ended: name}
	}
	return unlockResult{err: fmt.Errorf("remove the lock on %s: %w", name, err)}
}

// automatic reports whether librbd or the kernel took the lock for the feature exclusive-lock. Any other lock was
// added by a person or a program, and is meant to outlast its owner.
func (l imageLock) automatic() bool { return strings.HasPrefix(l.ID, "auto ") }

// clientAddress matches the address of one client, such as "10.2.0.11:0/3655019494". The nonce must not be 0,
// because Ceph would then blocklist every client at that address.
var clientAddress = regexp.MustCompile(`^(?:v1:|v2:|any:)?(.+)/[1-9]\d*$`)

// isOfHost reports whether a lock's owner has one of the dead host's addresses.
func (u Unlocker) isOfHost(l imageLock) bool {
	m := clientAddress.FindStringSubmatch(l.Address)
	if m == nil {
		return false
	}
	owner, err := netip.ParseAddrPort(m[1])
	return err == nil && slices.Contains(canonical(u.Addresses), owner.Addr().Unmap())
}

func (u Unlocker) list(ctx context.Context, image string) (locks []imageLock, err error) {
	out, err := u.run(ctx, "lock", "ls", "--format=json", "--", image)
	if err == nil {
		err = json.Unmarshal(out, &locks)
	}
	if err != nil {
		return nil, fmt.Errorf("list the locks on %s: %w", printable(image), err)
	}
	return locks, nil
}

// rbdErrorLine matches the messages of rbd and of its launcher, and not the library's log.
var rbdErrorLine = regexp.MustCompile(`(?m)^(rbd: |start ).*$`)

func (u Unlocker) run(ctx context.Context, command ...string) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	args := []string{"--id", StoreUser}
	if u.Conf != "" {
		args = append(args, "--conf", u.Conf)
	}
	stdout, stderr, err := u.Program.Run(ctx, append(args, command...), "")
	switch {
	case err == nil || ctx.Err() != nil:
		return stdout, err
	case errors.Is(err, fencing.ErrUnreachable):
		return nil, errors.New("no answer from Ceph in time")
	}
	message := plain.Detailed(err.Error(), withoutKeys(rbdErrorLine.FindString(string(stderr))))
	return nil, fmt.Errorf("%s; check that the master can run 'rbd --id %s lock ls' for this image", message, StoreUser)
}

// summarize returns a sentence about the results, and the first error.
func summarize(results []unlockResult) (string, error) {
	var removed, ended, left []string
	var errs []error
	for _, r := range results {
		switch {
		case r.err != nil:
			errs = append(errs, r.err)
		case r.removed != "":
			removed = append(removed, r.removed)
		case r.ended != "":
			ended = append(ended, r.ended)
		case r.left != "":
			left = append(left, r.left)
		}
	}
	var parts []string
	add := func(format string, locks []string) {
		if len(locks) > 0 {
			parts = append(parts, fmt.Sprintf(format, plain.Count(len(locks), "lock"), plain.JoinAtMost(locks, namedLocks)))
		}
	}
	add("removed %s, on %s", removed)
	add("another client broke %s first, on %s", ended)
	add("left %s of another address or added by hand, on %s", left)
	summary := strings.Join(parts, "; ")
	switch {
	case len(errs) > 1:
		return summary, fmt.Errorf("%d images failed; the first: %w", len(errs), errs[0])
	case len(errs) == 1:
		return summary, errs[0]
	case summary == "":
		return "no image was locked", nil
	}
	return summary, nil
}
