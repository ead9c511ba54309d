package lockcheck

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/haven-ha/haven/internal/netx/nfs4"
)

// trialInterval is how often an NFS server's behaviour is tested with a throwaway client name, in case its
// software has changed. It is also the longest pause between attempts to verify an identity.
const trialInterval = time.Hour

// maxQuickRetries is how many times a verification is retried without backoff if the server does not answer.
// The first attempt comes when a VM starts, so host and server are often busy. Retrying is urgent, because
// the host's locks cannot be released until a verification has succeeded.
const maxQuickRetries = 10

// clientKey names one NFS client of this host. All mounts of a server with one minor version share it.
type clientKey struct {
	server netip.AddrPort
	minor  uint32
}

// identity tracks the name (the NFSv4 client owner) by which a server knows one of this host's NFS clients.
// Releasing the host's locks requires that name. To avoid disturbing a live host, the name is sent to the
// server as rarely as possible (P11): normally once in each boot.
type identity struct {
	clientKey
	// candidates are the names that the kernel may be using, and owner the one that the server confirmed.
	candidates []string
	owner      string
	// unreachable is the result of the latest ping, and failure that of the latest verification.
	unreachable, failure error

	next  time.Time     // when a verification is due
	pause time.Duration // doubles with each failure
	// retrySoon is set if the latest attempt is to be repeated without a pause, and retries counts those attempts.
	retrySoon bool
	retries   int
}

// nameConfirmed reports whether the server has confirmed the only name that the client can have.
func (id *identity) nameConfirmed() bool {
	return len(id.candidates) == 1 && id.owner == id.candidates[0]
}

// update pings the server, and verifies the identity if that is due.
func (id *identity) update(ctx context.Context, caller nfs4.Caller) {
	id.retrySoon = false
	if id.unreachable = caller.Ping(ctx, id.server); id.unreachable != nil {
		id.planQuickRetry()
		if id.nameConfirmed() {
			id.next = time.Time{} // Another server may come back at this address.
		}
		return
	}
	if time.Now().Before(id.next) {
		return
	}
	switch id.failure = id.verify(ctx, caller); {
	case nfs4.TrialUnfinished(id.failure) && id.planQuickRetry(): // The host's name was not sent.
	case id.failure != nil:
		id.pause = min(max(2*id.pause, retryInterval), trialInterval)
		id.next = time.Now().Add(id.pause)
	case id.nameConfirmed():
		id.pause, id.next = 0, time.Now().Add(trialInterval)
	default: // A renamed host takes its new name when it mounts the storage again.
		id.pause, id.next = 0, time.Now().Add(testInterval)
	}
}

// planQuickRetry sets and returns retrySoon. It is true while no name is confirmed and quick retries remain.
func (id *identity) planQuickRetry() bool {
	if id.retrySoon = id.owner == "" && id.retries < maxQuickRetries; id.retrySoon {
		id.retries++
	}
	return id.retrySoon
}

// verify asks the server which of the candidates it knows. If it knows several, one may be another
// machine's, so none is used (P11).
func (id *identity) verify(ctx context.Context, caller nfs4.Caller) error {
	if id.nameConfirmed() {
		_, err := caller.Verify(ctx, id.server, id.minor) // with the throwaway client only
		return err
	}
	known, err := caller.Verify(ctx, id.server, id.minor, id.candidates...)
	if err != nil {
		return err
	}
	switch len(known) {
	case 0:
		return fmt.Errorf("the server does not know the client %q; if the host was renamed after it mounted the storage, reboot it", id.candidates[0])
	case 1:
		id.owner = known[0]
		return nil
	default:
		id.owner = ""
		return fmt.Errorf("the server knows both %q and %q, and Haven cannot tell which of them is this host", known[0], known[1])
	}
}

// serverUnsafe reports whether the latest verification got an unexpected answer.
func (id *identity) serverUnsafe() bool { return errors.Is(id.failure, nfs4.ErrUnsafeServer) }
