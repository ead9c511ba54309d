package detect

import (
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/api/peer"
)

// WatchdogAcks tracks, on the master, when each host's report was last answered, because an answer allows
// the host to keep feeding its watchdog, and extends its storage lease. It also tracks which declarations were proposed to the ledger. A
// declaration is a host's statement of how soon its watchdog resets it. Memory use is bounded by the number
// of hosts.
type WatchdogAcks struct {
	mu            sync.Mutex
	term          *consensus.Leadership
	acked         map[haven.HostID]watchdogAck
	maybePending  map[haven.HostID]bool
	proposalLocks map[haven.HostID]chan struct{}
	// refused holds declarations that the ledger rejected, so that they are not proposed again with
	// every report: each proposal is a log entry.
	refused map[haven.HostID]watchdogRefusal
}

type watchdogRefusal struct {
	boot        haven.BootID
	declaration haven.Watchdog
	at          time.Time
}

// watchdogAck is when a host's report was last answered, or at least accepted.
type watchdogAck struct {
	boot haven.BootID
	at   time.Time
}

func newWatchdogAcks() *WatchdogAcks {
	return &WatchdogAcks{acked: map[haven.HostID]watchdogAck{}, maybePending: map[haven.HostID]bool{}, proposalLocks: map[haven.HostID]chan struct{}{}, refused: map[haven.HostID]watchdogRefusal{}}
}

// RecordAnswer records that a host may extend its watchdog from this moment. Call it before the answer is
// sent.
func (d *WatchdogAcks) RecordAnswer(host haven.HostID, boot haven.BootID, at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.acked[host]; old.boot != boot || at.After(old.at) {
		d.acked[host] = watchdogAck{boot, at}
	}
}

// Forget drops what is kept about a removed host.
func (d *WatchdogAcks) Forget(host haven.HostID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.acked, host)
	delete(d.proposalLocks, host)
	delete(d.refused, host)
}

// LastAnswer returns when a boot of a host was last answered, or the zero time.
func (d *WatchdogAcks) LastAnswer(host haven.HostID, boot haven.BootID) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	if a := d.acked[host]; a.boot == boot {
		return a.at
	}
	return time.Time{}
}

// ProposalLock returns the semaphore that a report holds while it proposes its host's watchdog declaration.
func (d *WatchdogAcks) ProposalLock(host haven.HostID) chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.proposalLocks[host] == nil {
		d.proposalLocks[host] = make(chan struct{}, 1)
	}
	return d.proposalLocks[host]
}

// MayBePending reports whether this term's log may hold a declaration of the host that is not applied yet.
func (d *WatchdogAcks) MayBePending(m *consensus.Leadership, host haven.HostID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.term != m { // Entries of earlier terms were applied before this one began.
		d.term = m
		clear(d.maybePending)
	}
	return d.maybePending[host]
}

// SetMayBePending sets the value that MayBePending returns.
func (d *WatchdogAcks) SetMayBePending(host haven.HostID, doubt bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.maybePending[host] = doubt
}

// RecentlyRejected reports whether the ledger recently rejected the same declaration.
func (d *WatchdogAcks) RecentlyRejected(r *peer.Report, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	no, ok := d.refused[r.Host]
	return ok && no.boot == r.Boot && no.declaration.Equal(r.Watchdog) && now.Sub(no.at) < evidence.RejectionTTL
}

// RecordRejection records that the ledger rejected a report's declaration.
func (d *WatchdogAcks) RecordRejection(r *peer.Report, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refused[r.Host] = watchdogRefusal{r.Boot, r.Watchdog, now}
}
