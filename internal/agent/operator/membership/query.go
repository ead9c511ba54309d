package membership

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

// If a host gets no answer from the master, its host list may be outdated: the host may have been removed, or
// the master may be a host that joined while it was away. It therefore asks the hosts that it knows whether it is
// still a member. This query has a protocol of its own, the only one that accepts the certificate of a removed host.

// ErrRemoved is returned by Agent.Run on a host that was removed from the cluster.
var ErrRemoved = errors.New("this host was removed from the cluster")

const (
	// askAfter is how long the master must have been silent before other hosts are asked, and
	// askEvery the time between two questions.
	askAfter, askEvery = 2 * time.Second, time.Second
	// fileAskEvery replaces askAfter and askEvery on a host that reads its settings from its own file. It is
	// longer because the cluster may have no settings in the ledger to fetch.
	fileAskEvery = 10 * time.Second
	askTimeout   = 2 * time.Second
	maxAnswers   = 16 // concurrent answers
	// linger is how long the agent keeps serving after its removal, so that a command which is waiting on this
	// host can see the result.
	linger       = 5 * time.Second
	leaveTimeout = 10 * time.Second
	// vmListValidFor is how long the master's last list of this host's VMs is relied on. A host that was cut
	// off for longer may have been declared dead, and its VMs started elsewhere (P1).
	vmListValidFor = 20 * time.Second
)

// membershipAnswer is the answer to a membership query: whether the caller is listed in the answering host's newest
// settings.
type membershipAnswer struct {
	Settings ledger.Stamp `json:"settings"`
	Listed   bool         `json:"listed"`
	// Replaced means that the host was removed, and that another one has joined under its name.
	Replaced bool `json:"replaced,omitempty"`
}

// ServeMembershipQueries answers hosts that ask whether they are members, until the port closes.
func (k *Keeper) ServeMembershipQueries(context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	turns := make(chan struct{}, maxAnswers)
	for {
		conn, from, err := k.d.Mux.MembershipQueries().Accept()
		if err != nil {
			return
		}
		turns <- struct{}{}
		running.Go(func() {
			defer func() { _ = conn.Close(); <-turns }()
			stamp, cfg := k.settingsStamp(), k.d.Config.Current()
			if cfg.Version() != stamp.Version {
				return // A version is just being applied. An older list would tell a new host that it was removed.
			}
			_, named := cfg.Host(from)
			replaced := named && k.revokedByRemoval(conn)
			_ = conn.SetDeadline(time.Now().Add(askTimeout))
			_ = json.NewEncoder(conn).Encode(membershipAnswer{Settings: stamp, Listed: named && !replaced, Replaced: replaced}) // After an error, the host asks again.
		})
	}
}

// revokedByRemoval reports whether the caller's certificate was revoked because its host was removed. A
// certificate that an operator revoked does not count: it may belong to a member, which must not leave. A
// removal's revocation is the only kind that has HostOnly set and names no key.
func (k *Keeper) revokedByRemoval(conn net.Conn) bool {
	secured, ok := conn.(*tls.Conn)
	if !ok {
		return false
	}
	id := pki.IDOf(secured.ConnectionState().PeerCertificates[0])
	return slices.ContainsFunc(k.d.Revoked.All(), func(r pki.Revocation) bool { return r.HostOnly && r.Key == "" && r.Covers(id) })
}

// WatchMembership fetches newer settings from other hosts while no master answers. If those lack this
// host, it leaves the cluster and returns ErrRemoved.
func (k *Keeper) WatchMembership(ctx context.Context) error {
	last, quiet := k.d.Host, time.Now()
	for sleep.For(ctx, askEvery) {
		if k.d.Consensus.IsMaster() || time.Since(k.d.Evidence.LastAck().At) < askAfter {
			quiet = time.Now()
			continue
		}
		managed := k.d.Config.Current().Managed()
		if !managed && time.Since(quiet) < fileAskEvery {
			continue
		}
		if last = k.hostAfter(last); last == "" {
			continue
		}
		if !managed { // The settings may have moved into the ledger, and this host may have lost its cached copy.
			k.pullSettings(ctx, last)
			quiet = time.Now()
			continue
		}
		answer, err := k.queryMembership(ctx, last)
		switch {
		case err != nil || !answer.Settings.After(k.settingsStamp()):
		case answer.Replaced:
			// Stop at once and announce nothing: a departure in gossip or in a heartbeat would be attributed to the
			// new host of this name.
			k.d.Log.Warn("this host was removed from the cluster, and another host has joined under its name", "told_by", last)
			k.d.Reporter.ResetIfCutOff(ctx)
			k.removed.Store(true)
			return ErrRemoved
		case !answer.Listed:
			k.d.Reporter.ResetIfCutOff(ctx)
			k.leave(ctx, last, answer.Settings)
			return ErrRemoved
		default:
			k.pullSettings(ctx, last)
		}
	}
	return nil
}

func (k *Keeper) pullSettings(ctx context.Context, from haven.HostID) {
	if err := k.d.Settings.Pull(ctx, from); err != nil {
		k.d.Log.Debug("newer settings could not be fetched", "from", from, "error", err)
	}
}

func (k *Keeper) settingsStamp() ledger.Stamp { return k.d.Settings.State().Runs.Stamp }

// hostAfter returns the next other host in name order, preferring hosts that are alive in gossip.
func (k *Keeper) hostAfter(last haven.HostID) haven.HostID {
	hosts := members.Without(k.d.Consensus.Gossip.Live(), k.d.Host)
	if len(hosts) == 0 {
		hosts = members.Without(k.d.Hosts.All(), k.d.Host)
	}
	if len(hosts) == 0 {
		return ""
	}
	i, found := slices.BinarySearch(hosts, last)
	if found {
		i++
	}
	return hosts[i%len(hosts)]
}

func (k *Keeper) queryMembership(ctx context.Context, host haven.HostID) (answer membershipAnswer, err error) {
	addr, ok := k.d.Hosts.APIAddress(host)
	if !ok {
		return answer, haven.ErrNotFound
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	conn, err := k.d.Mux.MembershipQueries().Dial(ctx, host, addr)
	if err != nil {
		return answer, err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(time.Now().Add(askTimeout)); err != nil {
		return answer, err
	}
	err = json.NewDecoder(io.LimitReader(conn, 1<<10)).Decode(&answer)
	return answer, err
}

// leave ends this agent's part in the cluster. Its VMs keep running.
func (k *Keeper) leave(ctx context.Context, from haven.HostID, settings ledger.Stamp) {
	k.d.Log.Warn("this host was removed from the cluster", "told_by", from, "settings_version", settings.Version)
	limited, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	if k.d.Reporter.Drained() && time.Since(k.d.Evidence.LastAck().At) < vmListValidFor {
		k.d.RestoreAutostarts(limited)
	}
	if err := k.d.Reporter.LeaveAfterRemoval(limited); err != nil {
		k.d.Log.Error("this host did not leave the cluster cleanly", "error", err)
	}
	k.removed.Store(true)
	sleep.For(ctx, linger)
}
