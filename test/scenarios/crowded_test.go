//go:build lab

package scenarios

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/testkit/cost"
	"github.com/haven-ha/haven/test/lab"
)

// TestCrowdedSite times a failover, a maintenance and the daily commands at sites of the sizes in
// HAVEN_CROWDED, such as 100,1000. It asserts that they succeed and that each guest runs once (P1), and no times.
// If HAVEN_CROWDED_PROFILES names a directory, perf saves CPU profiles of two agents there.
func TestCrowdedSite(t *testing.T) {
	sizes := os.Getenv("HAVEN_CROWDED")
	if sizes == "" {
		t.Skip("this is a measurement; run make crowded")
	}
	var table sizeTable
	for text := range strings.SplitSeq(sizes, ",") {
		size, err := strconv.Atoi(text)
		if err != nil || size < minCrowd || size > maxCrowd {
			t.Fatalf("HAVEN_CROWDED=%q: want sizes from %d to %d, separated by commas", sizes, minCrowd, maxCrowd)
		}
		table.sizes = append(table.sizes, size)
	}
	for _, size := range table.sizes {
		t.Run(strconv.Itoa(size), func(t *testing.T) { newCrowdedSite(t, size, &table).measure() })
	}
	fmt.Printf("CROWDED TABLE\n%s", &table)
}

// The smallest site has one scraper. The largest has as many dashboards as three agents have event streams.
const (
	minCrowd = 100
	maxCrowd = 1500
)

// guestsAtOnce is the number of guests that a failover restarts, and that a maintenance migrates.
const guestsAtOnce = 3

// crowdedSite is a cluster of three hosts. Its size is the number of its definitions.
type crowdedSite struct {
	*gauge
	size  int
	table *sizeTable
	begun time.Time
	// failovers is how often each failover is measured.
	failovers int

	firstMaster *lab.Host
	// full has half of the definitions, runs the job, and receives the operator's commands.
	full *lab.Host
	// victim is emptied, and loses its power.
	victim *lab.Host
}

func newCrowdedSite(t *testing.T, size int, table *sizeTable) *crowdedSite {
	c := &crowdedSite{size: size, table: table, begun: time.Now(), failovers: runs(t)}
	c.gauge = newGauge(newSite(t, options{level: "info", guarded: true, more: initSettings}))
	c.firstMaster = c.master()
	followers := c.but(c.firstMaster)
	c.full, c.victim = followers[0], followers[1]
	for _, h := range c.lab.Hosts() {
		c.ok(os.MkdirAll(h.Path(libvirtDefinitions), 0o755)) // libvirt's packages create it.
	}
	c.installHooks()
	c.reloadHooks()
	return c
}

func (c *crowdedSite) measure() {
	c.timeFailover("Failover before the site is filled", "early")
	subject := c.fill()
	var guests []*lab.Guest
	for i := range guestsAtOnce {
		guests = append(guests, c.guest(c.victim, lab.GuestConfig{Name: fmt.Sprintf("web-%d", i), Slow: true}))
	}
	c.protected(c.victim, guests...)

	firstTerm := c.raftTerm()
	load := c.startLoad()
	defer load.stop()
	c.profiled("load", c.measureCPU)
	c.profiled("commands", func() { c.timeCommands(subject) })
	c.profiled("maintenance", func() { c.timeMaintenance(guests) })
	c.profiled("failover", func() { c.timeFailover("Failover", "late") })
	load.stop()

	c.note("Elections", figure{value: float64(c.raftTerm() - firstTerm)})
	c.note("Readers' requests per second", figure{value: load.requestRate()})
	c.note("Readers' requests that were refused or took over 8 s, %", figure{value: load.failedPercent()})
	c.noPowerCommands()
}

// progress logs a line with the time since the site was begun.
func (c *crowdedSite) progress(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("%3.0f s: %s", time.Since(c.begun).Seconds(), fmt.Sprintf(format, args...))
}

// note puts a figure into the table, and logs it at once.
func (c *crowdedSite) note(row string, f figure) {
	c.t.Helper()
	c.table.set(row, c.size, f)
	c.progress("%s: %s", row, f)
}

func (c *crowdedSite) raftTerm() uint64 {
	c.t.Helper()
	return ask(c.site, time.Minute, "/v1/raft", "a leader", func(r client.Raft) bool { return r.Leader != "" }).Term
}

// timeFailover cuts the victim's power as often as HAVEN_LAB_RUNS says. The time from the proof on varies
// less than the whole, because it does not depend on when the next heartbeat was due.
func (c *crowdedSite) timeFailover(name, guestPrefix string) {
	c.t.Helper()
	fault := row{
		victim: func(*site) *lab.Host { return c.victim },
		strike: func(ctx context.Context, h *lab.Host) error { return h.CutPower(ctx) },
		guests: guestsAtOnce,
	}
	var whole, fromProof []time.Duration
	for i := range c.failovers {
		m := c.recovery(fmt.Sprintf("%s-%d", guestPrefix, i), fault)
		c.progress("%s were reached after %v", strings.Join(phaseNames, ", "), m)
		proof, write := m[slices.Index(phaseNames, "proof")], m[len(m)-1]
		whole = append(whole, write)
		fromProof = append(fromProof, write-proof)
	}
	c.note(name+", ms", medianMillis(whole))
	c.note(name+", from the proof, ms", medianMillis(fromProof))
}

// timeMaintenance times the migration of the victim's guests, and then removes them.
func (c *crowdedSite) timeMaintenance(guests []*lab.Guest) {
	c.t.Helper()
	host := "/v1/hosts/" + c.victim.Name
	var drain timing
	drain.take(c.t, 2*time.Minute, func(ctx context.Context) error {
		if err := c.callAPI(ctx, host+"/maintenance", client.Act{VMs: "migrate", Reason: "new fans"}); err != nil {
			return err
		}
		return awaitAnswer(ctx, c, host, func(h client.Host) bool { return h.Maintenance != nil && h.Maintenance.Empty })
	})
	c.note("Maintenance, until the host is empty, ms", drain.figure())
	c.ranOn(guests)
	c.remove(guests...)
	c.act(host+"/maintenance/end", client.Act{})
}

// measureCPU measures what the load alone costs.
func (c *crowdedSite) measureCPU() {
	c.t.Helper()
	_, masterBefore := c.usage(c.firstMaster)
	before, loadBefore := c.cpuTimes(), cost.CPU()
	begun := time.Now()
	c.sleep(2 * calmPeriod)
	took := time.Since(begun)
	spent, load := c.cpuTimes().since(before), cost.CPU()-loadBefore
	resident, master := c.usage(c.firstMaster)

	share := func(cpu time.Duration) figure { return figure{value: 100 * cpu.Seconds() / took.Seconds()} }
	c.note("CPU of the master's agent, % of a core", share(master-masterBefore))
	c.note("CPU of all agents and helpers, % of a core", share(spent.haven()))
	c.note("CPU of all libvirtd, % of a core", share(spent.libvirtd))
	c.note("CPU of the dashboards and scrapers, % of a core", share(load))
	c.note("Memory of the master's agent, MiB", figure{value: float64(resident >> 20)})
}

// profiled runs one phase of the measurement. If profiles are wanted, perf samples the agents of the first
// master and of the full host meanwhile.
func (c *crowdedSite) profiled(phase string, run func()) {
	dir := os.Getenv("HAVEN_CROWDED_PROFILES")
	if dir == "" {
		run()
		return
	}
	c.ok(os.MkdirAll(dir, 0o755))
	ended := filepath.Join(c.lab.Dir(), phase+".ended")
	var recorders sync.WaitGroup
	defer recorders.Wait()
	defer func() { c.ok(os.WriteFile(ended, nil, 0o600)) }()
	for role, h := range map[string]*lab.Host{"master": c.firstMaster, "follower": c.full} {
		agent, err := h.Program(c.t.Context(), "havend")
		c.ok(err)
		file := filepath.Join(dir, fmt.Sprintf("%d-%s-%s.perf", c.size, phase, role))
		recorders.Go(func() {
			// The directory also gets a copy of the program, which has the symbols.
			_, err := h.Exec(c.t.Context(), "perf", "--buildid-dir", dir, "record", "--event", "cpu-clock", "--freq", "199", "-g",
				"--pid", strconv.Itoa(agent.PID), "--output", file,
				"--", "sh", "-c", `until [ -e "$0" ]; do sleep 0.5; done`, ended)
			if err != nil {
				c.t.Error(err)
			}
		})
	}
	run()
}

// notReached stands in the table for a measurement that an earlier problem prevented.
const notReached = "not reached"

// figure is one cell of the table: a value, or the reason why there is none.
type figure struct {
	value   float64
	missing string
}

func (f figure) String() string {
	switch {
	case f.missing != "":
		return f.missing
	case f.value > 0 && f.value < 10:
		return fmt.Sprintf("%.1f", f.value)
	}
	return fmt.Sprintf("%.0f", f.value)
}

func medianMillis(times []time.Duration) figure {
	return figure{value: 1000 * slices.Sorted(slices.Values(times))[len(times)/2].Seconds()}
}

// sizeTable has a column for each size, and one for the ratio of the last to the first.
type sizeTable struct {
	sizes   []int
	rows    []string
	figures map[string]map[int]figure
}

func (st *sizeTable) set(row string, size int, f figure) {
	if st.figures == nil {
		st.figures = map[string]map[int]figure{}
	}
	if st.figures[row] == nil {
		st.rows = append(st.rows, row)
		st.figures[row] = map[int]figure{}
	}
	st.figures[row][size] = f
}

// String formats the table as Markdown.
func (st *sizeTable) String() string {
	var out strings.Builder
	out.WriteString("| Measured |")
	for _, size := range st.sizes {
		fmt.Fprintf(&out, " Size %d |", size)
	}
	fmt.Fprintf(&out, " Ratio |\n|%s\n", strings.Repeat("---|", len(st.sizes)+2))
	for _, row := range st.rows {
		fmt.Fprintf(&out, "| %s |", row)
		for _, size := range st.sizes {
			f, measured := st.figures[row][size]
			if !measured {
				f.missing = notReached
			}
			fmt.Fprintf(&out, " %s |", f)
		}
		first, last := st.figures[row][st.sizes[0]], st.figures[row][st.sizes[len(st.sizes)-1]]
		if first.value > 0 && last.value > 0 {
			fmt.Fprintf(&out, " %.1f", last.value/first.value)
		}
		out.WriteString(" |\n")
	}
	return out.String()
}
