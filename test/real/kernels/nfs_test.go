//go:build kernels

package kernels

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
	"github.com/haven-ha/haven/internal/testkit/must"
)

// The configuration files. Only the first two have the built-in release.
const (
	withBuiltIn    = "haven-built-in.yaml"
	withGuard      = "haven-guard.yaml"
	withRelease    = "haven-release.yaml"
	withoutRelease = "haven.yaml"
)

// TestNFS shares one cluster among its subtests. Each also runs alone.
func TestNFS(t *testing.T) {
	c := newClusterOf(t, 2)
	t.Run("StoreInit", c.initStores)
	t.Run("Release", c.testRelease)
	t.Run("NoRelease", c.testNoRelease)
	t.Run("ServerRestart", c.testServerRestart)
	t.Run("StaleHandles", c.testStaleHandles)
	t.Run("LockManager", c.testLockManager) // last, because it changes libvirt's configuration
}

// failover is a host with a VM and a lock on each export, which is about to die.
type failover struct {
	c          *cluster
	victim     *machine
	guests     map[string]*guest
	locks      map[string]lock
	survivors  []lock
	justBefore func()        // runs right before the power loss, if set
	pollEvery  time.Duration // how exactly the end of the locks is timed, if set

	lockEnds map[string]func() time.Time
	incident client.Incident
	off      time.Time
	proved   time.Time // by the test's clock
}

func (c *cluster) newFailover(t *testing.T, config, name string) *failover {
	c.prepare(t, config)
	_, victim := c.roles(t)
	return c.failoverOf(t, victim, c.startGuests(t, victim, name), name)
}

// failoverOf takes the locks for the failover of a host that already runs its guests.
func (c *cluster) failoverOf(t *testing.T, victim *machine, guests map[string]*guest, name string) *failover {
	f := &failover{c: c, victim: victim, guests: guests, locks: map[string]lock{}, lockEnds: map[string]func() time.Time{}}
	for _, v := range c.mounts {
		f.locks[v] = c.holdLock(t, victim, v, name)
		for _, h := range c.others(victim) {
			f.survivors = append(f.survivors, c.holdLock(t, h, v, name))
		}
	}
	return f
}

// powerOff kills the victim and waits for the proof.
func (f *failover) powerOff(t *testing.T) {
	f.c.awaitHealthy(t)
	boot := f.victim.run(t, "cat /proc/sys/kernel/random/boot_id")
	leads := map[string]time.Duration{}
	for _, h := range f.c.others(f.victim) {
		leads[h.name] = h.clockLead(t)
	}
	for v, l := range f.locks {
		f.lockEnds[v] = l.watch(t, cmp.Or(f.pollEvery, time.Second/2))
	}
	if f.justBefore != nil {
		f.justBefore()
	}
	must.NoError(t, f.victim.switchPower(false))
	f.off = time.Now()
	f.incident = f.c.provedIncident(t, f.victim, boot)
	f.proved = f.incident.Proof.At.Add(-leads[f.incident.Proof.By])
	t.Logf("%s was proved dead %s after it lost power", f.victim.name, f.proved.Sub(f.off).Round(100*time.Millisecond))
}

// awaitLockEnd waits until the victim's lock is gone, which must be after the proof, and returns how long after.
func (f *failover) awaitLockEnd(t *testing.T, version string) time.Duration {
	t.Helper()
	at := f.lockEnds[version]()
	t.Logf("%s: the lock ended %s after the proof, %s after the power loss",
		version, at.Sub(f.proved).Round(10*time.Millisecond), at.Sub(f.off).Round(100*time.Millisecond))
	if at.Before(f.proved) {
		t.Errorf("%s: the lock ended before the proof", version)
	}
	return at.Sub(f.proved)
}

// awaitRestart waits until a VM runs on another host. That host has then also
// accepted the disk as the same file.
func (f *failover) awaitRestart(t *testing.T, version string) {
	t.Helper()
	g := f.guests[version]
	g.awaitWrite(t, 2)
	vm := g.await(t, "running elsewhere", func(vm client.VM) bool { return vm.Phase == "owned" && string(vm.Owner) != f.victim.name })
	t.Logf("%s runs on %s", g.name, vm.Owner)
}

// checkSurvivors checks that the survivors still have their locks.
func (f *failover) checkSurvivors(t *testing.T) {
	t.Helper()
	for _, l := range f.survivors {
		if !l.held(t) {
			t.Errorf("a surviving host lost its lock on %s", l.file)
		}
	}
}

// awaitPlan waits until the plan for the victim's failure says that the locks on every mount end in this way.
func (f *failover) awaitPlan(t *testing.T, end client.LockEnd) {
	t.Helper()
	await(t, f.c, "a plan with the lock end "+string(end), func(plan client.FailurePlan) bool {
		return len(plan.Locks) == len(f.c.mounts) && !slices.ContainsFunc(plan.Locks, func(w client.LockWait) bool { return w.End != end })
	}, "plan", "--fail", f.victim.name)
}

func (f *failover) timeline(t *testing.T, want string) {
	t.Helper()
	has := func(e client.TimelineEntry) bool { return strings.Contains(e.What, want) }
	in := await(t, f.c, want, func(in client.Incident) bool { return slices.ContainsFunc(in.Timeline, has) }, "explain", string(f.incident.ID))
	t.Log(in.Timeline[slices.IndexFunc(in.Timeline, has)].What)
}

// lockFindings returns what doctor says about a host's locks, once it has tested both mounts.
// Under emulation its lock test sometimes runs out of time.
func (c *cluster) lockFindings(t *testing.T, h *machine) []doctor.Finding {
	t.Helper()
	report := await(t, c, "doctor's lock test on both mounts", func(r doctor.Report) bool {
		return finding(r.Findings, "tested: ", "/mnt/v4") != nil && finding(r.Findings, "tested: ", "/mnt/v3") != nil
	}, "doctor", h.name, "--all")
	findings := slices.DeleteFunc(report.Findings, func(f doctor.Finding) bool { return f.Check != "locks" })
	for _, f := range findings {
		t.Logf("doctor: %s %v: %s", f.Weight, f.Hosts, f.Found)
	}
	return findings
}

func finding(findings []doctor.Finding, prefix, part string) *doctor.Finding {
	for i, f := range findings {
		if f.Check == "locks" && strings.HasPrefix(f.Found, prefix) && strings.Contains(f.Found, part) && !strings.Contains(f.Found, "not tested") {
			return &findings[i]
		}
	}
	return nil
}

// With the release step, both locks end right after the proof and both VMs run again.
func (c *cluster) testRelease(t *testing.T) {
	f := c.newFailover(t, withRelease, "release")
	f.awaitPlan(t, client.LockEndRelease)
	if tested := finding(c.lockFindings(t, f.victim), "tested: ", "/mnt/v4"); tested.Weight != doctor.OK {
		t.Errorf("doctor finds fault with NFSv4 locks: %s", tested.Found)
	}
	for _, h := range c.hosts {
		ssh := "ssh -n -F /etc/haven/ssh_config -- nfs1 "
		if out := h.run(t, "%s--dry-run %s", ssh, h.storageAddress()); !strings.Contains(out, "found NFSv3") || !strings.Contains(out, "found NFSv4") {
			t.Errorf("dry run on %s: %s", h.name, out)
		}
		if out, _, err := h.exec(t.Context(), ssh+h.storageAddress()); err == nil || !strings.Contains(out, "that client is running") {
			t.Errorf("%s asked to release its own locks: %v: %s", h.name, err, out)
		}
	}
	f.powerOff(t)
	for _, v := range versions() {
		f.awaitLockEnd(t, v)
	}
	// A lease that ran out would end the NFSv4 lock too, so check what the step did.
	f.timeline(t, "released NFSv4 client")
	f.timeline(t, "released NFSv3 client")
	for _, v := range versions() {
		f.awaitRestart(t, v)
	}
	f.checkSurvivors(t)
}

// Without the step, the NFSv4 lock lasts for the lease, and the NFSv3 lock until the host boots.
func (c *cluster) testNoRelease(t *testing.T) {
	f := c.newFailover(t, withoutRelease, "wait")
	qemuSeesV3Locks := finding(c.lockFindings(t, f.victim), "tested: ", "/mnt/v3").Weight == doctor.OK
	f.powerOff(t)
	f.guests["v4"].await(t, "held by its lock", heldByLock)
	f.awaitLockEnd(t, "v4")
	f.awaitRestart(t, "v4")

	if !f.locks["v3"].held(t) {
		t.Fatal("the NFSv3 lock ended while its host was off")
	}
	t.Logf("v3: the lock is still there %s after the power loss", time.Since(f.off).Round(time.Second))
	// Some kernels do not report an NFSv3 lock to QEMU. Doctor must have predicted which it is.
	if qemuSeesV3Locks {
		f.checkV3Held(t)
	} else {
		f.awaitRestart(t, "v3")
	}
	must.NoError(t, f.victim.switchPower(true))
	f.victim.awaitBoot(t)
	f.awaitLockEnd(t, "v3")
	f.guests["v3"].awaitWrite(t, 2)
	f.checkSurvivors(t)
}

// A server restart blocks the storage for the boot and the whole grace period.
// No host is fenced, no lock is released, and the VMs run on.
func (c *cluster) testServerRestart(t *testing.T) {
	c.prepare(t, withRelease)
	_, owner := c.roles(t)
	guests := c.startGuests(t, owner, "restart")
	locks := []lock{c.holdLock(t, owner, "v4", "restart"), c.holdLock(t, owner, "v3", "restart")}
	c.awaitHealthy(t)
	anything := func([]client.Incident) bool { return true }
	earlier := await(t, c, "the incidents", anything, "incidents")
	commands := c.powerCommands()

	// The grace period ends early when all clients have come back. This one never does.
	c.server.run(t, "mount -o vers=4.2 nfs:/srv/v4 /mnt; "+asQEMU+"touch /mnt/absent-client; sync")
	must.NoError(t, c.server.switchPower(false))
	off := time.Now()
	must.NoError(t, c.server.switchPower(true))
	c.server.await(t, "dmesg | grep 'starting 90-second grace period'")
	began := time.Now()
	c.server.await(t, "grep Y /proc/fs/nfsd/v4_end_grace")
	t.Logf("the server was down for %s, then in its grace period for %s", began.Sub(off).Round(time.Second), time.Since(began).Round(time.Second))
	if log := c.server.run(t, "dmesg"); strings.Contains(log, "all clients done reclaiming") {
		t.Error("the grace period ended early")
	}

	for _, g := range guests {
		g.awaitWrite(t, 1)
	}
	c.awaitHealthy(t)
	for _, l := range locks {
		if !l.held(t) {
			t.Errorf("the lock on %s was not reclaimed", l.file)
		}
	}
	if n := c.powerCommands() - commands; n != 0 {
		t.Errorf("the BMCs received %d power commands", n)
	}
	for _, in := range await(t, c, "the incidents", anything, "incidents") {
		if !slices.ContainsFunc(earlier, func(e client.Incident) bool { return e.ID == in.ID }) && (in.Proof != nil || len(in.Attempts) > 0) {
			t.Errorf("%s was fenced: %+v", in.Host, in)
		}
	}
	if log := c.server.run(t, "grep -sv dry-run /run/release.log || true"); log != "" {
		t.Errorf("the release step ran:\n%s", log)
	}
}

// libvirt's lock manager takes its locks instead of testing for them, so an NFSv3 lock
// holds the VM on every kernel. The hold ends when a master with the release step takes over.
func (c *cluster) testLockManager(t *testing.T) {
	c.prepare(t, withoutRelease)
	for _, h := range c.hosts {
		h.run(t, `echo 'lock_manager = "lockd"' >>/etc/libvirt/qemu.conf; systemctl restart libvirtd`)
	}
	c.lockManager = true
	f := c.newFailover(t, withoutRelease, "lockd")
	f.powerOff(t)
	f.awaitLockEnd(t, "v4")
	f.awaitRestart(t, "v4")
	f.checkV3Held(t)
	c.configure(t, withRelease)
	f.awaitLockEnd(t, "v3")
	f.timeline(t, "released NFSv3 client")
	f.awaitRestart(t, "v3")
	f.checkSurvivors(t)
}

func (f *failover) checkV3Held(t *testing.T) {
	t.Helper()
	g := f.guests["v3"]
	g.await(t, "held by its lock", heldByLock)
	if h, err := g.header(t); err != nil || h.Boots != 1 {
		t.Errorf("%s started in spite of the lock: %+v, %v", g.name, h, err)
	}
}

func heldByLock(vm client.VM) bool { return vm.Hold.Reason == haven.HoldLocked }

func (c *cluster) powerCommands() (n int) {
	for _, h := range c.hosts {
		n += h.powerCommands()
	}
	return n
}
