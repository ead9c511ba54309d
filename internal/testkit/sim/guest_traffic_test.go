package sim_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/cli"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/hostinfo/gueststatus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// guestScript is a script about the VM of h. bad is another host, and third is nil with two hosts.
type guestScript struct {
	reader
	bad, third *sim.Host
}

// withGuests plays a script in a cluster whose guests are quiet, and checks P12 meanwhile.
func withGuests(t *testing.T, hosts int, script func(*guestScript)) {
	t.Helper()
	withMessages(t, hosts, func(s *sim.Scenario) { s.GuestNetwork = true }, func(r reader) {
		g := &guestScript{reader: r}
		g.about(r.h)
		g.CompareWithPlainLibvirt()
		script(g)
	})
}

func (g *guestScript) about(h *sim.Host) {
	others := g.allBut(h)
	g.h, g.bad = h, others[0]
	if len(others) > 1 {
		g.third = others[1]
	}
}

// putInUse gives the guest a client, and waits until the ledger knows of it.
func (g *guestScript) putInUse() {
	g.World.SetGuest(g.vm(), world.Guest{Clients: []world.Client{{}}})
	g.poll("the guest's usual traffic in the ledger", inUseAfter, func() (inUse bool) {
		g.Ledger(func(s *ledger.State) { inUse = s.VMs[g.vm()].Baseline.InUse() })
		return inUse
	})
}

// breakPreferredHost makes the bad host the first choice for some VMs, and lets it cut its guests off.
func (g *guestScript) breakPreferredHost(f world.BridgeFault, vms ...int) {
	for _, n := range vms {
		g.expect(fmt.Sprintf("haven vm set vm%d preferred_hosts=%s", n, g.bad.ID), 0)
	}
	g.BreakBridge(g.bad, f)
}

func (g *guestScript) guestOf(id haven.VMID) client.GuestStatus {
	var vm client.VMDetail
	if master := g.Master(); master == nil || g.getFrom(master, client.PathVM(string(id)), &vm) != nil || vm.Guest == nil {
		return client.GuestStatus{}
	}
	return *vm.Guest
}

// untilFails waits until a guest does not work for a reason, which must fail the check.
func (g *guestScript) untilFails(id haven.VMID, reason gueststatus.Reason, limit time.Duration) {
	g.poll(fmt.Sprintf("%s to show %s", sim.ShortVM(id), reason), limit, func() bool {
		return g.guestOf(id).Reason == string(reason)
	})
	g.expect("haven status --check", cli.ExitUnhealthy, sim.ShortVM(id))
}

func (g *guestScript) runsOn(id haven.VMID, h *sim.Host) bool {
	return slices.Equal(g.World.RunsOn(id), []haven.HostID{h.ID})
}

// untilWorksOn waits until the guest is shown as working on a host, after so many migrations in all.
func (g *guestScript) untilWorksOn(h *sim.Host, migrations int, limit time.Duration) {
	g.poll(fmt.Sprintf("the guest to work on %s", h.ID), limit, func() bool {
		arrived := g.runsOn(g.vm(), h) && migrationsBegun(g.Cluster) >= migrations
		return arrived && !g.isVerifying() && g.guestOf(g.vm()).State == client.GuestWorking
	})
	wantMigrations(g.Cluster, migrations)
}

func (g *guestScript) wantBlamed(hosts ...haven.HostID) {
	if got := blamedHosts(g.Cluster); !slices.Equal(got, hosts) {
		g.Broken("%v are the last choice for the guests' network, want %v", got, hosts)
	}
}

// wantAlarms checks in how many conversations the messages since the last call have warned of a VM.
func (g *guestScript) wantAlarms(id haven.VMID, want int) {
	threads := map[string]bool{}
	var shown []string
	for _, e := range g.box.take() {
		shown = append(shown, showMessage(e))
		if e.Severity >= notify.Warning && strings.Contains(e.Title+e.Text, sim.ShortVM(id)) {
			threads[e.Thread()] = true
		}
	}
	if len(threads) != want {
		g.Broken("%d conversations warn of %s, want %d:\n%s", len(threads), sim.ShortVM(id), want, strings.Join(shown, "\n"))
	}
}

// The master dies with a busy and a quiet guest, so its successor has only the ledger. Both restart on the bad host.
func TestFailoverToHostThatCutsGuestsOff(t *testing.T) {
	withGuests(t, 3, func(g *guestScript) {
		const quiet = 4
		g.about(g.Master())
		g.UserStart(g.h, quiet)
		g.putInUse()
		defer g.checkGuests().stop()
		g.breakPreferredHost(world.DropsIP, g.h.N(), quiet)
		g.at = g.third
		g.Fail(g.h, sim.PowerLoss)
		g.untilOn(g.bad, g.h.N(), quiet)
		g.untilWorksOn(g.third, 1, 150*time.Second)
		g.expect("haven explain {host}", 0,
			"was cut off on "+string(g.bad.ID), "worked on "+string(g.third.ID), "could not tell")
		g.wantBlamed(g.bad.ID)
		if got := g.guestOf(sim.VMID(quiet)); got.State != client.GuestUnknown || !g.runsOn(sim.VMID(quiet), g.bad) {
			g.Broken("the quiet guest is %+v on %v", got, g.World.RunsOn(sim.VMID(quiet)))
		}
		once(g.Cluster, 2, g.h.N(), quiet)
	})
}

func TestMigrationToHostThatCutsGuestsOff(t *testing.T) {
	withGuests(t, 2, func(g *guestScript) {
		g.putInUse()
		defer g.checkGuests().stop()
		g.breakPreferredHost(world.LacksVLAN, g.h.N())
		g.expect("haven vm migrate {vm} "+string(g.bad.ID), 0)
		g.untilWorksOn(g.h, 2, 90*time.Second)
		g.wantBlamed(g.bad.ID)

		// Neither a rebalance nor a maintenance tries that host again.
		if moves := rebalanceOf(g.Cluster).Moves; len(moves) > 0 {
			g.Broken("the rebalance proposes %+v", moves)
		}
		g.expect("haven maintenance on {host} --migrate --when-possible", 0)
		g.Sleep(20 * time.Second)
		wantMigrations(g.Cluster, 2)
		g.expect("haven maintenance off {host}", 0)

		g.BreakBridge(g.bad, "")
		// A guest that was there before the fault counts only once its earlier traffic is five minutes old.
		g.poll("a guest to show that the host works", 6*time.Minute, func() bool {
			g.World.Ping(sim.VMID(g.bad.N()), gueststatus.IPv4)
			return len(blamedHosts(g.Cluster)) == 0
		})

		// The fault may have been about this guest alone, so only an operator sends it back.
		if moves := rebalanceOf(g.Cluster).Moves; len(moves) > 0 {
			g.Broken("the rebalance proposes %+v", moves)
		}
		worked := "the guest worked on " + string(g.bad.ID) + " as before"
		g.expect("haven vm migrate {vm} --wait "+string(g.bad.ID), 0, worked)
		g.expect("haven vms {vm}", 0, worked)
		g.expect("haven explain {vm}", 0, worked)
		g.expect("haven audit", 0, worked, "the guest was cut off on "+string(g.bad.ID))
		once(g.Cluster, 1, 1, 2)
	})
}

func TestPlannedWorkMeetsHostThatCutsGuestsOff(t *testing.T) {
	const roll, maintenance = "haven roll --reboot --hosts {host} --detach", "haven maintenance on {host} --migrate"
	for name, tt := range map[string]struct {
		hosts   int
		command string
		slow    bool
	}{
		"roll, two hosts":          {hosts: 2, command: roll},
		"roll, three hosts":        {hosts: 3, command: roll, slow: true},
		"maintenance, two hosts":   {hosts: 2, command: maintenance, slow: true},
		"maintenance, three hosts": {hosts: 3, command: maintenance},
	} {
		if tt.slow && testing.Short() {
			continue
		}
		t.Run(name, func(t *testing.T) {
			withGuests(t, tt.hosts, func(g *guestScript) {
				g.putInUse()
				defer g.checkGuests().stop()
				g.breakPreferredHost(world.DropsIPv4, g.h.N())
				g.expect(tt.command, 0)
				g.untilOn(g.bad, g.h.N())
				g.untilFails(g.vm(), gueststatus.CutOff, time.Minute)
				g.wantCount(sim.RollReboots, 0)
				if tt.hosts == 2 {
					g.untilWorksOn(g.h, 2, time.Minute)
					g.Sleep(time.Minute)
					g.wantCount(sim.RollReboots, 0)
					wantMigrations(g.Cluster, 2)
					return
				}
				g.untilWorksOn(g.third, 2, time.Minute)
				if tt.command == roll {
					g.poll("the end of the roll", 5*time.Minute, func() bool { return g.rollState() == ledger.RollDone })
					g.wantCount(sim.RollReboots, 1)
				}
			})
		})
	}
}

func TestMaintenanceWaitsForItsGuests(t *testing.T) {
	withGuests(t, 2, func(g *guestScript) {
		g.putInUse()
		g.BreakBridge(g.bad, world.DropsIP)
		test := "haven vm migrate {vm} " + string(g.bad.ID)
		g.expect("haven maintenance on {host} --migrate --wait", cli.ExitFailed, "has not shown yet", test, "!can be rebooted")
		g.expect("haven hosts "+string(g.bad.ID), 0, "was cut off from", test)
		g.untilWorksOn(g.h, 2, time.Minute)
		g.BreakBridge(g.bad, "")
		g.expect(test+" --wait", 0)
		g.expect("haven hosts {host}", 0, "can be rebooted")
		g.wantBlamed()
	})
}

// The guest looks cut off everywhere. Its alarm must outlast both its agent and the master.
func TestGuestLosesItsClientDuringAMigration(t *testing.T) {
	withGuests(t, 2, func(g *guestScript) {
		g.putInUse()
		check := g.checkGuests()
		defer check.stop()
		check.loseClientAtNextMove(g.vm())
		g.expect("haven vm migrate {vm} "+string(g.bad.ID), 0)
		g.Sleep(4 * time.Minute)
		g.untilFails(g.vm(), gueststatus.CutOff, 0)
		g.wantBlamed()
		g.wantAlarms(g.vm(), 1)
		for _, h := range g.Hosts() {
			g.crashAgent(h)
			g.Sleep(20 * time.Second)
			g.untilFails(g.vm(), gueststatus.CutOff, 10*time.Second)
		}
		check.ping(g.vm())
		g.poll("the end of the alarm", alarmEndsWithin, func() bool { return g.guestOf(g.vm()).State == client.GuestWorking })
		g.Sleep(3 * time.Minute)
		g.expect("haven status --check", 0)
		g.wantBlamed()
		wantMigrations(g.Cluster, 2)
		once(g.Cluster, 1, 1, 2)
	})
}

func TestGuestIsStuckInItsFirmware(t *testing.T) {
	withGuests(t, 2, func(g *guestScript) {
		g.putInUse()
		defer g.checkGuests().stop()
		g.World.SetGuest(g.vm(), world.Guest{Firmware: world.Forever, Clients: []world.Client{{}}})
		g.h.PowerOff(false)
		g.Recovered(time.Minute, g.h.N())
		g.Sleep(slowestBoot) // Until then, the check takes any alarm for a false one.
		g.untilFails(g.vm(), gueststatus.SendsNone, 90*time.Second)
		g.Sleep(30 * time.Second)
		wantMigrations(g.Cluster, 0)
		once(g.Cluster, 2, g.h.N())
	})
}

func TestExemptGuestIsLeftCutOff(t *testing.T) {
	withGuests(t, 2, func(g *guestScript) {
		g.putInUse()
		g.expect("haven vm set {vm} network_lost=ignore", 0)
		g.BreakBridge(g.bad, world.DropsIP)
		g.expect("haven vm migrate {vm} "+string(g.bad.ID), 0)
		g.Sleep(2 * time.Minute)
		if got := g.guestOf(g.vm()); got.State != client.GuestUnknown {
			g.Broken("the guest is %+v", got)
		}
		g.expect("haven status --check", 0)
		g.wantAlarms(g.vm(), 0)
		g.wantBlamed()
		wantMigrations(g.Cluster, 1)
	})
}

// These faults need no client to be seen. Haven reports each once, and leaves the VM alone.
func TestGuestFaultsAreReported(t *testing.T) {
	withGuests(t, 2, func(g *guestScript) {
		resetLoop := func(on bool) {
			g.World.SetGuest(g.vm(), world.Guest{ResetsAfter: map[bool]time.Duration{true: 4 * time.Second}[on]})
		}
		for _, fault := range []struct {
			reason gueststatus.Reason
			set    func(on bool)
		}{
			{gueststatus.QEMUHangs, func(on bool) { g.h.Machine.HangQEMU(g.vm(), on) }},
			{gueststatus.Detached, func(on bool) { g.DetachTaps(g.h, on) }},
			{gueststatus.Resets, resetLoop},
		} {
			fault.set(true)
			g.untilFails(g.vm(), fault.reason, time.Minute)
			g.Sleep(2 * time.Minute)
			g.wantAlarms(g.vm(), 1)
			fault.set(false)
			g.poll("the end of the alarm", 15*time.Minute, func() bool { return g.guestOf(g.vm()).State == client.GuestUnknown })
			g.Sleep(30 * time.Second)
			g.box.take()
		}
		wantMigrations(g.Cluster, 0)
		once(g.Cluster, 1, 1, 2)
	})
}
