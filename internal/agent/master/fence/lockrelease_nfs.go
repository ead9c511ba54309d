package fence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

const (
	// maxSenders limits how many hosts try to reach the server in one run.
	maxSenders = 3
	// nfsTimeout bounds one of the two phases of a release; see releaseNFS.
	nfsTimeout = 5 * time.Second
)

// releaseNFS tells an NFS server that a dead host's client has rebooted, so that the server drops its locks.
// In an NFS job, job.Step is the server's address and job.Owner is the client's name.
//
// A release has two phases, which one host, the sender, carries out for the master. In the prepare phase, it
// presents the client's name to the server and gets a ticket. In the confirm phase, it uses the ticket to complete
// the release. lastCheck runs before both (P11), because some servers may drop the locks in the first phase already.
//
// Both phases happen within nfs4.TicketLifetime of a probe that the dead host did not answer. That time is too
// short for the host to boot and take new locks, which the release would destroy.
func (r *lockReleaser) releaseNFS(ctx context.Context, job lockrelease.Job) (string, error) {
	if err := r.lastCheck(ctx, job); err != nil {
		return "", err
	}
	q := peer.NFSRelease{Host: job.Host, Server: job.Step, Owner: job.Owner}
	var (
		sender haven.HostID
		answer peer.NFSReleaseAnswer
		err    = errors.New("no voter has found the host's NFS client at that server")
	)
	for _, sender = range r.fc.senders(job) {
		answer, err = r.fc.sendRelease(ctx, sender, q)
		if err == nil && answer.Ticket == nil {
			err = r.fc.checkClientIsGone(job, sender, answer)
		}
		if err == nil || errors.Is(err, lockrelease.ErrAlive) {
			break
		}
	}
	switch {
	case err != nil:
		return "", err
	case answer.Ticket == nil:
		return fmt.Sprintf("the NFS server no longer has a client %q", job.Owner), nil
	}
	if err := r.lastCheck(ctx, job); err != nil {
		return "", err
	}
	q.Ticket = answer.Ticket
	if _, err := r.fc.sendRelease(ctx, sender, q); err != nil {
		return "", err
	}
	return fmt.Sprintf("the NFS server dropped the locks of client %q at the request of %s", job.Owner, sender), nil
}

// checkClientIsGone is for a sender whose server does not know the client. It returns an error if a proof would rest
// on that answer, and the client's sessions may go on at another server (P2).
func (fc *Fencer) checkClientIsGone(job lockrelease.Job, sender haven.HostID, answer peer.NFSReleaseAnswer) error {
	var why string
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[job.Host]; h == nil || !h.HasProof() {
			why = lockrelease.WhyUnknownIsNoEvidence(s, h, job.Step, answer.KnowsSender)
		}
	})
	if why == "" {
		return nil
	}
	return fmt.Errorf("on %s: the server does not know the client %q, but its sessions may go on elsewhere: %s", sender, job.Owner, why)
}

// senders returns the voters through which to reach the server, in the order in which to try them. The
// master may be a witness without a route to the storage.
func (fc *Fencer) senders(job lockrelease.Job) []haven.HostID {
	voters := fc.d.Consensus.Voters() // Only voters have the ledger, which a sender needs to check the request.
	var tested, untested []haven.HostID
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[job.Host]
		tested = lockrelease.Senders(s, voters, h, job.Client())
		for _, id := range voters { // The server may have returned since their last test.
			if lockrelease.HasFound(s, id, h, job.Client()) && !slices.Contains(tested, id) {
				untested = append(untested, id)
			}
		}
	})
	reporting := fc.d.Evidence.Reporting(time.Now().Add(-fc.d.Hosts.ConnectedTimeout()))
	rank := func(id haven.HostID) int {
		switch {
		case id == fc.d.Host:
			return 0
		case slices.Contains(reporting, id):
			return 1
		}
		return 2 // It is tried too, because a new master has no reports yet.
	}
	byRank := func(a, b haven.HostID) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b)) }
	slices.SortFunc(tested, byRank)
	slices.SortFunc(untested, byRank)
	all := slices.Concat(tested, untested)
	return all[:min(len(all), maxSenders)]
}

func (fc *Fencer) sendRelease(ctx context.Context, sender haven.HostID, q peer.NFSRelease) (peer.NFSReleaseAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, nfsTimeout+time.Second)
	defer cancel()
	a, err := fc.d.Peers.ReleaseNFS.Call(ctx, sender, q)
	switch {
	case err != nil:
		err = fmt.Errorf("ask %s: %w", sender, err)
	case a.AliveAddress != "":
		err = aliveAt(a.AliveAddress)
	case a.Stale:
		err = lockrelease.ErrReconnected
	case a.Failure != "":
		err = fmt.Errorf("on %s: %s", sender, a.Failure)
	}
	return a, err
}

// ServeReleaseNFS carries out one phase of a release for the master: prepare if the request has no ticket, and
// otherwise confirm. It refuses unless this host's own copy of the ledger lists the NFS client for the dead host,
// and shows that this host has found it.
func (fc *Fencer) ServeReleaseNFS(ctx context.Context, from haven.HostID, q peer.NFSRelease) (a peer.NFSReleaseAnswer, err error) {
	var mount ledger.NFSMount
	var proved, dead, found bool
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		h := s.Hosts[q.Host]
		for _, m := range lockrelease.Releasable(s, q.Host) {
			if m.Server == q.Server && m.Owner == q.Owner {
				mount = m
				proved = h.HasProof()
				dead = proved || h.Lease.Revoked()
			}
		}
		found = lockrelease.HasFound(s, fc.d.Host, h, ledger.ReleasedClient{Server: q.Server, Owner: q.Owner})
	})
	server, err := netip.ParseAddrPort(mount.Server)
	switch master, _ := fc.d.Consensus.Master(); {
	case from != master:
		return a, api.Refused("%s is not the master", from)
	case err != nil || fc.d.NFS == nil:
		return a, api.Refused("%s has no verified NFS client at %s", q.Host, q.Server)
	case q.Host == fc.d.Host || (q.Ticket != nil && !dead): // During prepare, this copy of the ledger may not show the host as dead yet.
		return a, api.Refused("%s is not confirmed off", q.Host)
	case !found:
		return a, api.Refused("%s has not found the NFS client of %s at %s", fc.d.Host, q.Host, q.Server)
	}
	client := nfs4.Client{Server: server, Minor: mount.Minor, Owner: mount.Owner}
	if q.Ticket == nil {
		address, _ := netip.ParseAddr(mount.Address) // It may be unknown.
		a, err = fc.prepareRelease(ctx, q.Host, client, address)
	} else {
		ctx, cancel := context.WithTimeout(ctx, nfsTimeout)
		defer cancel()
		err = fc.d.NFS.Confirm(ctx, client, *q.Ticket)
	}
	if errors.Is(err, nfs4.ErrUnknownClient) {
		err = nil
		if !proved {
			a.KnowsSender, err = fc.knowsOnlySender(ctx, client)
		}
	}
	if err != nil {
		expired := q.Ticket != nil && time.Since(q.Ticket.Issued) >= nfs4.TicketLifetime // If so, the master may retry with a new ticket.
		a = peer.NFSReleaseAnswer{Stale: errors.Is(err, nfs4.ErrStale) && !expired, Failure: err.Error()}
	}
	return a, nil
}

// prepareRelease probes the dead host and, if nothing answers, gets a ticket from the NFS server. The ticket's
// lifetime counts from the start of the probe. The sender makes the probe because, unlike the master, it is sure
// to be on the storage network.
func (fc *Fencer) prepareRelease(ctx context.Context, host haven.HostID, client nfs4.Client, address netip.Addr) (peer.NFSReleaseAnswer, error) {
	probed := time.Now()
	ctx, cancel := context.WithDeadline(ctx, probed.Add(nfs4.TicketLifetime))
	defer cancel()
	if alive, err := fc.findAlive(ctx, host, address); err != nil || alive != "" {
		return peer.NFSReleaseAnswer{AliveAddress: alive}, err
	}
	ticket, err := fc.d.NFS.Prepare(ctx, client)
	if err != nil {
		return peer.NFSReleaseAnswer{}, err
	}
	ticket.Issued = probed
	return peer.NFSReleaseAnswer{Ticket: &ticket}, nil
}

// knowsOnlySender reports whether, on one connection, a server knows this host's own client and not the given one.
// A load balancer can lead a new connection to another server than the one that has the hosts' mounts.
func (fc *Fencer) knowsOnlySender(ctx context.Context, client nfs4.Client) (bool, error) {
	var own string
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, m := range s.Hosts[fc.d.Host].CurrentLockTests().Mounts {
			if m.Server == client.Server.String() {
				own = cmp.Or(own, m.Owner)
			}
		}
	})
	if own == "" {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, nfsTimeout)
	defer cancel()
	known, err := fc.d.NFS.Verify(ctx, client.Server, client.Minor, client.Owner, own)
	if slices.Contains(known, client.Owner) {
		return false, errors.New("the server knows the client on one connection, and not on another")
	}
	return slices.Contains(known, own), err
}
