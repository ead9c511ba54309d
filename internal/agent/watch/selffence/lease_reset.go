package selffence

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// otherVMsTimeout is how long unprotected VMs get to shut down before a host with a revoked lease resets itself.
	// Those with a disk on NFS cannot shut down.
	otherVMsTimeout = time.Minute
	// resetLogWait lets the last log line reach the journal.
	resetLogWait = 200 * time.Millisecond
)

// ResetIfClosed is for a host that learns of its removal from the cluster. If its gate is closed, it was removed
// after a proof, and no master will answer it again. The call then waits for the reset.
func (l *Lease) ResetIfClosed(ctx context.Context) {
	if s := l.state.Load(); s != nil && s.Closed(l.d.Boottime()) {
		s.RecordRevocation()
		sleep.For(ctx, otherVMsTimeout+ResetRetryDelay)
	}
}

// resetHost ends a boot whose lease is revoked, and keeps trying until ctx ends. An orderly reboot would wait for NFS
// for ever, because the gate must not open for the writes that are still queued.
func (l *Lease) resetHost(ctx context.Context) {
	// The log blocks while the system disk hangs, so its lines get goroutines.
	go l.d.Log.Error("the storage lease of this host is revoked, so its protected VMs may run elsewhere; shutting its other VMs down, and then resetting it")
	stopping, cancel := context.WithTimeout(ctx, otherVMsTimeout)
	defer cancel()
	l.d.ShutDownOthers(stopping, l.d.Protected())
	go l.d.Log.Error("resetting this host, because its storage lease is revoked")
	for pause := resetLogWait; sleep.For(ctx, pause); pause = ResetRetryDelay {
		if err := l.d.Reset(); err != nil {
			l.d.Log.Error("cannot reset this host; reset it by hand, because an orderly reboot would hang", "error", err)
		}
	}
}
