package sim_test

import (
	_ "embed"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/testkit/race"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/simnet"
)

// seedList holds the fixed seeds of TestSeeds.
//
//go:embed testdata/seeds.txt
var seedList string

// listedSeeds returns the seeds of seedList. With -short it returns the first eight and the newest, and under the
// race detector only the first.
func listedSeeds(t *testing.T) (all []uint64) {
	t.Helper()
	for line := range strings.Lines(seedList) {
		line, _, _ = strings.Cut(line, "#")
		for field := range strings.FieldsSeq(line) {
			seed, err := strconv.ParseUint(field, 10, 64)
			if err != nil {
				t.Fatalf("testdata/seeds.txt: %v", err)
			}
			all = append(all, seed)
		}
	}
	if len(all) == 0 {
		t.Fatal("testdata/seeds.txt lists no seed")
	}
	if race.Enabled {
		return all[:1]
	}
	if testing.Short() {
		return slices.Concat(all[:8], newest(all))
	}
	return all
}

// chaos is the scenario of a seed: its size and its network are drawn as well. Some
// faults may be left out.
func chaos(seed uint64, without map[int]bool) sim.Scenario {
	s := sim.Scenario{Seed: seed, Hosts: 3 + int(seed%3), VMs: 6, Stores: 1 + int(seed/3%2), Rules: seed%4 != 0, StartAfter: seed%4 == 1}
	switch { // The larger, the rarer: what a seed costs grows with its hosts.
	case seed%499 == 50:
		s.Hosts, s.VMs = 50, 50
	case seed%199 == 20:
		s.Hosts, s.VMs = manyHosts, manyHosts
	case seed%41 == 9:
		s.Hosts, s.VMs = 9, 9
	case seed%7 == 0:
		s.Hosts, s.Witnesses = 2, 1
	}
	s.PlainHelpers = seed%23 != 11
	if seed%5 == 0 {
		s.Link = simnet.Link{Latency: 2 * time.Millisecond, Jitter: 20 * time.Millisecond, Loss: 0.01}
	}
	if s.Cuts = seed > 20 && seed%2 == 1; s.Cuts { // The first seeds keep what they have always drawn.
		s.PoolApart = seed%4 == 1
	}
	if seed%3 == 1 {
		s.Leases, s.NFS = 45*time.Second, seed%9 != 1
	}
	// What becomes of the VMs of a host that shuts down, and whether they come back.
	action := []string{"freeze", "failover", "migrate"}[seed/2%3]
	starts := 1 + 3*int(seed/6%2) // at once on a host: a queue, or none
	s.Config = func(yaml string) string {
		if seed%11 < 3 {
			yaml = strictRule(yaml)
		}
		yaml = strings.Replace(yaml, "restart: {", fmt.Sprintf("restart: {max_starts_in_flight: %d, ", starts), 1)
		return strings.Replace(yaml, "\nhosts:", fmt.Sprintf("\nresponse: {shutdown: {action: %s}}\nmigration: {failback: %t}\nhosts:", action, seed%5 > 2), 1)
	}
	x := sim.Chaos{For: 4 * time.Minute, Every: 8 * time.Second, Without: without}
	s.Script = x.Script
	return s
}

// guardedChaos adds the start guard, starts by hand at any moment, spare paths, and faults of the guests' uplinks.
// The seeds that found bugs without them stay as they were.
func guardedChaos(seed uint64, without map[int]bool) sim.Scenario {
	s := chaos(seed, without)
	s.Guard = !slices.Contains([]uint64{20814166, 20814905, 20814961}, seed)
	s.HandStarts = s.Guard
	if s.Guard {
		s.SparePaths = sparePaths(seed)
	}
	if s.GuestNetwork = s.Guard && seed > 20 && seed/4%3 == 0; s.GuestNetwork {
		configure(&s, replaced("response: {", fmt.Sprintf("response: {network_lost: {action: migrate, delay: 10s, probe: %t}, ", seed/12%2 == 0)))
	}
	return s
}

// seeds are those to play, as the flags say.
func seeds(byDefault int) (all []uint64) {
	if *flagSeed >= 0 {
		return []uint64{uint64(*flagSeed)}
	}
	n := *flagSeeds
	if n <= 0 {
		n = byDefault
	}
	for seed := range uint64(n) {
		all = append(all, seed+uint64(max(1, *flagFirst)))
	}
	return all
}

// seedsAnd returns what seeds returns and, unless flags choose the seeds, those that have failed before.
// With -short it returns at most one of the former, and the newest of the latter.
func seedsAnd(byDefault int, failedBefore ...uint64) []uint64 {
	if *flagSeed >= 0 || *flagSeeds > 0 || race.Enabled {
		return seeds(byDefault)
	}
	if testing.Short() {
		return append(seeds(min(1, byDefault)), newest(failedBefore)...)
	}
	return append(seeds(byDefault), failedBefore...)
}

// newest returns the last two seeds of a list. The nightly part "sweeps" plays the older ones.
func newest(listed []uint64) []uint64 { return listed[max(0, len(listed)-2):] }

// TestSeeds plays random faults, and checks all promises (P1 to P7) and what users
// asked for.
func TestSeeds(t *testing.T) {
	all := seeds(0)
	if len(all) == 0 {
		all = listedSeeds(t)
	}
	for _, seed := range all {
		for i := range *flagRepeat {
			t.Run(fmt.Sprintf("%d.%d", seed, i), func(t *testing.T) {
				t.Parallel()
				s := guardedChaos(seed, nil)
				s.Schedule = uint64(i)
				checkStatus(t, &s, false)
				run(t, s)
			})
		}
	}
}

// TestPairs plays each kind of fault alone and together with each other kind, begun after it
// (P1 to P7). Plain tests draw a sample; -args -pairs plays all.
func TestPairs(t *testing.T) {
	kinds := sim.Faults()
	sample := 1
	if !*flagPairs {
		sample = 77
		if race.Enabled {
			sample = 1201
		}
	}
	n := 0
	for _, first := range kinds {
		for _, second := range append([]string{""}, kinds...) {
			if n++; n%sample != 0 || n%max(1, *flagShards) != *flagShard {
				continue
			}
			names := []string{first, second}
			if second == "" {
				names = names[:1]
			}
			t.Run(strings.Join(names, " + "), func(t *testing.T) {
				t.Parallel()
				run(t, together(chaos(uint64(n), nil), names...))
			})
		}
	}
}

// TestKindsHappen shows that kinds which wait for their moment find it in TestPairs.
func TestKindsHappen(t *testing.T) {
	if race.Enabled {
		t.Skip("it is about the simulator alone")
	}
	for kind, want := range map[string]string{
		"data lost":          "loses its data directory",
		"power command":      "power-on command",
		"started elsewhere":  "by hand, away from",
		"bare migration":     "define vm",
		"source left paused": "is left paused",
		"restore forced":     "the ledger was restored",
		"old voter returns":  "returns with its old log",

		"left paused by hand":  "is stale: never resume it",
		"started before Haven": "by hand before its host is proved dead",
		"power-off asked for":  "use --force",
		"second store":         "written for store",
		sim.Outlet:             "its outlets are miscabled",
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			r := run(t, together(sim.Scenario{Seed: 1, VMs: 3, PlainHelpers: true}, kind))
			if story := r.Transcript(true); !strings.Contains(story, want) {
				t.Errorf("nothing says %q:\n%s", want, story)
			}
		})
	}
}

// TestMinimise finds few faults of a seed that are enough to break a promise, and shows
// what they lead to. A try counts when the same promise is broken.
func TestMinimise(t *testing.T) {
	if *flagLess < 0 {
		t.Skip("it takes -args -minimise SEED")
	}
	seed := uint64(*flagLess)
	play := func(without map[int]bool) (promise string, r *sim.Result) {
		for i := range uint64(max(3, *flagRepeat)) { // With fewer faults, the failure may need another schedule.
			s := guardedChaos(seed, without)
			s.Logs, s.Schedule = true, *flagSchedule+i
			if r = sim.Play(t, s); len(r.Violations) > 0 {
				promise, _, _ = strings.Cut(r.Violations[0], " ")
				return promise, r
			}
		}
		return "", r
	}
	broken, worst := play(nil)
	if broken == "" {
		t.Fatalf("seed %d breaks nothing; another SCHEDULE or a higher REPEAT may", seed)
	}
	without := map[int]bool{}
	for size := (worst.Faults + 1) / 2; size >= 1; size /= 2 {
		for first := 1; first <= worst.Faults; first += size {
			fewer := maps.Clone(without)
			for n := first; n < first+size; n++ {
				fewer[n] = true
			}
			if len(fewer) == len(without) {
				continue
			}
			if promise, r := play(fewer); promise == broken {
				without, worst = fewer, r
				t.Logf("without %d faults still: %s", len(without), r.Violations[0])
			}
		}
	}
	t.Errorf("%s\n%s", strings.Join(worst.Violations, "\n"), worst.Transcript(false))
}
