//go:build lab

package scenarios

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/internal/daemon/service"
	"github.com/haven-ha/haven/internal/testkit/cost"
	"github.com/haven-ha/haven/test/lab"
)

// manyVMs is the number of VMs on the measured voter.
const manyVMs = 100

// spent is what a program and its child processes used up so far.
type spent struct {
	sample
	cpu         time.Duration
	own         int64 // bytes of memory that no file backs; the children share the rest with their parent
	read, wrote int64 // bytes that the child processes moved, to the store and through their pipes
}

// TestFootprint measures the cost of idle agents and helpers for HAVEN_FOOTPRINT, such as 10m.
// Of six hosts it looks at the master, at another voter, which has 100 VMs, and at the non-voter.
// The numbers of goroutines and descriptors must not grow.
func TestFootprint(t *testing.T) {
	length, err := time.ParseDuration(os.Getenv("HAVEN_FOOTPRINT"))
	if err != nil || length <= 0 {
		t.Skip("it takes as long as it is told: make footprint")
	}
	s := newSite(t, options{level: "info", hosts: 6})
	master := s.master()
	var full, aside *lab.Host
	s.votes(time.Minute, "five votes", func(voters []string) bool {
		for _, h := range s.lab.Hosts() {
			if !slices.Contains(voters, h.Name) {
				aside = h
			} else if h != master {
				full = h
			}
		}
		return len(voters) == 5
	})
	hosts := []*lab.Host{full, master, aside}
	var guests []*lab.Guest
	for i := range manyVMs {
		// The guests are paused, so that they do not compete for the CPU.
		g := s.guest(full, lab.GuestConfig{Name: fmt.Sprintf("g-%d", i), Slow: true})
		_, err := full.Virsh(t.Context(), "suspend", g.Name)
		s.ok(err)
		guests = append(guests, g)
	}
	g := newGauge(s)
	g.sleep(time.Minute) // the definitions are read, the start is over
	before, wire, begun := g.spentBy(hosts...), g.onWire(hosts...), time.Now()
	bare := g.yardstick(length)
	after, wireAfter, took := g.spentBy(hosts...), g.onWire(hosts...), time.Since(begun)
	var table strings.Builder
	for _, h := range hosts {
		vms := 0
		if h == full {
			vms = len(guests)
		}
		var resident, own int64
		var cpu time.Duration
		for _, program := range programs {
			b, a := before[h.Name+" "+program], after[h.Name+" "+program]
			resident, own, cpu = resident+a.Resident, own+a.own, cpu+a.cpu-b.cpu
			fmt.Fprintf(&table, "%-12s %3d VMs  %3d MiB, %3d without the program's file  %5.2f %% of a core  children: %6.1f MiB read and %5.1f MiB written an hour  goroutines %d, %d  descriptors %d, %d\n",
				program, vms, a.Resident>>20, a.own>>20, 100*(a.cpu-b.cpu).Seconds()/took.Seconds(), perHour(a.read-b.read, took), perHour(a.wrote-b.wrote, took), b.Goroutines, a.Goroutines, b.Files, a.Files)
			if a.Goroutines > b.Goroutines+slack || a.Files > b.Files+slack {
				t.Errorf("P8: %s of %s had %d goroutines and %d descriptors, and has %d and %d", program, h.Name, b.Goroutines, b.Files, a.Goroutines, a.Files)
			}
		}
		fmt.Fprintf(&table, "%-12s %3d VMs  %3d MiB, %3d without the program's file  %5.2f %% of a core  %.1f MiB an hour in and out on the management network\n",
			"together", vms, resident>>20, own>>20, 100*cpu.Seconds()/took.Seconds(), perHour(wireAfter[h]-wire[h], took))
	}
	fmt.Fprintf(&table, "a Go program that only wakes %d times a second for a packet: %.2f %% of a core\n", wakesPerSecond, 100*bare)
	t.Logf("FOOTPRINT TABLE, %s, log level info; a voter, the master, a host without a vote\n%s", took.Round(time.Second), table.String())
}

// wakesPerSecond is how often the default timers wake a voter at least: for Raft 10 times, gossip
// 8, reports and their answers 4, the heartbeats of agent and helper 2, and the helper's poll 1.
const wakesPerSecond = 25

// yardstickFor names the environment variable that makes this program run beYardstick for a duration.
const yardstickFor = "HAVEN_YARDSTICK"

// yardstick returns the share of a core that a program needs only to wake wakesPerSecond times a
// second. It blocks for length.
func (g *gauge) yardstick(length time.Duration) float64 {
	g.t.Helper()
	self, err := os.Executable()
	g.ok(err)
	cmd := exec.CommandContext(g.t.Context(), self)
	cmd.Env, cmd.Stderr = append(os.Environ(), yardstickFor+"="+length.String()), os.Stderr
	out, err := cmd.Output()
	g.ok(err)
	share, err := strconv.ParseFloat(string(out), 64)
	g.ok(err)
	return share
}

// beYardstick sends itself packets, and prints what share of a core that took.
func beYardstick(text string) error {
	length, err := time.ParseDuration(text)
	if err != nil {
		return err
	}
	service.LimitResourceUse(1)
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	tick := time.NewTicker(time.Second / wakesPerSecond)
	defer tick.Stop()
	packet, before := make([]byte, 100), cost.CPU()
	for end := time.Now().Add(length); (<-tick.C).Before(end); {
		if _, err := conn.WriteTo(packet, conn.LocalAddr()); err != nil {
			return err
		}
		if _, _, err := conn.ReadFrom(packet); err != nil {
			return err
		}
	}
	_, err = fmt.Print((cost.CPU() - before).Seconds() / length.Seconds())
	return err
}

func perHour(bytes int64, in time.Duration) float64 { return float64(bytes) / (1 << 20) / in.Hours() }

// spentBy reads what the programs of some hosts used up.
func (g *gauge) spentBy(hosts ...*lab.Host) map[string]spent {
	g.t.Helper()
	all := map[string]spent{}
	for who, v := range g.look() {
		name, _, _ := strings.Cut(who, " ")
		h, err := g.lab.HostNamed(name)
		g.ok(err)
		if !slices.Contains(hosts, h) {
			continue
		}
		total := spent{sample: v, cpu: g.cpuOf(h, v.PID), own: g.ownMemory(h, v.PID)}
		for _, child := range v.Children {
			own := g.ownMemory(h, child.PID)
			total.own, total.Resident = total.own+own, total.Resident+own
			r, w := g.ioOf(h, child.PID)
			total.cpu, total.read, total.wrote = total.cpu+g.cpuOf(h, child.PID), total.read+r, total.wrote+w
		}
		all[who] = total
	}
	return all
}

// proc reads a file about one process of a host.
func (g *gauge) proc(h *lab.Host, pid int, file string) string {
	g.t.Helper()
	data, err := os.ReadFile(filepath.Join(h.Path("/proc"), strconv.Itoa(pid), file))
	g.ok(err)
	return string(data)
}

// cpuOf reads the CPU time of one process.
func (g *gauge) cpuOf(h *lab.Host, pid int) time.Duration {
	g.t.Helper()
	_, rest, _ := strings.Cut(g.proc(h, pid, "stat"), ") ")
	var ticks int64
	for _, field := range strings.Fields(rest)[11:13] { // user and system time
		n, err := strconv.ParseInt(field, 10, 64)
		g.ok(err)
		ticks += n
	}
	return time.Duration(ticks) * time.Second / 100 // USER_HZ
}

// ownMemory reads how many bytes of a process are resident and not backed by a file.
func (g *gauge) ownMemory(h *lab.Host, pid int) int64 {
	g.t.Helper()
	var size, resident, shared int64
	_, err := fmt.Sscan(g.proc(h, pid, "statm"), &size, &resident, &shared)
	g.ok(err)
	return (resident - shared) * int64(os.Getpagesize())
}

// ioOf reads what one process read and wrote.
func (g *gauge) ioOf(h *lab.Host, pid int) (read, wrote int64) {
	g.t.Helper()
	_, err := fmt.Sscanf(g.proc(h, pid, "io"), "rchar: %d\nwchar: %d", &read, &wrote)
	g.ok(err)
	return read, wrote
}

// onWire counts what went in and out on some hosts' management network.
func (g *gauge) onWire(hosts ...*lab.Host) map[*lab.Host]int64 {
	g.t.Helper()
	all := map[*lab.Host]int64{}
	for _, h := range hosts {
		out, err := h.Exec(g.t.Context(), "cat", "/proc/net/dev")
		g.ok(err)
		for line := range strings.Lines(out) {
			name, counts, _ := strings.Cut(strings.TrimSpace(line), ":")
			if f := strings.Fields(counts); name == "mgmt" && len(f) > 8 {
				in, err := strconv.ParseInt(f[0], 10, 64)
				g.ok(err)
				gone, err := strconv.ParseInt(f[8], 10, 64)
				g.ok(err)
				all[h] = in + gone
			}
		}
	}
	return all
}
