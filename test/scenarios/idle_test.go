//go:build lab

package scenarios

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven/test/lab"
)

// TestIdleCost compares the CPU time of two idle clusters: one runs this version, and the other the
// programs in the directory HAVEN_FORMER. Both run at the same time, for HAVEN_FOOTPRINT, so that
// the machine's other load affects them alike.
func TestIdleCost(t *testing.T) {
	length, err := time.ParseDuration(os.Getenv("HAVEN_FOOTPRINT"))
	formerPrograms := os.Getenv("HAVEN_FORMER")
	if err != nil || length <= 0 || formerPrograms == "" {
		t.Skip("this is a measurement; run make idle")
	}
	former, current := newIdleSite(t, formerPrograms), newIdleSite(t, binaries)
	current.sleep(20 * time.Second) // The work that follows a start is not measured.

	const rounds = 3
	var table strings.Builder
	for range rounds {
		formerBefore, currentBefore, begun := former.cpuTimes(), current.cpuTimes(), time.Now()
		current.sleep(length / rounds)
		was, is, took := former.cpuTimes().since(formerBefore), current.cpuTimes().since(currentBefore), time.Since(begun)
		fmt.Fprintf(&table, "former  %s\ncurrent %s  ratio %.2f\n", was.shares(took), is.shares(took), is.haven().Seconds()/was.haven().Seconds())
	}
	for _, g := range []*gauge{former, current} {
		g.whole()
		g.noPowerCommands()
	}
	t.Logf("IDLE TABLE, %d rounds of %s; %% of one core for all three hosts\n%s", rounds, length/rounds, table.String())
}

// newIdleSite starts three hosts with the settings that 'haven init' chooses, and one VM on a follower.
func newIdleSite(t *testing.T, programs string) *gauge {
	t.Helper()
	s := newSite(t, options{
		programs: programs, former: programs != binaries, level: "info", action: "reboot",
		more: "response: {shutdown: {restart_after: 10m, fence: true}}\n" + enforced,
	})
	for _, h := range s.lab.Hosts() {
		// libvirt's packages create this directory. Without it, Haven reads the whole inventory at each poll.
		s.ok(os.MkdirAll(h.Path("/etc/libvirt/qemu"), 0o755))
	}
	host := s.slave()
	s.protected(host, s.guest(host, lab.GuestConfig{Name: "idle", Slow: true}))
	return newGauge(s)
}

// cpuTimes is the CPU time of each program with its child processes, summed over all hosts.
type cpuTimes struct{ agents, helpers, libvirtd time.Duration }

func (c cpuTimes) haven() time.Duration { return c.agents + c.helpers }

func (c cpuTimes) since(before cpuTimes) cpuTimes {
	return cpuTimes{c.agents - before.agents, c.helpers - before.helpers, c.libvirtd - before.libvirtd}
}

func (c cpuTimes) shares(took time.Duration) string {
	percent := func(d time.Duration) float64 { return 100 * d.Seconds() / took.Seconds() }
	return fmt.Sprintf("agents %.2f  helpers %.2f  together %.2f  libvirtd %.2f",
		percent(c.agents), percent(c.helpers), percent(c.haven()), percent(c.libvirtd))
}

// cpuTimes reads only /proc, so it causes no work in the programs.
func (g *gauge) cpuTimes() cpuTimes {
	g.t.Helper()
	sum := func(program string) (total time.Duration) {
		for _, h := range g.lab.Hosts() {
			census, err := h.Census(g.t.Context(), program)
			g.ok(err)
			total += g.cpuOf(h, census.PID)
			for _, child := range census.Children {
				total += g.cpuOf(h, child.PID)
			}
		}
		return total
	}
	return cpuTimes{agents: sum("havend"), helpers: sum("haven-helper"), libvirtd: sum("libvirtd")}
}
