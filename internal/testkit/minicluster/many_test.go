package minicluster_test

import (
	"flag"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/cost"
	"github.com/haven-ha/haven/internal/testkit/minicluster"
	"github.com/haven-ha/haven/internal/testkit/world"
)

var flagSockets = flag.String("sockets", "", "sizes of clusters to measure, such as 25,100")

// TestManyHosts measures clusters whose agents talk through real sockets, with heartbeats in real
// files, a BMC and 20 VMs each: what one host costs, and how long the loss of five hosts, that
// of the master's, and a start of all hosts at once take. No VM may run twice (P1), and no host
// may be powered off (P4).
func TestManyHosts(t *testing.T) {
	if *flagSockets == "" {
		t.Skip("it takes minutes: make sockets")
	}
	for size := range strings.SplitSeq(*flagSockets, ",") {
		n, err := strconv.Atoi(size)
		if err != nil || n < 3*hostsLost {
			t.Fatalf("size %q: want a number of hosts, at least %d", size, 3*hostsLost)
		}
		t.Run(size, func(t *testing.T) { manyHosts(t, n) })
	}
}

const (
	vmsPerHost = 20
	hostsLost  = 5
)

// crowd is a cluster that is measured.
type crowd struct {
	*minicluster.Cluster
	t *testing.T
}

func manyHosts(t *testing.T, n int) {
	up := since(func() {})
	c := newCrowd(t, n)
	c.await("founding", c.whole)
	founded := up()
	c.populate()
	all, master, heap := c.idle(time.Minute) // The master plans in bursts, which a shorter time would not average out.
	found, recovered := c.lose(c.withoutVote()[:hostsLost]...)
	replaced, _ := c.lose(c.master())
	if off := slices.DeleteFunc(slices.Clone(c.Hosts()), (*minicluster.Host).AgentRuns); len(off) != hostsLost+1 {
		t.Errorf("P4: %d hosts are off, and %d lost their power", len(off), hostsLost+1)
	}
	healthy, running := c.startAll()
	t.Logf("| %d | %.2f %% | %.1f | %.0f %% | %.1f | %.1f | %.1f | %.1f | %.1f | %.1f |",
		n, 100*all/float64(n), heap/float64(n), 100*master, founded, found, recovered, replaced, healthy, running)
	if v := c.World.Violations(); len(v) > 0 {
		t.Error(v)
	}
}

func newCrowd(t *testing.T, n int) crowd {
	c := startWith(t, n, func(o *minicluster.Options) {
		o.OnEvent = func(world.Event) {}
		o.Log = func(haven.HostID) *slog.Logger { return slog.New(slog.DiscardHandler) }
		o.MemoryMiB, o.Childless = 1<<20, true
		o.Config = func(yaml string) string { // The storage of a larger cluster takes more starts at once.
			return strings.NewReplacer("restart: {", fmt.Sprintf("restart: {max_starts_total: %d, ", max(64, n)), "  check_interval: 10s\n", "").Replace(yaml)
		}
	})
	return crowd{c, t}
}

// vmsOf are those with which the host at a place begins.
func vmsOf(place int) (vms []haven.VMID) {
	for i := range vmsPerHost {
		vms = append(vms, vmID(1+place*vmsPerHost+i))
	}
	return vms
}

// populate starts the VMs and waits until they are protected.
func (c crowd) populate() {
	for i, h := range c.Hosts() {
		for _, id := range vmsOf(i) {
			if _, err := h.Machine.UserStart(world.XML(id, "vm-"+string(id), 512)); err != nil {
				c.t.Fatal(err)
			}
		}
	}
	c.await("protection", func(master *agent.Agent) (all bool) {
		master.Ledger().View(func(s *ledger.State, _ ledger.Position) { all = len(s.VMs) == vmsPerHost*len(c.Hosts()) })
		return all && c.whole(master)
	})
	time.Sleep(5 * time.Second) // Hosts take over the starts of their VMs.
}

// idle returns the cores that all hosts and the master take, and the MiB of all.
func (c crowd) idle(d time.Duration) (all, master, heap float64) {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	p, leader := cost.NewProfiler(c.t), c.master().ID
	p.Toggle()
	before := cost.CPU()
	took := since(func() { time.Sleep(d) })()
	all = (cost.CPU() - before).Seconds() / took
	p.Toggle()
	master, heap = p.Of(leader).Seconds()/took, float64(m.HeapAlloc)/(1<<20)
	c.t.Logf("idle: %.2f cores, of which the master takes %.2f; %.0f MiB", all, master, heap)
	return all, master, heap
}

// lose cuts the power of hosts at once, and returns the seconds until the last was found dead,
// and until the last of their VMs ran.
func (c crowd) lose(hosts ...*minicluster.Host) (found, recovered float64) {
	var vms []haven.VMID
	runtime.GC() // Else it may hold up all hosts at once meanwhile, as it does no real ones.
	time.Sleep(time.Second)
	lost := since(func() {
		for _, h := range hosts {
			vms = append(vms, vmsOf(slices.Index(c.Hosts(), h))...)
			h.PowerOff()
		}
	})
	c.await("verdicts", func(master *agent.Agent) bool { return allAre(master, hosts, haven.VerdictDead) })
	found = lost()
	c.run(vms)
	return found, lost()
}

// startAll cuts the power of all hosts and gives it back. It returns the seconds from then until
// all are healthy, and until all VMs run.
func (c crowd) startAll() (healthy, running float64) {
	each(c.Cluster, (*minicluster.Host).PowerOff)
	time.Sleep(2 * time.Second)
	runtime.GC()
	cold := since(func() {
		each(c.Cluster, func(h *minicluster.Host) {
			if err := h.PowerOn(); err != nil {
				c.t.Error(err)
			}
		})
	})
	c.await("cold start", c.whole)
	healthy = cold()
	var vms []haven.VMID
	for i := range c.Hosts() {
		vms = append(vms, vmsOf(i)...)
	}
	c.run(vms)
	return healthy, cold()
}

// run waits until VMs do.
func (c crowd) run(vms []haven.VMID) {
	c.await("VMs", func(*agent.Agent) bool {
		for len(vms) > 0 && len(c.World.RunsOn(vms[0])) > 0 {
			vms = vms[1:]
		}
		return len(vms) == 0
	})
}

func (c crowd) whole(master *agent.Agent) bool {
	return allAre(master, c.Hosts(), haven.VerdictHealthy)
}

func allAre(master *agent.Agent, hosts []*minicluster.Host, v haven.Verdict) bool {
	return !slices.ContainsFunc(hosts, func(h *minicluster.Host) bool { return master.Verdict(h.ID) != v })
}

// withoutVote are the hosts that have no ledger.
func (c crowd) withoutVote() []*minicluster.Host {
	return slices.DeleteFunc(slices.Clone(c.Hosts()), func(h *minicluster.Host) bool { return h.Agent().Ledger().Generation() > 0 })
}

func (c crowd) master() *minicluster.Host {
	return c.await("", func(*agent.Agent) bool { return true })
}

// await waits until there is a master of whom something holds, and tells how long that took.
func (c crowd) await(what string, holds func(master *agent.Agent) bool) *minicluster.Host {
	begun, before := time.Now(), cost.CPU()
	for ; time.Since(begun) < 10*time.Minute; time.Sleep(20 * time.Millisecond) {
		for _, h := range c.Hosts() {
			if a := h.Agent(); a != nil && leads(a) && holds(a) {
				if took := time.Since(begun).Seconds(); what != "" {
					c.t.Logf("%s: %.1f s with %.1f cores; %s leads", what, took, (cost.CPU()-before).Seconds()/took, h.ID)
				}
				return h
			}
		}
	}
	c.t.Fatalf("waited for 10 minutes: %s", what)
	return nil
}

// each does something with all hosts at once.
func each(c *minicluster.Cluster, do func(*minicluster.Host)) {
	var all sync.WaitGroup
	for _, h := range c.Hosts() {
		all.Go(func() { do(h) })
	}
	all.Wait()
}

// since does something, and counts the seconds from when it began.
func since(do func()) (seconds func() float64) {
	begun := time.Now()
	do()
	return func() float64 { return time.Since(begun).Seconds() }
}

func leads(a *agent.Agent) bool {
	_, ok := a.MasterTerm()
	return ok
}
