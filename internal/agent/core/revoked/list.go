// Package revoked keeps this host's list of revoked certificates. The list is the union of its file,
// its copy of the ledger and the master's list. So it holds on a host without a vote, after a restart
// without a master, and after the ledger was restored or lost.
package revoked

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/obs"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// retryEvery is the pause between attempts to save the list, in the file or in the ledger.
const retryEvery = 5 * time.Second

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Credentials *pki.Credentials
	File        string // empty keeps the list in memory
	Log         *slog.Logger

	Consensus *consensus.Node
	Ledger    *ledger.Store
	Peers     *peer.Calls
	Throttle  *obs.Throttle

	// CutConnections closes the open connections of revoked certificates.
	CutConnections func()
}

// List holds the revocations that this host enforces.
type List struct {
	d *Deps

	exchangeWith chan haven.HostID // a master that has another list
	unsaved      chan struct{}

	mu  sync.Mutex
	all pki.Revocations
	sum string
}

// New returns the part without starting it. It does no I/O.
func New(d Deps) *List {
	return &List{d: &d, exchangeWith: make(chan haven.HostID, 1), unsaved: make(chan struct{}, 1)}
}

// All returns the revocations.
func (l *List) All() pki.Revocations {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all
}

// Sum returns the list's checksum, which is empty for an empty list.
func (l *List) Sum() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sum
}

// Add enforces revocations that were committed.
func (l *List) Add(more pki.Revocations) {
	if !l.merge(more) {
		return
	}
	l.d.CutConnections()
	select {
	case l.unsaved <- struct{}{}:
	default:
	}
}

func (l *List) merge(more pki.Revocations) (changed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := l.all.Merge(more)
	if slices.Equal(next, l.all) {
		return false
	}
	var text []byte
	for _, r := range next {
		text = fmt.Appendln(text, r.Name, r.HostOnly, r.Key, r.At.UnixMicro(), r.Until.Unix())
	}
	sum := sha256.Sum256(text)
	l.all, l.sum = next, hex.EncodeToString(sum[:8])
	l.d.Credentials.SetRevoked(next)
	return true
}

// CompareWithMaster compares the checksum in a master's answer to a report with that of this host's list. If they differ,
// it makes Run exchange lists with the master. It does not block.
func (l *List) CompareWithMaster(master haven.HostID, sum string) {
	if sum == l.Sum() {
		return
	}
	select {
	case l.exchangeWith <- master:
	default:
	}
}

// Run adds the revocations of the ledger and of the master until ctx ends.
func (l *List) Run(ctx context.Context) {
	var seen pki.Revocations
	for {
		changed := l.d.Ledger.Changed()
		if stored := l.inLedger(); !slices.Equal(stored, seen) {
			seen = stored
			l.Add(stored)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case master := <-l.exchangeWith:
			l.exchange(ctx, master)
		}
	}
}

func (l *List) inLedger() (stored pki.Revocations) {
	l.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { stored = s.Revocations })
	return stored
}

func (l *List) exchange(ctx context.Context, master haven.HostID) {
	limited, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	answer, err := l.d.Peers.Revocations.Call(limited, master, peer.Revocations{List: l.All()})
	if err == nil {
		l.Add(answer.List)
	} else if ctx.Err() == nil {
		l.d.Throttle.Warn(ctx, l.d.Log, "revoked/fetch", "cannot get the revoked certificates from the master", "master", master, "error", err)
	}
}

// ServeExchange adds another host's revocations, and returns all.
func (l *List) ServeExchange(_ context.Context, _ haven.HostID, q peer.Revocations) (peer.Revocations, error) {
	l.Add(slices.DeleteFunc(slices.Clone(q.List), func(r pki.Revocation) bool { return !r.Valid() }))
	return peer.Revocations{List: l.All()}, nil
}

// ServeCertificate describes the certificate that this host uses.
func (l *List) ServeCertificate(context.Context, haven.HostID, peer.None) (pki.CertificateID, error) {
	return l.d.Credentials.ID(), nil
}

// RunRecord is the master's task that puts revocations back into a ledger that has lost them.
func (l *List) RunRecord(ctx context.Context) {
	for sleep.For(ctx, retryEvery) {
		all := l.All()
		if slices.Equal(all, l.inLedger()) {
			continue
		}
		if err := l.d.Consensus.Propose(ctx, ledger.RevokeCertificates{List: all}); err != nil && ctx.Err() == nil {
			l.d.Throttle.Warn(ctx, l.d.Log, "revoked/record", "cannot record the revoked certificates in the ledger", "error", err)
		}
	}
}
