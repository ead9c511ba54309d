package sim_test

import (
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
)

// nfsSite is a cluster on an NFS server with a lease of 90 s. The victim runs one VM.
type nfsSite struct {
	*sim.Cluster
	victim *sim.Host
}

func runOnNFS(t *testing.T, s sim.Scenario, script func(nfsSite)) {
	t.Helper()
	s.NFS, s.Leases, s.VMs = true, 90*time.Second, 3-s.Witnesses
	s.Script = func(c *sim.Cluster) {
		c.Sleep(10 * time.Second)
		script(nfsSite{c, c.Follower()})
	}
	run(t, s)
}

// recoversAtOnce cuts the victim's power. Its VM must run long before the lease ends, after one start.
func (s nfsSite) recoversAtOnce() {
	starts := s.Count(sim.StartCall)
	s.victim.PowerOff(false)
	s.Recovered(20*time.Second, s.victim.N())
	if n := s.Count(sim.StartCall) - starts; n != 1 {
		s.Broken("%d starts, want 1", n)
	}
}

// atCall runs do when the n-th connection from now reaches the server.
func (s nfsSite) atCall(n int32, do func(sender *sim.Host)) {
	var calls atomic.Int32
	s.Once(func(e sim.Event) bool { return e.What == sim.NFSCall && calls.Add(1) == n }, func(e sim.Event) { do(s.Host(e.Host)) })
}

// bootUnheard switches the victim on, without its agent and its management network.
func (s nfsSite) bootUnheard() {
	s.Isolate(s.victim, true)
	s.victim.KillAgent()
	s.victim.PowerOn()
}

func (s nfsSite) incidentSays(text string) {
	s.Until("the incident says "+text, time.Minute, func() (found bool) {
		s.Ledger(func(l *ledger.State) {
			for _, in := range l.Incidents {
				found = found || slices.ContainsFunc(in.Timeline, func(e ledger.Entry) bool { return strings.Contains(e.What, text) })
			}
		})
		return found
	})
}

func (s nfsSite) nothingReleased() {
	if n := s.Count(sim.LocksReleased); n > 0 {
		s.Broken("locks were released %d times", n)
	}
}

func TestNFSLocksEndBeforeTheStart(t *testing.T) {
	for name, prepare := range map[string]func(*nfsSite){
		"a member":                      func(*nfsSite) {},
		"the master":                    func(s *nfsSite) { s.victim = s.Master() },
		"after a restart of the server": func(s *nfsSite) { s.RestartNFS() },
		"after a failed test": func(s *nfsSite) {
			s.Store(s.victim, sim.StoreFails)
			s.victim.KillAgent()
			s.victim.StartAgent()
			s.Until("the test fails", time.Minute, func() (failed bool) {
				s.Ledger(func(l *ledger.State) { failed = l.Hosts[s.victim.ID].LockTests.Mounts[0].Problem != "" })
				return failed
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			runOnNFS(t, sim.Scenario{}, func(s nfsSite) { prepare(&s); s.recoversAtOnce() })
		})
	}
}

func TestNFSReleaseWithAWitnessAsMaster(t *testing.T) {
	runOnNFS(t, sim.Scenario{Hosts: 2, Witnesses: 1}, func(s nfsSite) {
		s.victim = s.At(1)
		s.At(2).HangDisk(true) // Its log falls behind, so only the witness can follow the victim as master.
		s.Sleep(10 * time.Second)
		s.At(2).KillAgent()
		s.At(2).HangDisk(false)
		s.Sleep(10 * time.Second)
		s.victim.PowerOff(false)
		s.At(2).StartAgent()
		s.incidentSays("at the request of kvm-2")
		if !s.Master().Witness {
			s.Broken("the master is %s", s.Master().ID)
		}
		s.Recovered(20*time.Second, 1)
	})
}

// TestNFSReleaseSparesRunningHosts guards P11. The server itself reports a violation.
func TestNFSReleaseSparesRunningHosts(t *testing.T) {
	t.Run("isolated", func(t *testing.T) {
		runOnNFS(t, sim.Scenario{}, func(s nfsSite) {
			s.Isolate(s.victim, true)
			s.Sleep(time.Minute)
			s.nothingReleased()
		})
	})
	t.Run("boots before the first half", func(t *testing.T) {
		runOnNFS(t, sim.Scenario{}, func(s nfsSite) {
			s.Once(committed[ledger.ProveDead], func(sim.Event) { s.bootUnheard() })
			s.atCall(1, func(sender *sim.Host) {
				if sender != s.victim {
					s.Broken("%s called the server about a host that answers", sender.ID)
				}
			})
			s.victim.PowerOff(false)
			s.incidentSays("was abandoned: the host answers on the network, at 10.9.")
			s.nothingReleased()
		})
	})
	t.Run("boots while the second half is delayed", func(t *testing.T) {
		runOnNFS(t, sim.Scenario{PoolApart: true}, func(s nfsSite) {
			s.atCall(2, func(*sim.Host) {
				s.Store(s.victim, sim.StoreFails)
				s.bootUnheard()
				s.Sleep(4500 * time.Millisecond) // It mounts after 4 s.
			})
			s.victim.PowerOff(false)
			s.Sleep(time.Minute)
			s.nothingReleased()
		})
	})
	t.Run("boots while both halves are slow", func(t *testing.T) {
		runOnNFS(t, sim.Scenario{PoolApart: true}, func(s nfsSite) {
			const delay = 2200 * time.Millisecond // One is shorter than a ticket's life, two are longer than the boot.
			s.atCall(1, func(*sim.Host) {
				s.Store(s.victim, sim.StoreFails)
				s.bootUnheard()
				s.Sleep(delay)
			})
			s.atCall(2, func(*sim.Host) { s.Sleep(delay) })
			s.victim.PowerOff(false)
			s.incidentSays("did not answer in time")
			s.Sleep(10 * time.Second)
			s.nothingReleased()
		})
	})
	t.Run("one host name for all", func(t *testing.T) {
		runOnNFS(t, sim.Scenario{HostName: func(*sim.Host) string { return "clone" }}, func(s nfsSite) {
			s.victim.PowerOff(false)
			s.Recovered(2*time.Minute, s.victim.N())
			s.nothingReleased()
		})
	})
}

func TestNFSReleaseSwitchedOff(t *testing.T) {
	off := func(yaml string) string {
		return strings.Replace(yaml, "restart: {", "restart: {release_nfs_locks: false, ", 1)
	}
	runOnNFS(t, sim.Scenario{Config: off}, func(s nfsSite) {
		s.victim.PowerOff(false)
		s.Recovered(2*time.Minute, s.victim.N())
		if n := s.Count(sim.NFSCall); n > 0 {
			s.Broken("%d calls to the server", n)
		}
	})
}

// A non-voter has no copy of the ledger, and must get its identity recorded all the same.
func TestLocksOfNonVoterAreReleased(t *testing.T) {
	run(t, sim.Scenario{Seed: 1, Hosts: 4, VMs: 4, NFS: true, Leases: 90 * time.Second, PlainHelpers: true, Unsettled: true, Script: func(c *sim.Cluster) {
		c.Sleep(30 * time.Second)
		voters := c.Voters()
		h := c.Hosts()[slices.IndexFunc(c.Hosts(), func(h *sim.Host) bool { return !slices.Contains(voters, h.ID) })]
		h.PowerOff(false)
		c.Recovered(30*time.Second, h.N())
	}})
}

// FreeBSD drops a client that it is asked about, which the server reports as a violation of P11.
func TestNFSTestSparesHostsOnFreeBSD(t *testing.T) {
	runOnNFS(t, sim.Scenario{FreeBSD: true, Datastores: []sim.Datastore{{Store: 1}}, Unsettled: true}, func(s nfsSite) {
		s.Sleep(30 * time.Second)
		calls := s.Count(sim.NFSCall)
		var status json.RawMessage
		if err := s.Ask(s.Master(), "/v1/status?fresh=true", &status); err != nil || !strings.Contains(string(status), "locks stay for up to 105 s") {
			s.Broken("the status does not state the wait: %v: %s", err, status)
		}
		s.victim.KillAgent()
		s.victim.StartAgent()
		s.Sleep(10 * time.Second)
		s.victim.PowerOff(false)
		s.Recovered(2*time.Minute, s.victim.N())
		s.nothingReleased()
		if n := s.Count(sim.NFSCall) - calls; n > 0 {
			s.Broken("%d calls after the server failed the test", n)
		}
	})
}
