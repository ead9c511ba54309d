package sim

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Chaos is a script of faults drawn from the seed.
type Chaos struct {
	// For is the period during which new faults begin. Each fault ends by itself, or is healed at the end of
	// the scenario.
	For time.Duration
	// Every is the mean time between two faults.
	Every time.Duration
	// Without lists the faults to skip, by their numbers in the transcript. Skipping a fault does not change
	// the random choices of the others.
	Without map[int]bool
	// Only, if set, names the kinds of faults that are drawn.
	Only []string
	// AtLeast, if set, lengthens short faults, up to the limit of their kind.
	AtLeast time.Duration
}

// faultKind is a kind of fault or user action that Chaos can draw.
type faultKind struct {
	name   string
	weight int
	// begin injects the fault. It returns a function that ends it, or nil if there is nothing to undo.
	begin func(c *Cluster, r *rand.Rand) (undo func())
	// least and most bound the fault's duration.
	least, most time.Duration
}

func faultKinds() []faultKind {
	const s, m = time.Second, time.Minute
	return slices.Concat([]faultKind{
		{"power", 6, powerFault(false), 10 * s, 3 * m},
		{"mains", 3, powerFault(true), 20 * s, 3 * m},
		{"freeze", 5, freezeFault, 500 * time.Millisecond, 60 * s},
		{"agent", 6, agentFault, s, 2 * m},
		{"master's agent", 4, masterFault, s, 1 * m},
		{"isolate", 4, isolateFault, s, 2 * m},
		{"one way", 4, oneWayFault, s, 2 * m},
		{"deaf", 3, deafFault, s, 1 * m},
		{"partition", 4, partitionFault, s, 2 * m},
		{"loss", 3, lossFault, 5 * s, 2 * m},
		{"store of one", 5, storeFault, 2 * s, 2 * m},
		{"store of all", 2, allStoresFault, 2 * s, 1 * m},
		{"board", 6, bmcFault, 10 * s, 3 * m},
		{"boards cut", 2, bmcNetworkFault, 5 * s, 1 * m},
		{dataLost, 2, dataFault, 2 * s, 20 * s},
		{"raft disk", 3, diskFault, s, 30 * s},
		{"libvirt hangs", 4, libvirtFault, 2 * s, 2 * m},
		{"starts refused", 2, refuseFault, 5 * s, 1 * m},
		{"user", 6, userAction, s, s},
		{"migration", 4, migrationAction, s, s},
		{"new VM", 2, newVMAction, s, s},
		{"VM undefined", 2, undefineAction, s, s},
		{"maintenance", 3, maintenanceAction, 10 * s, 2 * m},
		{"VM moved", 5, moveAction, s, s},
		{"dies while a VM moves", 3, moveFault, 20 * s, 2 * m},
		{"short of memory", 3, memoryFault, 10 * s, 3 * m},
		{"hangs at a start", 3, hungStartFault, 5 * s, 3 * m},
		{"shut down", 4, shutdownAction, 20 * s, 4 * m},
		{"autostart", 3, autostartAction, s, s},
		{"I/O error", 4, pauseFault, 5 * s, 2 * m},
		{"guest hangs", 3, guestFault, 10 * s, 4 * m},
		{"all power", 1, blackoutFault, 5 * s, 1 * m},
		{"kill at a step", 5, stepFault, 5 * s, 40 * s},
	}, routineFaults(), rareFaults())
}

// Script injects random faults into the cluster for the period x.For.
func (x Chaos) Script(c *Cluster) {
	all := slices.DeleteFunc(faultKinds(), func(f faultKind) bool { return x.Only != nil && !slices.Contains(x.Only, f.name) })
	total := 0
	for _, f := range all {
		total += f.weight
	}
	if until := c.Now() + x.For; c.s.Cuts {
		c.wg.Go(func() { c.cutChaos(until) })
	}
	if until := c.Now() + x.For; c.s.SparePaths > 0 {
		c.wg.Go(func() { c.pathChaos(until) })
	}
	if until := c.Now() + x.For; c.s.GuestNetwork {
		c.wg.Go(func() { c.uplinkChaos(until) })
	}
	if until := c.Now() + x.For; c.s.StorageLeases {
		c.wg.Go(func() { c.leaseChaos(until) })
	}
	c.changeDisks(c.Now() + x.For)
	if c.s.HandStarts {
		c.startByHandUntil(c.Now() + x.For)
	}
	for end := c.Now() + x.For; c.Now() < end; {
		c.faults++
		r := rand.New(rand.NewPCG(c.s.Seed, uint64(c.faults))) // Each fault has its own generator, so that it can be skipped.
		c.Sleep(time.Duration(r.ExpFloat64() * float64(x.Every)))
		n := r.IntN(total)
		for _, f := range all {
			if n -= f.weight; n >= 0 {
				continue
			}
			if x.Without[c.faults] {
				break
			}
			c.trace.add(Event{At: c.Now(), What: Fault, Text: fmt.Sprintf("number %d: %s", c.faults, f.name)})
			undo := f.begin(c, r)
			if undo != nil {
				c.After(max(f.length(r), min(x.AtLeast, f.most)), undo)
			}
			break
		}
		c.repair()
	}
}

// length draws the duration of a fault from a log-uniform distribution.
func (f faultKind) length(r *rand.Rand) time.Duration {
	return time.Duration(float64(f.least) * math.Pow(float64(f.most)/float64(f.least), r.Float64()))
}

// Faults returns the names of all kinds of fault that Chaos can draw.
func Faults() (names []string) {
	for _, f := range faultKinds() {
		names = append(names, f.name)
	}
	return names
}

// Together returns a script that injects the named faults, each within five seconds of the previous one,
// and then waits for a minute.
func Together(names ...string) func(*Cluster) {
	return func(c *Cluster) {
		if slices.Contains(names, dataLost) {
			c.Sleep(dataLostAfter)
		}
		all := faultKinds()
		for i, name := range names {
			r := rand.New(rand.NewPCG(c.s.Seed, uint64(i)))
			f := all[slices.IndexFunc(all, func(f faultKind) bool { return f.name == name })]
			c.trace.add(Event{At: c.Now(), What: Fault, Text: "kind: " + name})
			if undo := f.begin(c, r); undo != nil {
				c.After(f.length(r), undo)
			}
			c.Sleep(time.Duration(r.Int64N(int64(5 * time.Second))))
		}
		c.Sleep(time.Minute)
	}
}

// repair simulates an operator who powers on the hosts that have been off for over 30 seconds, except
// those that a fault keeps off.
func (c *Cluster) repair() {
	for _, h := range c.hosts {
		h.mu.Lock()
		off := h.boot == "" && !h.chassis.inPOST && !h.keptOff && !h.spare.Load() && time.Since(h.offAt) > 30*time.Second
		h.mu.Unlock()
		if off {
			c.recordFault(false, h, "gets its power back from an operator")
			h.PowerOn()
		}
	}
}

func (c *Cluster) anyHost(r *rand.Rand) *Host { return c.hosts[r.IntN(len(c.hosts))] }

func (c *Cluster) anyHypervisor(r *rand.Rand) *Host { return c.hosts[r.IntN(c.s.Hosts)] }

func (c *Cluster) otherHypervisor(r *rand.Rand, than *Host) *Host {
	two := r.Perm(c.s.Hosts)
	if h := c.hosts[two[0]]; h != than {
		return h
	}
	return c.hosts[two[1]]
}

func powerFault(mains bool) func(*Cluster, *rand.Rand) func() {
	return func(c *Cluster, r *rand.Rand) func() {
		h := c.anyHost(r)
		if r.IntN(4) == 0 {
			if m := c.Master(); m != nil {
				h = m
			}
		}
		if h.Boot() == "" {
			return nil
		}
		h.keepOff(true)
		h.PowerOff(mains)
		return func() { h.keepOff(false); h.PowerOn() }
	}
}

func freezeFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHost(r)
	if h.Boot() == "" || h.frozen() {
		return nil
	}
	c.recordFault(true, h, "is frozen")
	h.Freeze(true)
	return func() { c.recordFault(false, h, "thaws"); h.Freeze(false) }
}

func agentFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHost(r)
	h.KillAgent()
	return h.StartAgent
}

func masterFault(c *Cluster, _ *rand.Rand) func() {
	h := c.Master()
	if h == nil {
		return nil
	}
	h.KillAgent()
	return h.StartAgent
}

func isolateFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHost(r)
	c.Isolate(h, true)
	return func() { c.Isolate(h, false) }
}

func oneWayFault(c *Cluster, r *rand.Rand) func() {
	a, b := c.anyHost(r), c.anyHost(r)
	if a == b {
		return nil
	}
	c.CutOneWay(a, b, true)
	return func() { c.CutOneWay(a, b, false) }
}

func deafFault(c *Cluster, r *rand.Rand) func() {
	h, inward := c.anyHost(r), r.IntN(2) == 0
	c.Deafen(h, inward, true)
	return func() { c.Deafen(h, inward, false) }
}

func partitionFault(c *Cluster, r *rand.Rand) func() {
	n := 1 + r.IntN(len(c.hosts)-1)
	var some []*Host
	for _, i := range r.Perm(len(c.hosts))[:n] {
		some = append(some, c.hosts[i])
	}
	c.Partition(some, true)
	return func() { c.Partition(some, false) }
}

func lossFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHost(r)
	c.Lossy(h, 0.02+0.28*r.Float64(), true)
	return func() { c.Lossy(h, 0, false) }
}

func anyStoreFault(r *rand.Rand) StoreFault {
	return []StoreFault{StoreHangs, StoreHangs, StoreFails, StoreSlow, StoreLags, StoreTears}[r.IntN(6)]
}

func storeFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	c.Store(h, anyStoreFault(r))
	return func() { c.Store(h, "") }
}

func allStoresFault(c *Cluster, r *rand.Rand) func() {
	c.AllStores(anyStoreFault(r))
	return func() { c.AllStores("") }
}

// bmcFault makes a BMC dead, slow or always report "on". If the hosts have outlets, it breaks an outlet
// instead half of the time. For a BMC that falsely reports "off", see lieFault.
func bmcFault(c *Cluster, r *rand.Rand) func() {
	if c.s.Supplies > 0 && r.IntN(2) == 0 {
		return outletFault(c, r)
	}
	h := c.anyHypervisor(r)
	switch r.IntN(4) {
	case 0:
		c.recordFault(true, h, "its BMC is dead")
		h.BMC.change(func(b *BMC) { b.dead = true })
	case 1:
		c.Lie(h, haven.PowerOn)
	default:
		c.SlowBMC(h, time.Duration(r.IntN(3000))*time.Millisecond, time.Duration(r.IntN(10))*time.Second,
			time.Duration(r.IntN(5000))*time.Millisecond, r.IntN(3))
	}
	return func() { c.recordFault(false, h, "its BMC works"); h.BMC.repair() }
}

func bmcNetworkFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHost(r)
	c.CutFromBMCs(h, true)
	return func() { c.CutFromBMCs(h, false) }
}

// dataLost is the kind that happens only when all agents have run for dataLostAfter.
const (
	dataLost      = "data lost"
	dataLostAfter = time.Minute
)

func dataFault(c *Cluster, r *rand.Rand) func() {
	// Raft does not tolerate the loss of a voter's disk while other voters are down or have not yet regained
	// their vote.
	h := c.anyHost(r)
	if c.Now()-c.lostAt < 2*time.Minute && c.lostAt > 0 || !c.healthyFor(dataLostAfter) {
		return nil
	}
	// Of two hosts, one that is cut off from its storage cannot get the store's vote, and only a master readmits it.
	if len(c.hosts) == 2 && slices.ContainsFunc(c.hosts, func(other *Host) bool { return other != h && other.Machine.IsCutOff(Pool) }) {
		return nil
	}
	c.lostAt = c.Now()
	h.KillAgent()
	c.recordFault(true, h, "loses its data directory")
	h.LoseData()
	return h.StartAgent
}

// healthyFor reports whether there is a master, every agent has run for at least d, no host is frozen,
// libvirt works everywhere and no network fault is active.
func (c *Cluster) healthyFor(d time.Duration) bool {
	c.mu.Lock()
	cuts := len(c.cuts)
	c.mu.Unlock()
	for _, h := range c.hosts {
		h.mu.Lock()
		well := h.agent != nil && !h.libHung && time.Since(h.agent.processRun.began) >= d
		h.mu.Unlock()
		if !well || h.frozen() || h.libvirtDown() {
			return false
		}
	}
	return cuts == 0 && c.Master() != nil
}

func diskFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHost(r)
	c.recordFault(true, h, "its Raft disk hangs")
	h.HangDisk(true)
	return func() { c.recordFault(false, h, "its Raft disk goes on"); h.HangDisk(false) }
}

func libvirtFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	c.recordFault(true, h, "its VM manager hangs")
	h.HangLibvirt(true)
	return func() { c.recordFault(false, h, "its VM manager goes on"); h.HangLibvirt(false) }
}

var errRefused = errors.New("unsupported machine type")

func refuseFault(c *Cluster, r *rand.Rand) func() {
	h := c.anyHypervisor(r)
	c.recordFault(true, h, "refuses to start VMs")
	h.Machine.Refuse(errRefused)
	return func() { c.recordFault(false, h, "starts VMs again"); h.Machine.Refuse(nil) }
}

// userAction either crashes a VM, or stops it and later starts it again on the same host.
func userAction(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	h := c.home(n)
	if h == nil || h.frozen() {
		return nil // The VM is not on exactly one responsive host.
	}
	crash := r.IntN(2) == 0
	c.emit(Event{What: User, Host: h.ID, VM: VMID(n), Text: fmt.Sprintf("ends vm%d, crash=%t", n, crash)})
	c.endsOn(h, n)
	if crash {
		h.Machine.UserStop(VMID(n), true)
		return nil
	}
	c.stopVM(h, n)
	boot := h.Boot()
	return func() { c.startAgain(h, boot, n) }
}

// endsOn relaxes the checks when VM n is about to stop in a way that Haven cannot fully observe.
func (c *Cluster) endsOn(h *Host, n int) {
	if !h.Up() {
		c.check.unseen(VMID(n))
	}
	if h.Machine.Transient(VMID(n)) { // A transient VM leaves no state that distinguishes a crash from a shutdown.
		c.vms.leaves(n)
	}
}

// startAgain simulates a user who restarts a VM on the host where it was stopped. The ledger must still
// have it there, because a user would not start a VM in the middle of its recovery.
func (c *Cluster) startAgain(h *Host, boot haven.BootID, n int) {
	if c.mayStartAgain(h, boot, n) {
		c.UserStart(h, n)
	}
}

func (c *Cluster) mayStartAgain(h *Host, boot haven.BootID, n int) bool {
	return h.bootIs(boot) && !h.frozen() && !h.libvirtDown() && len(c.World.RunsOn(VMID(n))) == 0 && c.isStoppedOn(h, boot, n)
}

// isStoppedOn reports whether the ledger has VM n as stopped and owned by the given boot of h.
func (c *Cluster) isStoppedOn(h *Host, boot haven.BootID, n int) bool {
	rests := false
	c.Ledger(func(s *ledger.State) {
		vm := s.VMs[VMID(n)]
		rests = vm != nil && vm.Phase == ledger.PhaseOwned && vm.Desired == ledger.DesiredStopped && vm.Owner == h.ID && vm.OwnerBoot == boot
	})
	return rests
}

// migrationAction simulates a manual migration, sometimes to a machine outside the cluster.
func migrationAction(c *Cluster, r *rand.Rand) func() {
	n := c.vms.any(r)
	from, to := c.home(n), c.anyHypervisor(r)
	if from == nil || from == to {
		return nil
	}
	transfer := time.Duration(500+r.IntN(8000)) * time.Millisecond
	handover := time.Duration(r.IntN(1500)) * time.Millisecond
	target, name := to.Machine, to.ID
	if r.IntN(4) == 0 && c.canReportDeparture(from) {
		target, name = c.outside, outside
		target.PowerOn()
		c.vms.leaves(n)
	}
	c.wg.Go(func() {
		if err := c.World.Migrate(VMID(n), from.Machine, target, transfer, handover); err != nil {
			c.trace.add(Event{At: c.Now(), What: User, Host: from.ID, Text: fmt.Sprintf("migration of vm%d to %s: %v", n, name, err)})
		}
	})
	return nil
}

// canReportDeparture reports whether h can announce, over the network or a store, that a VM leaves the
// cluster. If it cannot, Haven guarantees nothing: see docs/reference/limits.md.
func (c *Cluster) canReportDeparture(h *Host) bool {
	c.mu.Lock()
	cuts := len(c.cuts)
	c.mu.Unlock()
	return h.Up() && cuts == 0 && c.Master() != nil || (h.Up() || h.helperUp()) && c.check.storeWorks(h.ID)
}

// stepFault waits for a randomly chosen step, such as a commit or a power-off command, and kills the agent
// that performs it.
func stepFault(c *Cluster, r *rand.Rand) func() {
	kinds := []What{Commit, Commit, OrderSaved, StartCall, BMCOff, Call}
	kind, skip := kinds[r.IntN(len(kinds))], r.IntN(6)
	if kind != Commit && kind != Call {
		skip = 0
	}
	var left atomic.Int64
	left.Store(int64(skip) + 1)
	off := c.On(func(e Event) {
		if e.What != kind || left.Add(-1) != 0 {
			return
		}
		h := c.Host(e.Host)
		if e.By != "" {
			h = c.Host(e.By)
		}
		c.latent("an agent dies during the recovery")
		h.KillAgent()
	})
	return func() {
		off()
		for _, h := range c.hosts {
			h.mu.Lock()
			down := h.agent == nil
			h.mu.Unlock()
			if down {
				h.StartAgent()
			}
		}
	}
}
