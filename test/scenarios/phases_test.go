//go:build lab

package scenarios

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/test/lab"
)

// runs is how often each fault is measured. HAVEN_LAB_RUNS changes it.
func runs(t *testing.T) int {
	t.Helper()
	n := 10
	if v := os.Getenv("HAVEN_LAB_RUNS"); v != "" {
		var err error
		if n, err = strconv.Atoi(v); err != nil || n < 1 {
			t.Fatalf("HAVEN_LAB_RUNS=%q: want a number of at least 1", v)
		}
	}
	return n
}

var phaseNames = []string{"suspected", "verdict", "proof", "order", "running", "first write"}

// measured is how long after the fault each phase was reached: the last VM's, if
// there are several.
type measured []time.Duration

// row is one line of the phase table.
type row struct {
	name   string
	victim func(*site) *lab.Host
	strike func(context.Context, *lab.Host) error
	guests int  // on the victim
	slow   bool // its BMC answers after 2 s
	rolled bool // all agents restart in turn just before the fault
	long   bool // left out where each row is measured once only
}

// full is how many guests a host has in the rows of whole hosts.
const full = 20

// TestPhaseTable measures how long a recovery takes, phase by phase, on real
// parts with the configuration as shipped. It prints; it asserts no times. Every
// single recovery is checked for P1 by the guests' own journals all the same.
func TestPhaseTable(t *testing.T) {
	cut, hang := (*lab.Host).CutPower, (*lab.Host).Hang
	strike := func(f func(*lab.Host, context.Context) error) func(context.Context, *lab.Host) error {
		return func(ctx context.Context, h *lab.Host) error { return f(h, ctx) }
	}
	t.Run("normal", func(t *testing.T) {
		phaseTable(t, options{}, []row{
			{name: "power cut", victim: (*site).slave, strike: strike(cut), guests: 1},
			{name: "master's own host", victim: (*site).master, strike: strike(cut), guests: 1},
			{name: "kernel hang", victim: (*site).slave, strike: strike(hang), guests: 1},
			{name: "upgrade, power cut", victim: (*site).slave, strike: strike(cut), guests: 1, rolled: true, long: true},
			{name: "upgrade, kernel hang", victim: (*site).slave, strike: strike(hang), guests: 1, rolled: true, long: true},
			{name: "power cut, slow BMC", victim: (*site).slave, strike: strike(cut), guests: 1, slow: true, long: true},
			{name: "power cut, 20 VMs", victim: (*site).slave, strike: strike(cut), guests: full, long: true},
			{name: "master's, 20 VMs", victim: (*site).master, strike: strike(cut), guests: full, long: true},
		})
	})
	t.Run("fast", func(t *testing.T) {
		phaseTable(t, options{detection: "profile: fast"}, []row{
			{name: "power cut", victim: (*site).slave, strike: strike(cut), guests: 1, long: true},
			{name: "kernel hang", victim: (*site).slave, strike: strike(hang), guests: 1, long: true},
		})
	})
	t.Run("two hosts", func(t *testing.T) {
		master := func(s *site) *lab.Host { h, _ := s.paired(); return h }
		follower := func(s *site) *lab.Host { _, h := s.paired(); return h }
		phaseTable(t, options{hosts: 2}, []row{
			{name: "two hosts, follower", victim: follower, strike: strike(cut), guests: 1, long: true},
			{name: "two hosts, master", victim: master, strike: strike(cut), guests: 1, long: true},
		})
	})
	t.Run("in place", restartsInPlace)
	t.Run("first failover", firstFailovers)
}

// restartsInPlace measures from the kill of a QEMU to its guest's next first write.
func restartsInPlace(t *testing.T) {
	n := runs(t)
	if wanted, err := regexp.MatchString(os.Getenv("HAVEN_LAB_ROWS"), "in place"); err != nil || !wanted || n == 1 {
		t.Skip("measured by make phases only")
	}
	s := newSite(t, options{})
	var took []time.Duration
	for i := range n {
		g := s.guest(s.slave(), lab.GuestConfig{Name: fmt.Sprintf("killed-%d", i)})
		s.protectedAnywhere(g)
		before := s.nonce(g)
		s.whole()
		killed := s.kill(g)
		took = append(took, s.elsewhere(time.Minute, g, before).At.Sub(killed))
		s.once(2, g)
		s.remove(g)
	}
	t.Logf("RESTART IN PLACE, ms from the kill to the first write: %s n=%d", spread(took, func(d time.Duration) time.Duration { return d }), n)
}

// firstFailovers measures a power cut in a new cluster each time, so that the target has never
// started a VM. The start without Haven is the first on its host too.
func firstFailovers(t *testing.T) {
	n := runs(t)
	if wanted, err := regexp.MatchString(os.Getenv("HAVEN_LAB_ROWS"), "first failover"); err != nil || !wanted || n == 1 {
		t.Skip("measured by make phases only")
	}
	var all []measured
	var alone []time.Duration
	for i := range n {
		t.Run(strconv.Itoa(i), func(t *testing.T) {
			s := newSite(t, options{})
			victim := s.slave()
			alone = append(alone, s.startsAlone("alone", 1, []*lab.Host{victim}))
			all = append(all, s.recovery("first", row{
				victim: func(*site) *lab.Host { return victim },
				strike: func(ctx context.Context, h *lab.Host) error { return h.CutPower(ctx) },
				guests: 1,
			}))
		})
	}
	if t.Failed() {
		return
	}
	var line strings.Builder
	for p, name := range phaseNames {
		fmt.Fprintf(&line, "%s %s; ", name, spread(all, func(m measured) time.Duration { return m[p] }))
	}
	t.Logf("FIRST FAILOVER, ms after the fault: %slibvirt and QEMU alone %s n=%d", line.String(), spread(alone, func(d time.Duration) time.Duration { return d }), n)
}

func phaseTable(t *testing.T, o options, rows []row) {
	n := runs(t)
	wanted, err := regexp.Compile(os.Getenv("HAVEN_LAB_ROWS"))
	if err != nil {
		t.Fatalf("HAVEN_LAB_ROWS: %v", err)
	}
	rows = slices.DeleteFunc(rows, func(f row) bool { return n == 1 && f.long || !wanted.MatchString(f.name) })
	if len(rows) == 0 {
		t.Skip("measured by make phases only")
	}
	// The cap would stop the hangs, as it should.
	o.fencing = "limit: {count: 100, window: 1h}"
	s := newSite(t, o)
	var table strings.Builder
	for _, f := range rows {
		var all []measured
		var alone []time.Duration
		for i := range n {
			name := fmt.Sprintf("%s-%d", strings.Map(letters, f.name), i)
			alone = append(alone, s.startsAlone("alone-"+name, f.guests, s.but(f.victim(s))))
			all = append(all, s.recovery(name, f))
		}
		fmt.Fprintf(&table, "%-20s", f.name)
		for p := range phaseNames {
			fmt.Fprintf(&table, "  %s", spread(all, func(m measured) time.Duration { return m[p] }))
		}
		fmt.Fprintf(&table, "  n=%d\n", len(all))
		fmt.Fprintf(&table, "%20s  from the proof to the last first write %s; libvirt and QEMU alone, on the same hosts, %s\n", "",
			spread(all, func(m measured) time.Duration { return m[5] - m[2] }), spread(alone, func(d time.Duration) time.Duration { return d }))
		t.Logf("so far:\n%s", table.String())
	}
	t.Logf("PHASE TABLE, ms after the fault: median (least–most)\n%-20s  %s\n%s", "fault", strings.Join(phaseNames, "  "), table.String())
	s.footprint()
}

func letters(r rune) rune {
	if r >= 'a' && r <= 'z' {
		return r
	}
	return -1
}

// spread gives the median of some times, the least and the most, in ms.
func spread[T any](all []T, of func(T) time.Duration) string {
	var ds []time.Duration
	for _, m := range all {
		ds = append(ds, of(m))
	}
	slices.Sort(ds)
	return fmt.Sprintf("%6d (%d–%d)", ds[len(ds)/2].Milliseconds(), ds[0].Milliseconds(), ds[len(ds)-1].Milliseconds())
}

// recovery strikes one host with guests on it, waits for them elsewhere and makes
// everything whole again.
func (s *site) recovery(name string, f row) measured {
	s.t.Helper()
	victim := f.victim(s)
	var guests []*lab.Guest
	before := map[*lab.Guest]uint32{}
	for i := range f.guests {
		guests = append(guests, s.guest(victim, lab.GuestConfig{Name: fmt.Sprintf("%s-%d", name, i), Slow: f.guests > 1}))
	}
	s.protected(victim, guests...)
	for _, g := range guests {
		before[g] = s.nonce(g)
	}
	if f.slow {
		s.ok(victim.SlowBMC(2 * time.Second))
	}
	if f.rolled {
		s.rollAgents()
		s.leadElsewhere(victim)
	}
	// Guests are protected right after a report, and faults come at any time.
	time.Sleep(rand.N(time.Second))
	struck := time.Now()
	s.ok(f.strike(s.t.Context(), victim))
	last := s.lastWrite(guests, before)
	s.settled(60*time.Second, victim)
	s.once(2, guests...)
	m := phasesOf(s.incident(victim, victim), len(guests), struck, last)
	if m == nil {
		s.t.Fatalf("the incident does not tell of all %d guests", len(guests))
	}
	if f.slow {
		s.ok(victim.HealBMC(s.t.Context()))
	}
	s.ok(victim.CutPower(s.t.Context()))
	s.ok(victim.PowerOn(s.t.Context()))
	s.ok(victim.WaitReady(s.t.Context()))
	s.whole()
	s.remove(guests...)
	s.settled(60 * time.Second) // An incident that is open would be the next one's.
	return m
}

// rollAgents restarts the agents and helpers as a package upgrade does: host by host, the master last.
// It waits for healthy hosts after each, but not for the end of any hold.
func (s *site) rollAgents() {
	s.t.Helper()
	master := s.master()
	for _, h := range append(s.but(master), master) {
		for _, program := range []string{"haven-helper", "havend"} {
			s.ok(h.Stop(s.t.Context(), program))
			s.eventually(time.Minute, program+" to end", func() bool {
				p, err := h.Program(s.t.Context(), program)
				return err == nil && p.PID == 0
			})
			s.ok(h.Start(s.t.Context(), program))
		}
		// The master may not even have noticed the restart, so the new agent itself is asked.
		ask(s, time.Minute, "/readyz", "the restarted agent to register", func(r client.Ready) bool { return r.Master != "" }, s.but(h)...)
		ask(s, time.Minute, "/v1/status", "healthy hosts", func(st client.Status) bool {
			return !st.Stale && st.HostsUp == st.Hosts && st.VMsUp == st.VMs
		}, s.but(h)...)
	}
}

// leadElsewhere moves leadership away from a host, so that its failure needs no election.
func (s *site) leadElsewhere(h *lab.Host) {
	s.t.Helper()
	id := haven.HostID(h.Name)
	if ask(s, time.Minute, "/v1/status", "a master", func(st client.Status) bool { return !st.Stale }).Master == id {
		s.says(h, "", "raft", "transfer", s.but(h)[0].Name)
		ask(s, time.Minute, "/v1/status", "another master", func(st client.Status) bool { return !st.Stale && st.Master != id && st.HostsUp == st.Hosts })
	}
}

// lastWrite waits until all guests write on another boot, side by side, and returns
// when the last of them began.
func (s *site) lastWrite(guests []*lab.Guest, before map[*lab.Guest]uint32) time.Time {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
	defer cancel()
	at, errs := make([]time.Time, len(guests)), make([]error, len(guests))
	var waits sync.WaitGroup
	for i, g := range guests {
		waits.Go(func() {
			w, err := g.WaitWriter(ctx, before[g])
			at[i], errs[i] = w.At, err
		})
	}
	waits.Wait()
	s.ok(errors.Join(errs...))
	return slices.MaxFunc(at, time.Time.Compare)
}

// startsAlone measures how long libvirt and QEMU need to start as many guests on some
// hosts, with nothing of Haven between: as many at a time as Haven would
// start. It returns the time to the last guest's first write.
func (s *site) startsAlone(name string, n int, others []*lab.Host) time.Duration {
	s.t.Helper()
	const atOnce = 4 // restart.max_starts_in_flight
	var guests []*lab.Guest
	lines := make([]string, len(others)*atOnce) // what each virsh does
	for i := range n {
		g, err := s.lab.NewGuest(lab.GuestConfig{Name: fmt.Sprintf("%s-%d", name, i), Slow: n > 1, Metadata: policy(`priority="off"`)})
		s.ok(err)
		s.ok(g.Define(s.t.Context(), others[i%len(others)]))
		guests = append(guests, g)
		lines[i%len(lines)] += "start " + g.Name + ";"
	}
	errs := make([]error, len(lines))
	begun := time.Now()
	var starts sync.WaitGroup
	for i, line := range lines {
		if line == "" {
			continue
		}
		starts.Go(func() { _, errs[i] = others[i%len(others)].Virsh(s.t.Context(), line) })
	}
	last := s.lastWrite(guests, nil)
	starts.Wait()
	s.ok(errors.Join(errs...))
	s.remove(guests...)
	return last.Sub(begun)
}

// phasesOf reads when the last of n VMs reached each phase, or nothing if the
// incident does not tell of all.
func phasesOf(in client.Incident, n int, struck, write time.Time) measured {
	if in.Proof == nil || len(in.VMs) != n {
		return nil
	}
	var ordered, reported time.Time
	for _, vm := range in.VMs {
		if vm.OrderedAt.After(ordered) {
			ordered = vm.OrderedAt
		}
		if vm.ReportedAt.After(reported) {
			reported = vm.ReportedAt
		}
	}
	m := measured{}
	for _, at := range []time.Time{in.SuspectedAt, in.OpenedAt, in.Proof.At, ordered, reported, write} {
		m = append(m, at.Sub(struck))
	}
	return m
}

// remove ends guests as their user would.
func (s *site) remove(guests ...*lab.Guest) {
	s.t.Helper()
	names := map[string]bool{}
	for _, g := range guests {
		names[g.Name] = true
	}
	for _, h := range s.lab.Hosts() {
		out, err := h.Virsh(s.t.Context(), "list", "--name")
		if err != nil {
			continue // a host without power
		}
		line := ""
		for name := range strings.FieldsSeq(out) {
			if names[name] {
				line += "destroy " + name + "; undefine " + name + "; "
			}
		}
		if line != "" {
			_, err = h.Virsh(s.t.Context(), line)
			s.ok(err)
		}
	}
	ask(s, 30*time.Second, "/v1/vms", "the guests to be forgotten", func(vms []client.VM) bool {
		return !slices.ContainsFunc(vms, func(v client.VM) bool { return names[v.Name] && v.Protected && v.Desired == "running" })
	})
}

// footprint prints what idle agents cost.
func (s *site) footprint() {
	s.t.Helper()
	begun := map[string]time.Duration{}
	const watch = 20 * time.Second
	for _, h := range s.lab.Hosts() {
		_, begun[h.Name] = s.usage(h)
	}
	select {
	case <-time.After(watch):
	case <-s.t.Context().Done():
	}
	for _, h := range s.lab.Hosts() {
		rss, cpu := s.usage(h)
		s.t.Logf("FOOTPRINT %s: havend %d MiB RSS, %.1f %% of a core (log level debug)", h.Name, rss>>20, 100*float64(cpu-begun[h.Name])/float64(watch))
	}
}

// usage reads a host's agent's resident memory and CPU time.
func (s *site) usage(h *lab.Host) (rss int64, cpu time.Duration) {
	s.t.Helper()
	p, err := h.Program(s.t.Context(), "havend")
	s.ok(err)
	stat, err := h.Exec(s.t.Context(), "cat", filepath.Join("/proc", strconv.Itoa(p.PID), "stat"))
	s.ok(err)
	_, rest, ok := strings.Cut(stat, ") ")
	f := strings.Fields(rest)
	if !ok || len(f) < 22 {
		s.t.Fatalf("odd process status %q", stat)
	}
	number := func(i int) int64 {
		n, err := strconv.ParseInt(f[i], 10, 64)
		s.ok(err)
		return n
	}
	const hertz = 100 // USER_HZ, the same on every Linux port that libvirt runs on
	return number(21) * int64(os.Getpagesize()), time.Duration(number(11)+number(12)) * time.Second / hertz
}
