package sim_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// siteGuests gives the VMs of a site their traffic, and draws trouble for it.
type siteGuests struct {
	// site has a generator of its own, so that a seed's other draws stay the same.
	site
	check *guestCheck
	// busy is the number of a VM with steady clients outside the cluster.
	busy int
	// faults counts the Fault events that concern only guests.
	faults int
}

// playWithGuests plays a site's events, and trouble for its guests either before or during them.
func (s site) playWithGuests(play func(site)) {
	if len(s.World.GuestTruths()) == 0 { // No VM has a network.
		play(s)
		return
	}
	g := &siteGuests{site: s}
	g.r = rand.New(rand.NewPCG(s.seed, 0x6e57))
	g.drawGuests()
	g.check = s.checkGuests()
	defer g.check.stop()
	defer func() { recordSituations(s.t, g.check.seenSituations()) }()
	s.guests = g
	s.Sleep(inUseAfter + 30*time.Second)
	if g.oneIn(2) {
		g.moveIntoTrouble()
		play(s)
		return
	}
	var repair func()
	s.afterWorkBegins = func() { repair = g.beginTrouble(g.someHosts()) }
	play(s)
	g.attend(repair)
}

// guestFaults returns how many of the Fault events concern only guests.
func (s site) guestFaults() int {
	if s.guests == nil {
		return 0
	}
	return s.guests.faults
}

func (g *siteGuests) drawGuests() {
	always, eachMinute := world.Client{}, world.Client{Every: time.Minute}
	syslog := world.Client{Role: world.Listens}
	steady := [][]world.Client{{always}, {always}, {eachMinute}, {{Role: world.Answers}}, {always, {IPv6: true}}, {always, syslog}}
	bursts := world.Client{Every: 90 * time.Second, For: 20 * time.Second}
	others := [][]world.Client{nil, nil, nil, nil, {syslog}, {{IPv6: true}}, {bursts}}
	order := g.r.Perm(len(g.Hosts()))
	g.busy = order[0] + 1
	paired := len(order) > 2 && g.oneIn(3)
	for i, n := range order {
		kinds := steady
		if i > 0 && !g.oneIn(3) {
			kinds = others
		}
		guest := world.Guest{
			Firmware: g.between(3*time.Second, 40*time.Second),
			Services: g.between(5*time.Second, 45*time.Second),
			DHCP:     g.oneIn(3),
			Clients:  kinds[g.r.IntN(len(kinds))],
		}
		switch {
		case paired && i == 1:
			guest.Clients = []world.Client{{VM: sim.VMID(order[2] + 1)}}
		case paired && i == 2:
			guest.Clients = nil
		}
		g.World.SetGuest(sim.VMID(n+1), guest)
		g.t.Logf("vm%d: %+v", n+1, guest)
	}
}

// beginTrouble makes some hosts cut their guests off, or lets the busy guest lose its client at its next move.
func (g *siteGuests) beginTrouble(hosts []*sim.Host) (repair func()) {
	var set func(h *sim.Host, on bool)
	switch kind := g.r.IntN(10); {
	case kind < 3:
		return g.check.loseClientAtNextMove(sim.VMID(g.busy))
	case kind == 3:
		set = g.DetachTaps
	default:
		fault := []world.BridgeFault{world.DropsIP, world.DropsIPv4, world.LacksVLAN}[kind%3]
		set = func(h *sim.Host, on bool) { g.BreakBridge(h, map[bool]world.BridgeFault{true: fault}[on]) }
	}
	for _, h := range hosts {
		g.faults++
		set(h, true)
	}
	return func() {
		for _, h := range hosts {
			set(h, false)
		}
	}
}

// moveIntoTrouble moves the busy guest while one other host or all of them are in trouble, and leaves a working site.
func (g *siteGuests) moveIntoTrouble() {
	g.h = g.At(g.busy)
	others := g.allBut(g.h)
	target := others[g.r.IntN(len(others))]
	troubled := []*sim.Host{target}
	if g.oneIn(4) {
		troubled = others
	}
	g.haven("haven vm set {vm} preferred_hosts="+string(target.ID), false)
	repair := g.beginTrouble(troubled)
	g.Sleep(g.between(time.Second, time.Minute))
	endMove := g.beginMove(target)
	g.attend(repair)
	endMove()
	g.awaitStarts()
	g.sitAtMaster()
	g.haven("haven vm set {vm} preferred_hosts=", false)
	if !g.pinned {
		g.proveBlamedHosts()
		g.untilReady()
	}
}

// beginMove takes the VM of g.h away, and returns what gives that host back to the cluster.
func (g *siteGuests) beginMove(target *sim.Host) (end func()) {
	h := g.h
	command := func(line string) {
		g.sitAtMaster()
		g.haven(line, false)
	}
	switch move := g.r.IntN(6); {
	case move < 2:
		h.PowerOff(false)
		g.wait(2*time.Minute, func() bool { return len(g.World.RunsOn(sim.VMID(g.busy))) > 0 })
		return h.PowerOn
	case move == 2 && !g.pinned:
		command("haven maintenance on {host} --migrate")
		return func() { command("haven maintenance off {host}") }
	case move == 3 && !g.pinned && !g.noRolls:
		command("haven roll --reboot --hosts {host} --detach")
		return func() {
			command("haven roll resume --detach") // It is refused unless the roll has paused.
			g.wait(2*longestPOST, func() bool { return g.rollState() != ledger.RollRunning })
			command("haven roll cancel")
			g.awaitStarts()
			command("haven maintenance off {host}")
		}
	}
	command("haven vm migrate {vm} " + string(target.ID))
	return func() {}
}

func (d *desk) rollState() (state ledger.RollState) {
	d.Ledger(func(s *ledger.State) {
		if s.Rollout != nil {
			state = s.Rollout.State
		}
	})
	return state
}

// isVerifying reports whether a VM is migrating, or its guest was in use and has yet to be verified.
func (d *desk) isVerifying() (open bool) {
	d.Ledger(func(s *ledger.State) {
		for _, vm := range s.VMs {
			v := vm.CurrentVerification()
			awaitsTraffic := v != nil && v.Result == "" && vm.Baseline.InUse()
			open = open || vm.InAnyMigration() || awaitsTraffic
		}
	})
	return open
}

// attend is an operator who comes once Haven has done what it can, pings each guest that has an alarm, repairs
// the hosts, and pings again.
func (g *siteGuests) attend(repair func()) {
	busyAt := g.Now()
	g.wait(15*time.Minute, func() bool {
		if g.isVerifying() || g.check.alarmIsDue() {
			busyAt = g.Now()
		}
		return g.Now()-busyAt > 30*time.Second
	})
	g.Sleep(g.between(5*time.Second, 4*time.Minute))
	g.pingAlarmed("a ping alone answered an alarm")
	if g.Master() != nil && !g.isVerifying() {
		g.check.checkNoHostIsBlamed()
	}
	repair()
	g.pingAlarmed("a repair answered an alarm")
}

// pingAlarmed gives the alarms of the guests that answer the time to end, so that the check finds those that do not.
func (g *siteGuests) pingAlarmed(situation string) {
	var answered []haven.VMID
	for _, id := range g.check.alarmed() {
		if g.check.ping(id) {
			answered = append(answered, id)
			g.check.note(situation)
		}
	}
	g.wait(alarmEndsWithin+2*steadyPause, func() bool {
		return !slices.ContainsFunc(g.check.alarmed(), func(id haven.VMID) bool { return slices.Contains(answered, id) })
	})
}

// proveBlamedHosts shows Haven that the repaired hosts work, by moving the busy guest there.
func (g *siteGuests) proveBlamedHosts() {
	for _, id := range blamedHosts(g.Cluster) {
		g.check.note("a host stayed the last choice until a guest answered there")
		g.haven(fmt.Sprintf("haven vm migrate vm%d %s --when-possible", g.busy, id), false)
		g.poll(fmt.Sprintf("%s to be trusted again", id), 5*time.Minute, func() bool {
			return !slices.Contains(blamedHosts(g.Cluster), id)
		})
	}
}

// recordSituations logs what has happened to the guests of a seed, and adds it to the file of -situations.
func recordSituations(t *testing.T, situations []string) {
	lines := strings.Join(append(situations, "all sites with guests"), "\n") + "\n"
	t.Log(lines)
	if *flagSituations == "" {
		return
	}
	f, err := os.OpenFile(*flagSituations, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		t.Error(err)
		return
	}
	defer f.Close()
	if _, err := f.WriteString(lines); err != nil {
		t.Error(err)
	}
}
