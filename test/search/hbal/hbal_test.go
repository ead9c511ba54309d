// Package hbal compares vmrestart.Rebalance with Ganeti's hbal. docs/dev/benchmarks.md has the method.
package hbal

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/vmrestart"
)

var (
	flagClusters = flag.Int("clusters", 0, "how many clusters of each size to compare")
	flagSeed     = flag.Uint64("seed", 1, "the seed of the clusters")
)

// cluster has sizes in GiB.
type cluster struct{ hosts, vms, at []int }

type move struct{ vm, to int }

func (c cluster) free() []int {
	free := slices.Clone(c.hosts)
	for v, h := range c.at {
		free[h] -= c.vms[v]
	}
	return free
}

// generate returns a cluster that has enough memory in total for any host failure, but does not survive one.
func generate(r *rand.Rand, hosts int) cluster {
	sizes := []int{4, 4, 8, 8, 12, 16, 16, 24, 32, 48, 64}
	for {
		var c cluster
		room, kinds := 0, 1+r.IntN(3)
		for h := range hosts {
			c.hosts = append(c.hosts, 128+64*r.IntN(kinds))
			room += c.hosts[h]
		}
		room = (room - slices.Max(c.hosts)) * (75 + r.IntN(24)) / 100
		for range 1000 {
			size, h := sizes[r.IntN(len(sizes))], r.IntN(hosts)
			if size > room {
				break
			}
			if c.free()[h] >= size {
				c.vms, c.at, room = append(c.vms, size), append(c.at, h), room-size
			}
		}
		if !c.survives() {
			return c
		}
	}
}

// survives reports whether each host's VMs fit on the others. It is exact, and uses neither program's planner.
func (c cluster) survives() bool {
	for failed := range c.hosts {
		var down []int
		for v, h := range c.at {
			if h == failed {
				down = append(down, c.vms[v])
			}
		}
		slices.Sort(down)
		if !pack(down, slices.Delete(c.free(), failed, failed+1), map[string]bool{}) {
			return false
		}
	}
	return true
}

func pack(vms, free []int, tried map[string]bool) bool {
	if len(vms) == 0 {
		return true
	}
	slices.Sort(free)
	key, last := fmt.Sprint(free), len(vms)-1
	if tried[key] {
		return false
	}
	tried[key] = true
	for h := range free {
		left := slices.Clone(free)
		if left[h] -= vms[last]; left[h] >= 0 && pack(vms[:last], left, tried) {
			return true
		}
	}
	return false
}

// play makes the moves. It returns after how many the cluster first survived, or 0, and whether it does at the end.
func (c cluster) play(t *testing.T, moves []move) (first int, repaired bool) {
	c.at = slices.Clone(c.at)
	for i, m := range moves {
		if c.at[m.vm] = m.to; c.free()[m.to] < 0 {
			t.Fatalf("move %d of %v overfills its target", i+1, moves)
		}
		if repaired = c.survives(); repaired && first == 0 {
			first = i + 1
		}
	}
	return first, repaired
}

func number[T ~string](name T) int {
	n, _ := strconv.Atoi(string(name))
	return n
}

func (c cluster) haven() (moves []move) {
	var b vmrestart.Balance
	for h, free := range c.free() {
		b.Hosts = append(b.Hosts, vmrestart.BalanceHost{ID: haven.HostID(strconv.Itoa(h)), FreeMiB: uint64(free) << 10})
	}
	for v, h := range c.at {
		b.VMs = append(b.VMs, vmrestart.BalanceVM{ID: haven.VMID(strconv.Itoa(v)), MemoryMiB: uint64(c.vms[v]) << 10, Last: b.Hosts[h].ID})
	}
	for _, m := range vmrestart.Rebalance(b).Moves {
		moves = append(moves, move{number(m.VM), number(m.To)})
	}
	return moves
}

// text is the cluster in the format of htools(1), with shared storage and no limit but memory. Each
// host has 1 MiB more, because Ganeti never fills one completely.
func (c cluster) text() string {
	var out strings.Builder
	out.WriteString("default|g|preferred||\n\n")
	role := "M"
	for h, free := range c.free() {
		fmt.Fprintf(&out, "host%d|%d|0|%d|1000000|1000000|64|%s|g|1000||N|0|0|1.0\n", h, c.hosts[h]<<10+1, free<<10+1, role)
		role = "N"
	}
	out.WriteString("\n")
	for v, h := range c.at {
		fmt.Fprintf(&out, "vm%d|%d|1024|%d|running|Y|host%d||sharedfile||1|-\n", v, c.vms[v]<<10, c.vms[v]/4, h)
	}
	const policy = "|128,1,1024,1,1,1|128,1,1,0,0,0;1048576,64,1048576,16,8,12|sharedfile|64.0|64.0\n"
	return out.String() + "\n\n" + policy + "default" + policy
}

func (c cluster) hbal(t *testing.T) (moves []move) {
	file := filepath.Join(t.TempDir(), "cluster")
	if err := os.WriteFile(file, []byte(c.text()), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), "hbal", "--text-data="+file, "--static-kvm-node-memory=0", "--print-commands").CombinedOutput()
	if err != nil {
		t.Fatalf("hbal, from the package ganeti-htools: %v\n%s", err, out)
	}
	for _, m := range regexp.MustCompile(`gnt-instance migrate -f -n host(\d+) vm(\d+)`).FindAllStringSubmatch(string(out), -1) {
		moves = append(moves, move{number(m[2]), number(m[1])})
	}
	if !strings.Contains(string(out), fmt.Sprintf("Solution length=%d\n", len(moves))) {
		t.Fatalf("read %d moves from:\n%s", len(moves), out)
	}
	return moves
}

func TestAgainstHbal(t *testing.T) {
	if *flagClusters < 1 {
		t.Skip("run: make hbal")
	}
	fmt.Println("| Hosts | Haven repairs | hbal repairs | hbal, stopped early | Only hbal | Both | Haven's moves | hbal's moves | hbal's, stopped early |")
	fmt.Println("|---|---|---|---|---|---|---|---|---|")
	for _, hosts := range []int{3, 5, 8, 16} {
		r := rand.New(rand.NewPCG(*flagSeed, uint64(hosts)))
		var repairs, moves struct{ haven, hbal, early int }
		both := 0
		for range *flagClusters {
			c := generate(r, hosts)
			ours, theirs := c.haven(), c.hbal(t)
			_, byHaven := c.play(t, ours)
			early, byHbal := c.play(t, theirs)
			repairs.early += min(1, early)
			if byHaven {
				repairs.haven++
			}
			if byHbal {
				repairs.hbal++
			}
			if byHaven && early > 0 {
				both, moves.haven, moves.hbal, moves.early = both+1, moves.haven+len(ours), moves.hbal+len(theirs), moves.early+early
			}
		}
		fmt.Printf("| %d | %d | %d | %d | %d | %d | %d | %d | %d |\n", hosts, repairs.haven, repairs.hbal, repairs.early, repairs.early-both, both, moves.haven, moves.hbal, moves.early)
		if repairs.haven < repairs.hbal || moves.haven > moves.hbal {
			t.Errorf("with %d hosts, hbal repairs more clusters or needs fewer moves", hosts)
		}
	}
}
