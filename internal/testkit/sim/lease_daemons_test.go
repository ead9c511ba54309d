package sim_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// behindBalancer is a site with leases whose hosts reach the NFS daemons that daemon selects.
func behindBalancer(daemon func(*sim.Host) int) func(*sim.Scenario) {
	return func(s *sim.Scenario) {
		onlyLeases(s)
		s.NFSDaemon = daemon
	}
}

// wantNoProof checks that nothing counts as a proof for a host that is cut off, so that its late write does no harm.
func (d *desk) wantNoProof() {
	d.Sleep(2 * time.Minute)
	if len(commitsOf[ledger.ProveDead](d)) > 0 {
		d.Broken("proved by %q", proofDetail(d.Cluster, d.h))
	}
	d.wantCount(sim.LocksReleased, 0)
}

func TestHostAloneAtItsNFSDaemonHasNoLease(t *testing.T) {
	atDesk(t, behindBalancer((*sim.Host).N), func(d *desk) {
		const why = "no other voter finds its NFS client"
		d.Sleep(40 * time.Second)
		d.untilOnlyLeased()
		d.expect("haven hosts "+string(d.h.ID), 0, why)
		d.expect("haven status --check", 5, why)
		d.Silence(d.h, true)
		d.wantNoProof()
		d.untilActionRequired(time.Minute, haven.HoldNoDevice)
	})
}

func TestReleaseIsSentByTheVoterThatSharesTheDaemon(t *testing.T) {
	// Whichever host is the master, it shares its daemon with one other.
	pairs := behindBalancer(func(h *sim.Host) int { return h.N() % 2 })
	atDesk(t, func(s *sim.Scenario) { pairs(s); s.Hosts, s.VMs = 4, 4 }, func(d *desk) {
		d.Sleep(20 * time.Second)
		for _, h := range d.Hosts() {
			if h.N()%2 != d.Master().N()%2 && h.LeaseInForce() {
				d.h = h
			}
		}
		if d.h.N()%2 == d.Master().N()%2 {
			d.Broken("no host at the daemon that the master does not reach has a lease")
		}
		d.Silence(d.h, true)
		d.untilRunsElsewhere(leaseProofWithin + restartAfterProof)
		d.wantLeaseProof()
		d.wantCount(sim.LocksReleased, 1)
	})
}

// As when a daemon returns: the mounts keep their connections, and new ones reach a daemon without clients.
func TestUnknownClientAtAnotherDaemonIsNoProof(t *testing.T) {
	var daemon atomic.Int64
	atDesk(t, behindBalancer(func(*sim.Host) int { return int(daemon.Load()) }), func(d *desk) {
		d.untilOnlyLeased(d.Hosts()...)
		d.Sleep(time.Second)
		daemon.Store(1)
		d.Silence(d.h, true)
		untilCommitted[ledger.RevokeLease](d, leaseProofWithin)
		d.wantNoProof()
		daemon.Store(0)
		d.untilRunsElsewhere(time.Minute)
		d.wantLeaseProof()
	})
}

func TestClientThatTheOnlyServerHasLostIsGone(t *testing.T) {
	playLeaseCases(t, []leaseCase{{name: "the NAS restarts after the plug is pulled", script: func(d *desk) {
		d.h.PowerOff(true)
		d.Sleep(5 * time.Second)
		d.RestartNFS()
		untilCommitted[ledger.ProveDead](d, leaseProofWithin)
		d.Recovered(2*time.Minute, d.h.N()) // The simulated locks outlast a restart, like a grace period.
		d.wantLeaseProof()
		d.wantCount(sim.LocksReleased, 0)
	}}})
}
