package lockcheck

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/netx/nfs4"
	"github.com/haven-ha/haven/internal/recovery/lockrelease"
)

// A voter may release another host's NFS client only if it has found that client itself (P11). It asks the server once
// in each boot of that host. A storage lease depends on the answer, so with leases it asks again every hour, and after
// an outage of the server.

// maxLookups limits how many clients a voter asks about, or reports, in one poll.
const maxLookups = 128

// otherClient is an NFS client of another host.
type otherClient struct {
	clientKey
	host  haven.HostID
	boot  haven.BootID
	owner string
}

// recordedClient is an otherClient, with what the ledger has about it.
type recordedClient struct {
	otherClient
	// found and missed are this voter's recorded answer. Neither is set before the first.
	found, missed bool
	inService     bool
}

// lookup is this voter's progress with one client.
type lookup struct {
	next  time.Time     // when to ask again
	pause time.Duration // doubles while the client is not found
	// found is set if the latest answer was yes. Otherwise misses counts the answers since the last yes.
	found  bool
	misses int
}

// lookups has the progress for the clients at the servers that this host reaches.
type lookups map[otherClient]*lookup

// updateLookups asks about the clients that are due, and records the answers that the ledger lacks.
func (c *Checker) updateLookups(ctx context.Context, t *loopState) {
	master, hasMaster := c.d.Consensus.Master()
	cfg := c.d.Config.Current()
	enabled := c.d.NFS != nil && cfg.Restart.ReleaseNFSLocks && t.in.Level >= ledger.NFSLookupLevel
	// Without a master, the ledger does not show which hosts have failed.
	if !enabled || !hasMaster || !c.d.Consensus.Election.Votes() {
		return
	}
	var clients []recordedClient
	c.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { clients = otherClients(s, c.d.Host, t.results.Mounts) })
	t.lookups = t.lookups.only(clients)
	if unsafe := t.lookups.ask(ctx, c.d.NFS.Caller, clients, cfg.Fencing.Lease); unsafe.Server != "" {
		t.nfs.markUnsafe(c.d.NFS, unsafe)
		t.nfs.verify.next = time.Time{}
	}
	results := t.lookups.unrecorded(clients)
	if len(results) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, peer.Timeout)
	defer cancel()
	if _, err := c.d.Peers.SaveNFSLookups.Call(ctx, master, peer.NFSLookups{Results: results}); err != nil {
		c.d.Throttle.Warn(ctx, c.d.Log, "nfs-lookups", "could not record which NFS clients this host finds; will try again", "error", err)
	}
}

// otherClients returns the confirmed clients of other hosts, at the servers whose latest test passed on this host.
func otherClients(s *ledger.State, self haven.HostID, own []ledger.NFSMount) (all []recordedClient) {
	unsafe, servers := s.UnsafeServers(""), map[string]netip.AddrPort{}
	for _, m := range own {
		server, err := netip.ParseAddrPort(m.Server)
		if err == nil && m.Problem == "" && ledger.WhyUnsafe(unsafe, m.Server) == "" {
			servers[m.Server] = server
		}
	}
	if len(servers) == 0 {
		return nil
	}
	listed := map[otherClient]bool{}
	for _, id := range s.HostIDs() {
		h := s.Hosts[id]
		for _, m := range h.CurrentLockTests().Mounts {
			server, reached := servers[m.Server]
			client := otherClient{clientKey: clientKey{server, m.Minor}, host: id, boot: h.Boot, owner: m.Owner}
			if id == self || !reached || m.Owner == "" || listed[client] {
				continue
			}
			listed[client] = true
			recorded := h.NFSLookup(m.Server, m.Owner)
			all = append(all, recordedClient{
				otherClient: client, inService: lockrelease.InService(h),
				found: slices.Contains(recorded.Found, self), missed: slices.Contains(recorded.Missed, self),
			})
		}
	}
	return all
}

// only returns the progress for these clients. That of a server which has had an outage is thus lost, and begins again.
func (l lookups) only(clients []recordedClient) lookups {
	kept := make(lookups, len(clients))
	for _, c := range clients {
		kept[c.otherClient] = l[c.otherClient]
		if kept[c.otherClient] == nil {
			kept[c.otherClient] = &lookup{}
		}
	}
	return kept
}

// ask asks about the clients that are due, and returns a server that has answered unexpectedly. With refresh, it also
// asks about those that it has found before.
func (l lookups) ask(ctx context.Context, caller nfs4.Caller, clients []recordedClient, refresh bool) ledger.UnsafeServer {
	due := slices.DeleteFunc(slices.Clone(clients), func(c recordedClient) bool {
		needsRefresh := refresh && c.inService
		settled := c.found && !needsRefresh
		return settled || time.Now().Before(l[c.otherClient].next)
	})
	due = due[:min(len(due), maxLookups)]
	for len(due) > 0 {
		key := due[0].clientKey
		atOtherServer := func(c recordedClient) bool { return c.clientKey != key }
		batch := slices.DeleteFunc(slices.Clone(due), atOtherServer)
		due = slices.DeleteFunc(due, func(c recordedClient) bool { return !atOtherServer(c) })
		var owners []string
		for _, c := range batch {
			owners = append(owners, c.owner)
		}
		known, err := caller.Verify(ctx, key.server, key.minor, owners...)
		for _, c := range batch {
			l[c.otherClient].record(c, slices.Contains(known, c.owner), err)
		}
		if errors.Is(err, nfs4.ErrUnsafeServer) {
			return ledger.UnsafeServer{Server: key.server.String(), Why: problemText(err)}
		}
	}
	return ledger.UnsafeServer{}
}

// record takes in the server's answer, and plans the next question.
func (l *lookup) record(c recordedClient, found bool, err error) {
	switch {
	case found:
		*l = lookup{found: true, next: time.Now().Add(trialInterval)}
		return
	case nfs4.TrialUnfinished(err) && l.pause == 0: // No name was sent, so the first retry need not wait.
		l.pause = pollInterval
		return
	case err == nil && c.inService: // A host that has failed is expected to lose its client.
		l.found = false
		l.misses++
	}
	l.pause = min(max(2*l.pause, retryInterval), trialInterval)
	l.next = time.Now().Add(l.pause)
}

// unrecorded returns the answers that differ from those in the ledger.
func (l lookups) unrecorded(clients []recordedClient) (results []ledger.NFSLookupResult) {
	for _, c := range clients {
		progress := l[c.otherClient]
		// One miss does not undo a find, because a client needs a moment to return to a server that has restarted.
		missed := c.inService && (progress.misses > 1 || (progress.misses == 1 && !c.found))
		if (progress.found && !c.found) || (missed && !c.missed) {
			results = append(results, ledger.NFSLookupResult{Host: c.host, Boot: c.boot, Server: c.server.String(), Owner: c.owner, Found: progress.found})
		}
	}
	return results[:min(len(results), maxLookups)]
}

// ServeLookups commits a voter's answers. It fails unless this agent is the master.
func (c *Checker) ServeLookups(ctx context.Context, from haven.HostID, q peer.NFSLookups) (peer.None, error) {
	switch {
	case c.d.Consensus.Leading() == nil:
		return peer.None{}, haven.ErrNotMaster
	case len(q.Results) > maxLookups:
		return peer.None{}, api.Refused("a host may report at most %d NFS clients at once", maxLookups)
	}
	return peer.None{}, c.commit(ctx, ledger.RecordNFSLookups{By: from, Results: q.Results})
}
