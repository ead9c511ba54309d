package election

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven"
)

// Promise is a server's commitment to take part in only one bootstrap, identified by
// proposer and round. It is binding until the proposer withdraws that round.
type Promise struct {
	Proposer ServerID `json:"proposer"`
	Round    uint64   `json:"round"`
}

// String names the proposer and its round.
func (p Promise) String() string { return fmt.Sprintf("%s, round %d", p.Proposer, p.Round) }

// PromiseRequest asks a host for its promise.
type PromiseRequest struct {
	Cluster  string         `json:"cluster"`
	Members  []haven.HostID `json:"members"` // all configured hosts, sorted
	Proposer ServerID       `json:"proposer"`
	Round    uint64         `json:"round"`
}

// PromiseReply is the answer to a PromiseRequest.
type PromiseReply struct {
	Granted bool     `json:"granted"`
	Server  ServerID `json:"server"`  // the responding server
	Address string   `json:"address"` // its Raft address, ip:port
	Round   uint64   `json:"round"`   // the round of the request
	// Ledger is true if a ledger already exists. The proposer must then withdraw.
	Ledger bool   `json:"ledger,omitempty"`
	Reason string `json:"reason,omitempty"` // why the promise was refused
}

// promiseRecord is the persistent state of Promises.
type promiseRecord struct {
	Held   *Promise `json:"held,omitempty"`
	Rounds uint64   `json:"rounds"` // the newest round this server proposed
	// HadMaster is set once this server, which has no log, has known a master.
	HadMaster bool `json:"had_master,omitempty"`
}

// Promises manages this server's bootstrap promise. Every change is saved before it
// becomes visible. The record is kept in the log store, so it can only be lost
// together with the server's ID.
type Promises struct {
	node   *Node
	stable raft.StableStore
	record atomic.Pointer[promiseRecord]
	lock   chan struct{} // held while the record is being changed
}

// ErrPromised is returned when this server has already given a conflicting promise.
var ErrPromised = errors.New("this server has voted in another bootstrap")

func openPromises(n *Node) (*Promises, error) {
	p := &Promises{node: n, stable: n.stores.stable, lock: make(chan struct{}, 1)}
	raw, err := getStable(p.stable, keyPromise)
	if err != nil {
		return nil, fmt.Errorf("read bootstrap vote: %w", err)
	}
	var rec promiseRecord
	if raw != nil {
		if err := json.Unmarshal(raw, &rec); err != nil {
			return nil, fmt.Errorf("read bootstrap vote: %w", err)
		}
	}
	p.record.Store(&rec)
	return p, nil
}

// Held is the promise that this server gave, if any.
func (p *Promises) Held() (Promise, bool) {
	rec := p.record.Load()
	if rec.Held == nil {
		return Promise{}, false
	}
	return *rec.Held, true
}

// change updates and saves the record. If ctx ends first, the change may still
// happen, so the caller must not rely on either outcome.
func (p *Promises) change(ctx context.Context, decide func(promiseRecord) (promiseRecord, error)) error {
	return p.withLock(ctx, func(rec promiseRecord) (func() error, error) {
		next, err := decide(rec)
		if err != nil {
			return nil, err
		}
		raw, err := json.Marshal(next)
		if err != nil {
			return nil, fmt.Errorf("encode bootstrap vote: %w", err)
		}
		return func() error {
			if err := p.stable.Set(keyPromise, raw); err != nil {
				return fmt.Errorf("save bootstrap vote: %w", err)
			}
			p.record.Store(&next)
			return nil
		}, nil
	})
}

// withLock locks the record, passes it to decide, and runs the function that decide
// returns. The lock is held until that function has finished, even if ctx ends first.
func (p *Promises) withLock(ctx context.Context, decide func(promiseRecord) (func() error, error)) error {
	select {
	case p.lock <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("wait for bootstrap vote: %w: %w", haven.ErrUnavailable, ctx.Err())
	}
	act, err := decide(*p.record.Load())
	if err != nil {
		<-p.lock
		return err
	}
	done := make(chan error, 1)
	started := p.node.calls.start(func() {
		defer func() { <-p.lock }()
		done <- act()
	})
	if !started {
		<-p.lock
		return errBusy
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w: %w", errWaitEnded, haven.ErrUnavailable, ctx.Err())
	}
}

// Request handles a proposer's request. from is the host in the connection's certificate,
// and members are the locally configured hosts. A promise is saved before it is
// returned. A refusal is a reply, not an error.
func (p *Promises) Request(ctx context.Context, from haven.HostID, members []haven.HostID, req PromiseRequest) (PromiseReply, error) {
	reply := PromiseReply{Server: p.node.id, Address: p.node.cfg.Address, Round: req.Round}
	members = slices.Sorted(slices.Values(members))
	switch {
	case req.Cluster != p.node.cfg.Cluster:
		reply.Reason = fmt.Sprintf("this is cluster %q", p.node.cfg.Cluster)
	case req.Proposer.Host() == "" || req.Proposer.Host() != from:
		reply.Reason = fmt.Sprintf("the request for server %q came from host %s", req.Proposer, from)
	case req.Round == 0:
		reply.Reason = "round 0 is invalid"
	case !slices.Equal(members, req.Members):
		reply.Reason = fmt.Sprintf("the configured hosts differ: here they are %v", members)
	default:
		reply.Ledger, reply.Reason = p.ledgerEvidence()
	}
	if reply.Reason != "" {
		return reply, nil
	}
	var err error
	if reply.Reason, err = p.grant(ctx, Promise{Proposer: req.Proposer, Round: req.Round}); err != nil {
		return PromiseReply{}, err
	}
	reply.Granted = reply.Reason == ""
	return reply, nil
}

// grant saves the promise, or returns the reason for refusing it if it conflicts with
// an earlier one.
func (p *Promises) grant(ctx context.Context, want Promise) (refused string, err error) {
	err = p.change(ctx, func(rec promiseRecord) (promiseRecord, error) {
		if rec.Held != nil && (rec.Held.Proposer != want.Proposer || rec.Held.Round > want.Round) {
			return rec, fmt.Errorf("%w, proposed by %s", ErrPromised, rec.Held)
		}
		rec.Held = &want
		return rec, nil
	})
	if errors.Is(err, ErrPromised) {
		return err.Error(), nil
	}
	return "", err
}

// ledgerEvidence reports whether a ledger is known to exist, and describes the evidence.
func (p *Promises) ledgerEvidence() (bool, string) {
	if p.node.HasLedger() {
		return true, "this server has a ledger"
	}
	if seen := p.node.ledgerSeen(); seen != "" {
		return true, "a ledger was seen: " + seen
	}
	return false, ""
}

// hadMaster reports whether noteMaster has been called since the log store was created.
func (p *Promises) hadMaster() bool { return p.record.Load().HadMaster }

// noteMaster records that a cluster exists, so that this server takes part in no bootstrap after a restart.
func (p *Promises) noteMaster(ctx context.Context) error {
	return p.change(ctx, func(rec promiseRecord) (promiseRecord, error) {
		rec.HadMaster = true
		return rec, nil
	})
}

// propose starts a new round with this server's own promise, unless it already has a round open.
func (p *Promises) propose(ctx context.Context) error {
	return p.change(ctx, func(rec promiseRecord) (promiseRecord, error) {
		if rec.Held != nil {
			if rec.Held.Proposer == p.node.id {
				return rec, nil
			}
			return rec, fmt.Errorf("%w, proposed by %s", ErrPromised, rec.Held)
		}
		rec.Rounds++
		rec.Held = &Promise{Proposer: p.node.id, Round: rec.Rounds}
		return rec, nil
	})
}

// withdraw permanently ends this server's own round. The promises granted in it will
// never be used.
func (p *Promises) withdraw(ctx context.Context) error {
	return p.change(ctx, func(rec promiseRecord) (promiseRecord, error) {
		if rec.Held != nil && rec.Held.Proposer == p.node.id {
			rec.Held = nil
		}
		return rec, nil
	})
}

// release drops a promise whose round the proposer has withdrawn.
func (p *Promises) release(ctx context.Context, gone Promise) error {
	return p.change(ctx, func(rec promiseRecord) (promiseRecord, error) {
		if rec.Held != nil && *rec.Held == gone {
			rec.Held = nil
		}
		return rec, nil
	})
}

// Withdrawn reports whether this server has withdrawn the round of the given promise.
// It returns true only if this server can never bootstrap with that promise.
func (p *Promises) Withdrawn(promise Promise) bool {
	return p.withdrew(promise) && !p.node.HasLedger()
}

func (p *Promises) withdrew(promise Promise) bool {
	rec := p.record.Load()
	if promise.Proposer != p.node.id || promise.Round > rec.Rounds {
		return false
	}
	return rec.Held == nil || *rec.Held != promise
}
