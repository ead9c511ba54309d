package sim_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

// configure adds changes to a scenario's configuration.
func configure(s *sim.Scenario, change func(string) string) {
	before := s.Config
	if s.Config = change; before != nil {
		s.Config = func(yaml string) string { return change(before(yaml)) }
	}
}

// randomSite draws a cluster and its settings, and names what differs from the default.
func randomSite(seed uint64, r *rand.Rand, pair bool) (s sim.Scenario, traits []string) {
	oneIn := func(n int, trait string) bool {
		drawn := r.IntN(n) == 0
		if drawn {
			traits = append(traits, trait)
		}
		return drawn
	}
	setting := func(n int, trait string, change func(string) string) {
		if oneIn(n, trait) {
			configure(&s, change)
		}
	}
	s = sim.Scenario{Seed: seed, Hosts: []int{2, 3, 3, 3, 3, 4, 5}[r.IntN(7)], Stores: 1 + r.IntN(2), PlainHelpers: true, Unsettled: true}
	if pair {
		s.Hosts = 2
	}
	if s.VMs = 2 * s.Hosts; s.Hosts == 2 && !pair {
		s.Witnesses = 1
	}
	s.Datastores = []sim.Datastore{{Store: min(1, r.IntN(4))}, {Store: 2 * r.IntN(s.Stores)}}
	traits = append(traits, fmt.Sprintf("%d hosts, %d stores, datastores with stores %d and %d", s.Hosts, s.Stores, s.Datastores[0].Store, s.Datastores[1].Store))
	s.Rules, s.StartAfter, s.Cuts = oneIn(3, "rules"), oneIn(6, "start order"), oneIn(4, "storage cut")
	if s.NoHeartbeats = oneIn(8, "no store"); s.NoHeartbeats {
		setting(3, "fence without store", fenceWithoutStore)
	} else if s.Watchdogs = oneIn(3, "watchdog"); s.Watchdogs {
		s.FastWatchdogs = oneIn(2, "fast")
	}
	if oneIn(5, "outlets") {
		s.Supplies = 2
	} else {
		setting(12, "no BMC", replaced("levels: [[bmc]]", "levels: []"))
	}
	if s.NFS = oneIn(4, "NFS"); s.NFS {
		if s.Leases = 90 * time.Second; oneIn(4, "v3") {
			s.Leases = sim.NoLease
		}
		setting(2, "lock_release", sim.WithLockRelease)
		setting(3, "no built-in release", replaced("restart: {", "restart: {release_nfs_locks: false, "))
	} else if oneIn(4, "block devices") {
		s.Datastores[0].Block, s.Datastores[1].Block = r.IntN(2) == 0, true
	}
	if oneIn(8, "noisy network") {
		s.Link = simnet.Link{Latency: 2 * time.Millisecond, Jitter: 20 * time.Millisecond, Loss: 0.01}
	}
	setting(8, "one power-off", fencingOf("action: off\n  limit: {count: 1, window: 1h}"))
	action := []string{"none", "reboot"}[r.IntN(2)]
	setting(6, "action "+action, fencingOf("action: "+action))
	setting(8, "wait for dark hosts", strictRule)
	setting(2, "default check interval", replaced("  check_interval: 20s\n", ""))
	response := []string{
		"shutdown: {action: migrate}", "shutdown: {restart_after: 20s, fence: true}",
		"isolation: {action: power-off, delay: 20s}", "storage_lost: {action: restart-elsewhere, delay: 30s}",
	}[r.IntN(4)]
	if !s.NoHeartbeats {
		setting(4, response, replaced("\nhosts:", "\nresponse: {"+response+"}\nhosts:"))
	}
	return s, traits
}

// scoreboard counts the results of parallel tests.
type scoreboard struct {
	mu     sync.Mutex
	counts map[string]int
}

func (t *scoreboard) add(what string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts[what]++
}

// TestPredictionSeeds leaves random faults in a random cluster, asks what the failure of a host would
// lead to, fails it, and repairs nothing.
func TestPredictionSeeds(t *testing.T) {
	failedBefore := []uint64{
		36,  // A full data disk on a host that is not needed.
		425, // The NFS locks of a non-voter.
		584, // Only the failing master misses a voter.
	}
	failedBefore = append(failedBefore, 10, 79, 83, 92, 93, 108, 109, 134, 149, 220, 239, 261, 270, 321, 341, 372, 386, 443, 465, 560, 769, 780, 802, 848, 895, 1003, 1128)
	onePath := slices.Clone(failedBefore)
	failedBefore = append(failedBefore,
		67,  // A lock_release step works only on the master.
		253, // A power loss, while the only survivor's store times out.
		727, // The master watches the disks of a host that only its neighbours reach.
		995, // A migration by hand left a VM paused.

		20818215, // The master fails, and a lock_release step works on one of the two survivors.
		20818224, // The master loses power while all stores are down, and the witness is elected.
		20818242, // Packet loss causes an election just as the plan is requested.
		20818445, // The survivors' storage answers, but too slowly for the checks before a start.
		20818767, // The watchdog relies on a store that only its host has mounted.
		20818866, // Probes of three silent helpers must not pile up connection attempts.

		208210134, // The master's outlets read off while its last heartbeat still verifies the store for one survivor.
		208210166, // The same for a follower, while the master's storage hangs.
		270104097, // A VM lost its place to another one between two attempts on locked disks.
		271110008, // A power loss is confirmed while the host's last report still shows that the store is down for both.
		271110056, // The same if only the master has lost the store. It then takes VMs again, but releases no locks.
		271140101, // Without a store, restarts wait for a voter whose agent exits at the election because its disk is full.
		271140246, // The master's store times out, but its heartbeats arrive and verify the store for the other survivor.
		271170117, // A voter with a full disk is stuck in its shutdown. It is behind, and not joining.
		271170572, // An agent is started while its Raft disk hangs.
		271305023, // A host that loses packets has no dropout for 39 s before the question.
		271335098, // The last test of a lock_release step passed only on a host that is isolated, and cannot be elected.
		271365142, // A VM that a migration left paused is freed, and so does not keep its affinity group down.
		271405112, // The only host that reached the BMCs had announced a shutdown, and was not asked to relay.
		271415028, // A witness becomes the master during packet loss, and has not counted three dropouts yet.
		271600097, // The status says no for a VM whose cancelled migration left a process on an isolated host.
		280100009, // Without a store, only the failing master had the report of its unprotected VM.
		280101017, // A host loses power during its shutdown, and its last report is a second newer than its last heartbeat.
		280101416, // A new master starts a strict keep-together group on a host whose storage hangs for one member.
	)
	playPredictions(t, seedsAnd(2, failedBefore...), onePath, false)
}

// playPredictions plays seeds. Those in onePath found bugs without spare paths, and stay so.
func playPredictions(t *testing.T, seeds, onePath []uint64, pair bool) {
	if race.Enabled {
		t.Skip("TestPredictionMatrix asks the same questions under the race detector")
	}
	results := scoreboard{counts: map[string]int{}}
	t.Cleanup(func() {
		for _, what := range slices.Sorted(maps.Keys(results.counts)) {
			t.Logf("%5d %s", results.counts[what], what)
		}
	})
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 0x5173))
			s, traits := randomSite(seed, r, pair)
			if !slices.Contains(onePath, seed) {
				s.SparePaths = sparePaths(seed)
				traits = append(traits, fmt.Sprintf("%d spare paths", s.SparePaths))
			}
			var story string
			s.Logs, s.Script = true, func(c *sim.Cluster) { story = randomTrial(c, r, &results) }
			result := sim.Play(t, repeatable(t, s))
			if results.add("seeds"); len(result.Violations) > 0 {
				results.add("seeds failed")
				t.Errorf("seed %d: %s; %s\n%s", seed, strings.Join(traits, ", "), story, strings.Join(result.Violations, "\n"))
			}
			if *flagTrace {
				t.Log(result.Transcript(true))
			}
		})
	}
}

func randomTrial(c *sim.Cluster, r *rand.Rand, results *scoreboard) (story string) {
	repaired := r.IntN(3)
	faults := c.LeaveFaults(repaired, []int{0, 1, 1, 1, 1, 2, 2, 2, 3}[r.IntN(9)])
	faults = append(faults, c.LeaveUplinkFaults()...)
	c.Sleep(noticedWithin + time.Duration(r.Int64N(int64(20*time.Second))))
	hosts := slices.DeleteFunc(slices.Clone(c.Hosts()), func(h *sim.Host) bool { return h.Frozen() || len(protectedOn(c, h)) == 0 })
	if len(hosts) == 0 {
		results.add("seeds in which no running host has a VM left")
		return fmt.Sprintf("faults %q", faults)
	}
	tr := trial{c, hosts[r.IntN(len(hosts))], []sim.Failure{sim.Hang, sim.Hang, sim.PowerLoss, sim.PowerLoss, sim.MainsLoss}[r.IntN(5)]}
	promises := tr.promises()
	story = fmt.Sprintf("faults %q; %s (master: %t) %s at %s", faults, tr.victim.ID, tr.victim == c.Master(), tr.how, c.Now().Round(time.Second))
	broken := repaired+len(faults) > 0 || c.Unreliable() // A repaired fault may have left a host off.
	o := tr.fail()
	tr.checkNetworks(promises, o, results)
	for _, p := range promises {
		result := "right"
		switch wrong := o.contradicts(p); {
		case wrong == "":
		case p.recovers == haven.Yes && o.latent != "":
			result = "not kept, because " + o.latent
		case p.recovers == haven.No && o.waitedForOperator(p.vms):
			result = "restarted after an operator powered the host off"
		case p.leavesOpen() && broken:
			result = "left open while something was broken"
		default:
			result = "WRONG"
			c.Broken("%s", wrong)
		}
		results.add(fmt.Sprintf("%s said %s: %s", p.source, p.recovers, result))
	}
	return story
}
