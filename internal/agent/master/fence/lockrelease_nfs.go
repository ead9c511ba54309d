package fence

import (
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
		err    error
	)
	for _, sender = range r.fc.senders(job) {
		if answer, err = r.fc.sendRelease(ctx, sender, q); err == nil || errors.Is(err, lockrelease.ErrAlive) {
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

// senders returns the hosts through which to reach the server, in the order in which to try them. The
// master may be a witness without a route to the storage.
func (fc *Fencer) senders(job lockrelease.Job) []haven.HostID {
	var tested []haven.HostID
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { tested = lockrelease.Senders(s, job.Host, job.Step) })
	reporting := fc.d.Evidence.Reporting(time.Now().Add(-fc.d.Hosts.ConnectedTimeout()))
	var others, unheard []haven.HostID // Hosts that have not reported are tried too, because a new master has no reports yet.
	voters := fc.d.Consensus.Voters()  // Only voters have the ledger, which a sender needs to check the request.
	for _, id := range tested {
		switch {
		case id == fc.d.Host, !slices.Contains(voters, id):
		case slices.Contains(reporting, id):
			others = append(others, id)
		default:
			unheard = append(unheard, id)
		}
	}
	others = append(others, unheard...)
	others = others[:min(len(others), maxSenders-1)]
	if slices.Contains(tested, fc.d.Host) {
		return slices.Insert(others, 0, fc.d.Host)
	}
	return append(others, fc.d.Host)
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
// otherwise confirm. It refuses unless this host's own copy of the ledger lists the NFS client for the dead host.
func (fc *Fencer) ServeReleaseNFS(ctx context.Context, from haven.HostID, q peer.NFSRelease) (a peer.NFSReleaseAnswer, err error) {
	var mount ledger.NFSMount
	dead := false
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, m := range lockrelease.Releasable(s, q.Host) {
			if m.Server == q.Server && m.Owner == q.Owner {
				mount, dead = m, s.Hosts[q.Host].ProvedDead() || s.Hosts[q.Host].Lease.Revoked()
			}
		}
	})
	server, err := netip.ParseAddrPort(mount.Server)
	switch master, _ := fc.d.Consensus.Master(); {
	case from != master:
		return a, api.Refused("%s is not the master", from)
	case err != nil || fc.d.NFS == nil:
		return a, api.Refused("%s has no verified NFS client at %s", q.Host, q.Server)
	case q.Host == fc.d.Host || (q.Ticket != nil && !dead): // During prepare, this copy of the ledger may not show the host as dead yet.
		return a, api.Refused("%s is not confirmed off", q.Host)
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
	if err != nil && !errors.Is(err, nfs4.ErrUnknownClient) {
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
