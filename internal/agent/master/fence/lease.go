package fence

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/daemon/lease"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/sleep"
)

const (
	// leaseRound is the pause between two rounds of calls to silent hosts, and helperTimeout bounds one call.
	leaseRound    = 500 * time.Millisecond
	helperTimeout = time.Second
	// agentSilentAfter is when the master turns to a host's helper. It leaves time to open the gate before a lease
	// expires, and is longer than a restart of the agent.
	agentSilentAfter = 3 * time.Second
	// agentCatchesUp is how much later than its helper an agent may answer after their whole host has stalled.
	agentCatchesUp = 500 * time.Millisecond
)

// HelperLeaseEnd tells a host's helper which storage leases the ledger has ended or revoked.
type HelperLeaseEnd func(ctx context.Context, host haven.HostID, record lease.Record) (lease.Reply, error)

// leaseProbes holds the latest probe of each silent host that has a storage lease.
type leaseProbes struct {
	mu     sync.Mutex
	byHost map[haven.HostID]leaseProbe
}

type leaseProbe struct {
	silentAt  time.Time
	answersAt string
}

// AddLeaseProbe adds the latest probe of a host's addresses to a view of its lease.
func (fc *Fencer) AddLeaseProbe(v *recovery.LeaseView, host haven.HostID) {
	fc.leaseProbes.mu.Lock()
	defer fc.leaseProbes.mu.Unlock()
	p := fc.leaseProbes.byHost[host]
	v.SilentAt, v.AnswersAt = p.silentAt, p.answersAt
}

func (p *leaseProbes) set(byHost map[haven.HostID]leaseProbe) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.byHost = byHost
}

// silentHost is a host whose agent does not report, and which may have a lease in force.
type silentHost struct {
	id      haven.HostID
	boot    haven.BootID
	lease   ledger.HostLease
	proved  bool
	storage []netip.Addr // its own addresses towards its NFS servers
}

// RunLeases looks after the storage leases of hosts whose agents are silent, during one master term. If such a host's
// helper answers, it ends the lease, because no agent checks it any more and only a master can open the gate. It also
// probes the host's addresses, which a revocation needs.
func (fc *Fencer) RunLeases(ctx context.Context, term *consensus.Leadership) {
	defer fc.leaseProbes.set(nil)
	for pause := agentSilentAfter - time.Since(term.ReadyAt); sleep.For(ctx, pause); pause = leaseRound {
		hosts := fc.silentHosts()
		probes := make([]leaseProbe, len(hosts))
		var calls sync.WaitGroup
		for i, h := range hosts {
			calls.Go(func() { fc.endLeaseThroughHelper(ctx, h) })
			if h.lease.Held.Exists() && !h.proved {
				calls.Go(func() { probes[i] = fc.probeAddresses(ctx, h) })
			}
		}
		calls.Wait()
		byHost := map[haven.HostID]leaseProbe{}
		for i, h := range hosts {
			byHost[h.id] = probes[i]
		}
		fc.leaseProbes.set(byHost)
	}
}

func (fc *Fencer) silentHosts() (all []silentHost) {
	wanted := fc.d.Config.Current().Fencing.Lease
	fc.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for id, h := range s.Hosts {
			mayHaveLease := wanted || h.Lease.Held.Exists() || h.Lease.Ended > 0
			over := h.ConfirmedOff() && !h.Lease.Revoked() // A revoked boot may return, and must then reset.
			if !mayHaveLease || h.Role == haven.RoleWitness || over {
				continue
			}
			if fc.agentReports(id) {
				continue
			}
			silent := silentHost{id: id, boot: h.Boot, lease: h.Lease, proved: h.HasProof()}
			for _, m := range h.CurrentLockTests().Mounts {
				address, _ := netip.ParseAddr(m.Address) // It may be unknown.
				silent.storage = append(silent.storage, address)
			}
			all = append(all, silent)
		}
	})
	slices.SortFunc(all, func(a, b silentHost) int { return cmp.Compare(a.id, b.id) })
	return all
}

func (fc *Fencer) agentReports(host haven.HostID) bool {
	rep := fc.d.Evidence.ReportOf(host)
	return rep != nil && time.Since(rep.At) < agentSilentAfter
}

func (fc *Fencer) probeAddresses(ctx context.Context, h silentHost) leaseProbe {
	began := time.Now()
	alive, err := fc.findAlive(ctx, h.id, h.storage...)
	if alive != "" || err != nil {
		return leaseProbe{answersAt: alive}
	}
	return leaseProbe{silentAt: began}
}

// endLeaseThroughHelper ends a host's lease if its helper answers, also one that was never declared. If the lease
// is revoked, the helper only learns that.
func (fc *Fencer) endLeaseThroughHelper(ctx context.Context, h silentHost) {
	reply, ok := fc.tellHelper(ctx, h, h.lease.Ended)
	end := ledger.EndLease{Host: h.id, Boot: h.boot, Serial: max(reply.InForce, h.lease.Held.Serial)}
	if !ok || h.lease.Revoked() || end.Serial == 0 {
		return
	}
	// A host that is only busy keeps its lease. An agent that writes heartbeats still looks after it, and withdraws it
	// by itself if it reaches no master for a term.
	if !sleep.For(ctx, agentCatchesUp) || fc.agentReports(h.id) || fc.d.Heartbeats.AgentJustWrote(h.id, h.boot) {
		return
	}
	errs, err := fc.d.Consensus.Commit(ctx, end)
	if err != nil || errs[0] != nil {
		return // The next round reads the ledger again.
	}
	fc.d.Log.Info("storage lease ended, because the host's helper answers and its agent does not", "host", h.id, "serial", end.Serial)
	fc.tellHelper(ctx, h, end.Serial)
}

// tellHelper reports whether the helper of the host's registered boot has answered.
func (fc *Fencer) tellHelper(ctx context.Context, h silentHost, ended uint64) (_ lease.Reply, ok bool) {
	if fc.d.EndLease == nil {
		return lease.Reply{}, false
	}
	ctx, cancel := context.WithTimeout(ctx, helperTimeout)
	defer cancel()
	reply, err := fc.d.EndLease(ctx, h.id, lease.Record{Boot: h.boot, Ended: ended, Revoked: h.lease.Revoked()})
	return reply, err == nil && reply.Boot == h.boot
}
