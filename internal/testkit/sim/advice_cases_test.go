package sim_test

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

const confirmHost = "haven fence confirm {host}"

func adviceCases() []adviceCase { return slices.Concat(hostAdvice(), vmAdvice(), readinessAdvice()) }

func hostAdvice() []adviceCase {
	return []adviceCase{
		{name: "mains lost", shows: []any{haven.HoldFenceBlocked, client.CauseHostSilent}, fault: unplugHost, run: confirmHost},
		{name: "no device", shows: []any{haven.HoldNoDevice}, setUp: withYAML(replaced("levels: [[bmc]]", "levels: []")), fault: freezeHost, repair: unplugHost, run: confirmHost},
		{name: "action none", shows: []any{haven.HoldActionNone}, setUp: withYAML(fencingOf("action: none")), fault: freezeHost, repair: unplugHost, run: confirmHost},
		{
			name: "no store, disks unseen", shows: []any{haven.HoldNeedsOperator}, setUp: func(s *sim.Scenario) { s.NoHeartbeats = true },
			fault: func(d *desk) { d.BlindDisks(true); freezeHost(d) }, repair: unplugHost, run: confirmHost,
		},
		{
			name: "power-off limit", shows: []any{haven.HoldCap}, setUp: withOnePowerOff, slow: true,
			fault: func(d *desk) { useUpLimit(d.Cluster, d.h); d.Sleep(20 * time.Second); freezeHost(d) }, repair: unplugHost, run: confirmHost,
		},
		{name: "disarmed", shows: []any{haven.HoldDisarmed, client.CauseDisarmed}, fault: func(d *desk) { operate(d.Cluster, "/v1/disarm"); freezeHost(d) }, run: "haven arm"},
		{name: "manual release", shows: []any{haven.HoldRelease}, setUp: withYAML(fencingOf("action: reboot\n  release: manual")), fault: freezeHost, run: "haven fence release {host}"},
		{
			name: "crash dump", shows: []any{haven.HoldDump}, setUp: withYAML(withKdump("")), slow: true,
			fault: func(d *desk) {
				d.h.Crash(sim.Crash{Message: sim.StockDumpMessage, Firewall: true, Starts: 20 * time.Second, Writes: 2 * time.Minute})
			}, run: "haven fence off {host}",
		},
		{name: "shut down", shows: []any{haven.HoldHostShutDown}, fault: func(d *desk) { d.h.ShutDown() }, run: confirmHost},
		{name: "off in maintenance", shows: []any{haven.HoldMaintenance}, fault: func(d *desk) { maintainHost(d); switchHostOff(d) }, run: "haven maintenance off {host}"},
		{
			name: "confirmed by mistake", shows: []any{haven.HoldContradiction}, setUp: func(s *sim.Scenario) { s.VMs = 0 },
			fault: func(d *desk) {
				d.expected = "P2"
				d.expect(confirmHost+" --force --yes --by maria --reason mistake", 0)
			}, repair: func(d *desk) { switchHostOff(d); d.h.PowerOn() },
		},
		{name: "wrong BMC", shows: []any{haven.HoldIdentity, client.CauseFenceUntrusted}, fault: func(d *desk) { d.h.BMC.Replace() }, run: "haven host trust-bmc {host}"},
		{name: "storage cut", shows: []any{haven.HoldStorageCut}, setUp: withCuts, fault: func(d *desk) { d.Sleep(5 * time.Second); unplugHost(d) }, repair: repairAll},
		{
			name: "not covered by the cut", shows: []any{haven.HoldNotCovered}, setUp: func(s *sim.Scenario) { s.Cuts, s.VMs = true, 4 }, slow: true,
			fault: func(d *desk) { d.h = notMaster(d.Cluster, 1); d.at = d.Master(); unplugHost(d) }, run: confirmHost,
		},
		{
			name: "cloud manager", shows: []any{haven.HoldPlatform}, setUp: withYAML(cloudScenario("", nil).Config),
			fault: func(d *desk) {
				boot(d.Cluster, d.h, "web")
				d.Cloud().Break(sim.CloudFaults{Err: errors.New("connection refused")})
				switchHostOff(d)
			}, repair: func(d *desk) { d.Cloud().Break(sim.CloudFaults{}) },
		},
		{
			name: "store on DRBD", shows: []any{client.CauseStoreMirrored},
			fault: func(d *desk) { d.MirrorStores(true) }, repair: func(d *desk) { d.MirrorStores(false) },
		},
		{name: "storage outage", shows: []any{haven.HoldStorageOutage, client.CauseNoStore}, fault: func(d *desk) { d.AllStores(sim.StoreFails) }, repair: repairAll},
		{
			name: "split in halves", shows: []any{haven.HoldNoQuorum}, setUp: func(s *sim.Scenario) { s.Hosts = 4 },
			fault: func(d *desk) {
				d.Sleep(20 * time.Second)
				voters := d.Voters()
				d.Partition(slices.DeleteFunc(slices.Clone(d.Hosts()), func(h *sim.Host) bool { return h == d.at || !slices.Contains(voters, h.ID) }), true)
			}, repair: repairAll,
		},
		{
			name: "mass failure", shows: []any{haven.HoldMassFailure, client.CauseSafetyLimit}, setUp: func(s *sim.Scenario) {
				s.Hosts, s.Config = 5, replaced("detection: {", "detection: {mass_failure_share: 0.2, mass_failure_calm: 5s, ")
			}, slow: true,
			fault: func(d *desk) {
				d.Until("five voters", time.Minute, func() bool { return len(d.Voters()) == 5 })
				d.Isolate(otherThan(d.Cluster, d.h), true)
				d.Sleep(10 * time.Second)
				freezeHost(d)
			}, repair: func(d *desk) { unplugHost(d); d.After(5*time.Second, d.HealAll) }, run: confirmHost,
		},
		{
			name: "no quorum", shows: []any{haven.HoldObserver, client.CauseNoQuorum},
			fault: func(d *desk) { otherThan(d.Cluster, d.h).PowerOff(false); switchHostOff(d); d.Sleep(30 * time.Second) }, run: "haven fence on {host}",
		},
	}
}

func vmAdvice() []adviceCase {
	return []adviceCase{
		{name: "no room", shows: []any{haven.HoldCapacity}, fault: func(d *desk) { fillOthers(d); switchHostOff(d) }, run: "haven fence on {host}"},
		{name: "no host is allowed", shows: []any{haven.HoldNoHost}, fault: func(d *desk) { pinVM(d); switchHostOff(d) }, run: "haven fence on {host}"},
		{name: "locked", shows: []any{haven.HoldLocked}, setUp: func(s *sim.Scenario) { s.Leases = 20 * time.Second }, fault: switchHostOff},
		{
			name: "start fails", shows: []any{haven.HoldStartFailed},
			fault: func(d *desk) { refuseStarts(d, errors.New("not now")); d.Crash(d.h.N()) }, repair: func(d *desk) { refuseStarts(d, nil) }, run: "haven vm retry {vm}",
		},
		{
			name: "given up", shows: []any{haven.HoldNeedsOperator}, slow: true,
			fault: func(d *desk) { refuseStarts(d, errors.New("never")); d.Crash(d.h.N()); d.Sleep(23 * time.Minute) }, repair: func(d *desk) { refuseStarts(d, nil) }, run: "haven vm retry {vm}",
		},
		{
			name: "priority off", shows: []any{haven.HoldActionNone}, run: "haven vm start {vm}",
			fault: func(d *desk) {
				d.expect("haven vm set {vm} priority=off", 0)
				d.h.PowerOff(false)
				d.Sleep(time.Minute)
			},
		},
		{name: "I/O error", shows: []any{haven.HoldIOError}, fault: func(d *desk) { d.h.Machine.Pause(d.vm(), "io-error") }, run: "virsh resume {vm}"},
		{
			name: "I/O error and a new mount", shows: []any{haven.HoldIOError}, fault: func(d *desk) { d.h.Machine.Pause(d.vm(), "io-error") },
			repair: func(d *desk) {
				d.follow(d.fill("haven vm shutdown --force {vm}"), false)
				d.Sleep(2 * time.Second)
				d.follow(d.fill("haven vm start {vm}"), false)
			},
		},
		{name: "guest crashed", shows: []any{haven.HoldPaused}, fault: func(d *desk) { d.h.Machine.Pause(d.vm(), "crashed") }, run: "haven vm shutdown --force {vm}; haven vm start {vm}"},
		{name: "guest hangs", shows: []any{haven.HoldGuestHung}, fault: func(d *desk) { d.h.Machine.Pause(d.vm(), "watchdog") }, run: "virsh reset {vm}; virsh resume {vm}"},
		{name: "paused", shows: []any{haven.HoldPaused}, fault: func(d *desk) { d.h.Machine.Pause(d.vm(), "api-error") }, run: "virsh resume {vm}"},
		{name: "runs twice", shows: []any{haven.HoldRunsTwice}, fault: func(d *desk) { d.expected = "P1"; d.UserStart(d.at, d.h.N()) }, run: "havend --destroy-copy {vm}"},
		{
			name: "stale copy", shows: []any{haven.HoldRest},
			fault: func(d *desk) {
				d.h.Machine.Pause(d.vm(), "migration")
				d.expected = "P1"
				d.UserStart(d.at, d.h.N())
			}, run: "havend --destroy-copy {vm}",
		},
		{name: "disk in use", shows: []any{haven.HoldDiskInUse}, setUp: withDatastore, fault: secondWriter, run: "havend --destroy-copy " + string(sim.VMID(9))},
		{
			name: "libvirt hangs elsewhere", shows: []any{haven.HoldMaybeElsewhere, client.CauseLibvirtDown},
			fault: func(d *desk) { d.at.HangLibvirt(true); d.Sleep(20 * time.Second); switchHostOff(d) }, repair: repairAll,
		},
		{
			name: "migration without an end", shows: []any{haven.HoldMigrating},
			fault: func(d *desk) {
				d.expect("haven vm migrate {vm} "+string(d.at.ID), 0)
				d.Sleep(time.Second)
				d.h.KillAgent()
			}, repair: repairAll,
		},
		{
			name: "start without an answer", shows: []any{haven.HoldOrderUnknown},
			fault: func(d *desk) {
				d.Once(sim.Is(sim.StartCall), func(sim.Event) { d.h.KillAgent() })
				d.Crash(d.h.N())
			}, run: "systemctl start havend",
		},
		{
			name: "stop not confirmed", shows: []any{haven.HoldStoppedRunning}, setUp: withYAML(configured("{storage_lost: {action: restart-elsewhere, delay: 30s}}")),
			fault: func(d *desk) { d.Store(d.h, sim.StoreHangs) }, repair: repairAll,
		},
		{
			name: "newer disks", shows: []any{haven.HoldOutdated},
			fault: func(d *desk) {
				s := onOverlay(d.Cluster)
				d.h.KillAgent()
				s.change(world.Snapshot)
				switchHostOff(d)
				d.expected = "P10"
			}, run: "haven vm retry {vm} --accept-old-disks",
		},
		{name: "restored ledger", shows: []any{haven.HoldGeneration}, setUp: func(s *sim.Scenario) { s.VMs = 0 }, fault: restoreWithout, run: "haven host release {host}"},
	}
}

func readinessAdvice() []adviceCase {
	return []adviceCase{
		{name: "maintenance ends", shows: []any{client.CauseMaintenance}, fault: maintainHost, run: "haven maintenance off {host}"},
		{name: "maintenance migrates", shows: []any{client.CauseMaintenance}, fault: maintainHost, run: "haven maintenance on {host} --migrate --when-possible"},
		{name: "limit used up", shows: []any{client.CausePowerDownLimit}, setUp: withOnePowerOff, fault: func(d *desk) { useUpLimit(d.Cluster, d.h) }, run: "haven fence cap reset"},
		{
			name: "outlets do not answer", shows: []any{client.CausePowerLoss}, setUp: func(s *sim.Scenario) { s.Supplies = 1 },
			fault: func(d *desk) { sim.Kill(d.h.Outlets[0]) }, repair: repairAll,
		},
		{
			name: "path lost", shows: []any{client.CausePathLost}, setUp: func(s *sim.Scenario) { s.SparePaths = 1 },
			fault: func(d *desk) { d.BreakPath(sim.PathFault{From: d.h}) }, repair: repairAll,
		},
		{
			name: "hung shutdown undecided", shows: []any{client.CauseHungShutdown},
			fault: func(d *desk) { d.Adopt(); d.expect("haven config unset fencing.pulled_plug", 0) }, run: "haven config set response.shutdown.fence=true",
		},
		{name: "store drops out", shows: []any{client.CauseUnreliable}, fault: dropOut},
		{
			name: "hook is missing", shows: []any{client.CauseStartGuard}, setUp: func(s *sim.Scenario) { s.Guard = true },
			fault: func(d *desk) { d.noHook.Store(true); restartAgent(d.Cluster, d.h) }, repair: func(d *desk) { d.noHook.Store(false); restartAgent(d.Cluster, d.h) },
		},
		{name: "agent stopped", shows: []any{client.CauseHostSilent}, fault: func(d *desk) { d.h.StopAgent() }, run: "systemctl start havend"},
		{name: "autostart lost", shows: []any{client.CauseAutostartLost}, fault: unprotectAndReplug, run: "virsh autostart {vm}"},
		{name: "would lack room", shows: []any{client.CauseNoCapacity}, fault: fillOthers, repair: func(d *desk) { d.at.Machine.Memory(16384) }},
		{
			name: "would lack a host", shows: []any{client.CauseNoSuitableHost},
			fault: func(d *desk) {
				d.expect("haven vm set {vm} allowed_hosts={host},"+string(d.at.ID), 0)
				operate(d.Cluster, "/v1/hosts/"+string(d.at.ID)+"/maintenance")
			}, run: "haven vm set {vm} allowed_hosts={host}",
		},
		{
			name: "would stay locked", shows: []any{client.CauseDisksStayLocked}, setUp: func(s *sim.Scenario) {
				s.Datastores, s.NFS, s.Leases, s.Config = []sim.Datastore{{Store: 1}}, true, sim.NoLease, sim.WithLockRelease
			},
			fault: func(d *desk) { breakRelease(d, true) }, repair: func(d *desk) { breakRelease(d, false) },
		},
		{
			name: "wrong password", shows: []any{client.CauseFenceDevice},
			fault: func(d *desk) { d.Adopt(); changePassword(d) }, run: "haven config set-password --host {host}; haven fence test {host}",
		},
		{
			name: "device not tested", shows: []any{client.CauseFenceUntested},
			fault: func(d *desk) {
				sim.Slow(d.h.BMC, 3*time.Second, 0, 0)
				for _, h := range d.Hosts() {
					h.KillAgent()
					h.StartAgent()
				}
			},
		},
		{
			name: "uplink fails", shows: []any{client.CauseVMNetwork}, setUp: func(s *sim.Scenario) { s.GuestNetwork = true },
			fault: func(d *desk) { d.BreakUplink(d.h, sim.NoCarrier) }, run: "haven vm migrate {vm}",
		},
		{
			name: "other uplinks fail", shows: []any{client.CauseNoNetworkTarget, client.CauseNetworkDown}, setUp: func(s *sim.Scenario) { s.GuestNetwork, s.VMs = true, 1 },
			fault: func(d *desk) { d.BreakUplink(d.At(2), sim.NoCarrier); d.BreakUplink(d.At(3), sim.NoCarrier) }, repair: repairAll,
		},
		{
			name: "a host has cut a guest off", shows: []any{client.CauseGuestWasCutOff}, slow: true,
			setUp: func(s *sim.Scenario) { s.GuestNetwork = true },
			fault: func(d *desk) {
				d.h = d.At(2)
				d.World.SetGuest(sim.VMID(1), world.Guest{Clients: []world.Client{{}}})
				d.BreakBridge(d.h, world.DropsIP)
				d.Sleep(2 * time.Minute)
				d.expect("haven vm migrate vm1 {host} --wait", 1, "the guest was cut off on {host}")
			},
			repair: func(d *desk) { d.BreakBridge(d.h, "") }, run: "haven vm migrate vm1 {host}",
		},
		{
			name: "guests' switch fails", shows: []any{client.CauseNetworkUnheard}, setUp: func(s *sim.Scenario) { withGuestNetwork(s, "probe: true") },
			fault: func(d *desk) { d.BreakUplink(d.At(2), sim.DropsFrames); d.BreakUplink(d.At(3), sim.DropsFrames) }, repair: repairAll,
		},
		{
			name: "VMs share an isolated bridge", shows: []any{client.CauseNetworkLocal}, setUp: func(s *sim.Scenario) { s.GuestNetwork, s.IsolatedBridge = true, true },
			fault: func(d *desk) { d.h = d.At(1); d.UserStart(d.h, 4) },
			run:   "haven vm set vm1 groups=net-{host}/keep-together/strict; haven vm set vm4 groups=net-{host}/keep-together/strict",
		},
		{name: "VM not checked", shows: []any{client.CauseVMsUnchecked}, setUp: withDatastore, fault: func(d *desk) { d.UserStart(d.h, 4) }},
		{
			name: "datastore fails", shows: []any{client.CauseStorageUnusable, client.CauseVMStorage}, setUp: withDatastore,
			fault: func(d *desk) { d.BreakDatastore(d.h, 1, sim.StoreFails) }, repair: func(d *desk) { d.BreakDatastore(d.h, 1, "") },
		},
		{
			name: "one store fails", shows: []any{client.CauseStoreUnusable}, setUp: func(s *sim.Scenario) { s.Stores, s.PoolApart = 2, true },
			fault: func(d *desk) { d.FirstStore(d.h, sim.StoreReadOnly) }, repair: repairAll,
		},
		{name: "no master", shows: []any{client.CauseNoMaster}, fault: func(d *desk) { d.Isolate(d.at, true) }, repair: repairAll},
		{
			name: "files differ", shows: []any{client.CauseConfigDiffers},
			fault: func(d *desk) { editFile(d, func(c *config.Config) { c.Fencing.Limit.Count++ }, d.h) }, repair: func(d *desk) { editFile(d, func(*config.Config) {}, d.h) },
		},
		{
			name: "host deleted from the files", shows: []any{client.CauseHostNotConfigured}, setUp: func(s *sim.Scenario) { s.Hosts = 4 },
			fault: func(d *desk) {
				d.at, d.h = d.At(1), d.At(4)
				d.h.KillAgent()
				editFile(d, func(c *config.Config) { delete(c.Hosts, d.h.ID) }, d.Hosts()[:3]...)
				unplugHost(d)
			}, run: "haven fence confirm {host}; haven host remove {host}",
		},
		{
			name: "machine replaced", shows: []any{client.CauseImpostor},
			fault: func(d *desk) {
				unplugHost(d)
				d.cleanUp = d.BootImpostor(d.h, sim.Impostor{UUID: otherUUID})
			}, run: confirmHost,
		},
	}
}

func withYAML(change func(string) string) func(*sim.Scenario) {
	return func(s *sim.Scenario) { s.Config = change }
}

func withOnePowerOff(s *sim.Scenario) {
	s.Config = fencingOf("action: off\n  limit: {count: 1, window: 1h}")
}

func withCuts(s *sim.Scenario)      { s.Cuts = true }
func withDatastore(s *sim.Scenario) { s.Datastores = []sim.Datastore{{}} }

func unplugHost(d *desk)    { d.h.PowerOff(true) }
func switchHostOff(d *desk) { d.h.PowerOff(false) }
func freezeHost(d *desk)    { d.h.Freeze(true) }
func repairAll(d *desk)     { d.HealAll() }
func maintainHost(d *desk)  { d.expect("haven maintenance on {host}", 0) }
func pinVM(d *desk)         { d.expect("haven vm set {vm} allowed_hosts={host}", 0) }

func fillOthers(d *desk) {
	onOthers(func(_ *sim.Cluster, h *sim.Host) { h.Machine.Memory(1024) })(d.Cluster, d.h)
	d.Sleep(10 * time.Second)
}

func refuseStarts(d *desk, err error) {
	for _, h := range d.Hosts() {
		h.Machine.Refuse(err)
	}
}

func breakRelease(d *desk, on bool) {
	for _, h := range d.Hosts() {
		d.BreakLockRelease(h, on)
	}
	d.Sleep(noticedWithin)
	d.haven("haven status --check", false) // It repeats the tests.
}

// secondWriter starts another VM on the disk of one that then crashes.
func secondWriter(d *desk) {
	d.expected = "P1"
	xml := strings.Replace(string(d.Definition(d.at.N())), string(sim.VMID(d.at.N())), string(sim.VMID(9)), 1)
	if _, err := d.h.Machine.UserStart([]byte(xml)); err != nil {
		d.Broken("%v", err)
	}
	d.Sleep(5 * time.Second)
	d.Crash(d.at.N())
}

// restoreWithout restores the ledger after the host was scrapped, and crashes a VM.
func restoreWithout(d *desk) {
	d.UserStart(d.at, 1)
	d.Sleep(5 * time.Second)
	unplugHost(d)
	if err := d.Operate(client.PathRestore, client.Act{By: "sim", Reason: "as it was", File: backupOf(d.Cluster, d.at, false)}); err != nil {
		d.Broken("restore: %v", err)
	}
	d.Sleep(5 * time.Second)
	d.Crash(1)
}

// changePassword changes the password on the host's BMC only.
func changePassword(d *desk) {
	if err := d.Change(sim.UsePassword(d.h, "old password")); err != nil {
		d.Broken("%v", err)
	}
	d.h.BMC.SetPassword(typedPassword)
}

// editFile restarts agents with a changed configuration.
func editFile(d *desk, change func(*config.Config), hosts ...*sim.Host) {
	d.edit.Store(&change)
	for _, h := range hosts {
		restartAgent(d.Cluster, h)
	}
}

// dropOut interrupts the host's access to the store several times.
func dropOut(d *desk) {
	for range 4 {
		d.Store(d.h, sim.StoreFails)
		d.Sleep(6 * time.Second)
		d.Store(d.h, "")
		d.Sleep(6 * time.Second)
	}
}
