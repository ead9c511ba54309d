package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	pollInterval = 250 * time.Millisecond
	// settleTimeout bounds the wait for the master's first checks, and for a new host's vote.
	settleTimeout = 20 * time.Second
)

// poll calls try until it succeeds. After the limit it returns the last error.
func poll(ctx context.Context, limit time.Duration, try func(context.Context) error) error {
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var last error
	for {
		err := try(bounded)
		if err == nil {
			return nil
		}
		if last == nil || bounded.Err() == nil {
			last = err
		}
		if !sleep.For(bounded, pollInterval) {
			if ctx.Err() != nil {
				return errors.New("interrupted")
			}
			return last
		}
	}
}

// startAndAwaitHealthy starts the services that do not run, and waits until this host is a healthy member.
func (h *Host) startAndAwaitHealthy(ctx context.Context, r *Result) error {
	if h.Services == nil {
		return nil
	}
	started, err := h.startServices(ctx, r.Role)
	r.Changed = r.Changed || started
	if err != nil {
		return err
	}
	if err := poll(ctx, h.Timeout, func(ctx context.Context) error { return h.checkHealthyMember(ctx, r.Host) }); err != nil {
		return fmt.Errorf("%s did not become a healthy member within %s: %w; see 'journalctl -u havend'", r.Host, h.Timeout, err)
	}
	// The host is a member, whatever its readiness is.
	_ = poll(ctx, min(settleTimeout, h.Timeout), func(ctx context.Context) error {
		var st client.Status
		if err := h.Get(ctx, "/v1/status", &st); err != nil {
			return err
		}
		if r.Status = &st; r.Changed && readinessIsSettling(st, r.HostsNeeded()) {
			return errors.New("readiness is not known yet")
		}
		if r.Changed && h.storeStillVotes(ctx, st) {
			return errors.New("the new host has no vote yet")
		}
		return nil
	})
	return nil
}

// storeStillVotes reports whether a third host is up, and has not yet taken the vote over from the store. Until it has,
// the quorum depends on that store, which stalls after a host's failure if Ceph runs on the hosts.
func (h *Host) storeStillVotes(ctx context.Context, st client.Status) bool {
	if st.Hosts != 3 || st.HostsUp != 3 {
		return false
	}
	var raft client.Raft
	if err := h.Get(ctx, client.PathRaft, &raft); err != nil {
		return true
	}
	hasLog := len(raft.Servers) > 0
	return !hasLog || (raft.Store != nil && raft.Store.Store != "")
}

// HostsNeeded returns how many hosts a failover needs. A store can be the third voter of two hypervisors,
// unless the storage lease is the only proof.
func (r Result) HostsNeeded() int {
	if r.Lease && r.BMC == "" && !r.Watchdog.Enabled {
		return config.LeaseMinHosts
	}
	if len(r.Stores) > 0 && r.Role != haven.RoleWitness {
		return 2
	}
	return 3
}

// readinessIsSettling reports whether readiness has a problem that ends by itself within seconds.
func readinessIsSettling(st client.Status, hostsNeeded int) bool {
	return st.Readiness != nil && slices.ContainsFunc(st.Readiness.Problems, func(p client.ReadinessProblem) bool {
		awaitsVote := p.Cause == client.CauseQuorum && st.Hosts >= hostsNeeded && st.HostsUp == st.Hosts
		return awaitsVote || (p.Level == client.LevelPending && p.Cause != client.CauseStarting)
	})
}

// checkHealthyMember returns nil if the master counts the host as healthy and has the settings.
func (h *Host) checkHealthyMember(ctx context.Context, id haven.HostID) error {
	var st client.Status
	if err := h.Get(ctx, "/v1/status", &st); err != nil {
		return err
	}
	if st.Master == "" || st.Stale {
		return errors.New("its agent cannot reach a master")
	}
	var hosts []client.Host
	if err := h.Get(ctx, "/v1/hosts", &hosts); err != nil {
		return err
	}
	switch i := slices.IndexFunc(hosts, func(v client.Host) bool { return v.Host == id }); {
	case i < 0 || !hosts[i].Registered:
		return errors.New("it is not registered with the master")
	case hosts[i].Verdict != haven.VerdictHealthy:
		return fmt.Errorf("its verdict is %s: %s", hosts[i].Verdict, hosts[i].Explanation)
	}
	var settings client.Settings
	if err := h.Get(ctx, "/v1/config", &settings); err != nil {
		return err
	}
	if settings.Source != client.SourceLedger {
		return errors.New("the settings are not in the ledger")
	}
	return nil
}
