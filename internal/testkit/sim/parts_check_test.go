package sim_test

import (
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/sim"
	"github.com/haven-ha/haven/internal/testkit/world"
)

const (
	// firstMigrationWithin is how long after its fault the first VM may begin to leave a failing host.
	firstMigrationWithin = 90 * time.Second
	// partsAreKnownAfter is how long a master needs to read every part once.
	partsAreKnownAfter = 45 * time.Second
)

var (
	inletHeat = sim.BMCPart(haven.PartTemperature, "Inlet")
	cpuHeat   = sim.BMCPart(haven.PartTemperature, "CPU")
	firstFan  = sim.BMCPart(haven.PartFan, "Fan 1")
	firstPSU  = sim.BMCPart(haven.PartPowerSupply, "PSU 1")
	ownMemory = sim.KernelPart(haven.PartMemory, "mc0")
	ownDisk   = sim.KernelPart(haven.PartSystemDisk, "sda")
	// emptyHeader is a fan connector without a fan.
	emptyHeader = sim.BMCPart(haven.PartFan, "Fan 9")
)

// partCheck compares the migrations that Haven makes because of hardware with what the script has done to the parts.
type partCheck struct {
	*desk
	stop func()

	mu sync.Mutex
	// failing has the hosts whose sensors give a reason to empty them.
	failing map[haven.HostID]bool
	// leaving has the source of each such migration that is under way, and begun all of them.
	leaving map[haven.VMID]haven.HostID
	begun   []hardwareMove
}

type hardwareMove struct {
	vm       haven.VMID
	from, to haven.HostID
	at       time.Duration
}

func (d *desk) checkParts() *partCheck {
	k := &partCheck{desk: d, failing: map[haven.HostID]bool{}, leaving: map[haven.VMID]haven.HostID{}}
	k.stop = d.On(k.note)
	return k
}

func (k *partCheck) note(e sim.Event) {
	if e.What != sim.Commit || e.Refused != nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	switch c := e.Command.(type) {
	case ledger.BeginMigration:
		if c.Migration.Request.Cause == ledger.MoveHardware {
			k.noteMove(hardwareMove{c.VM, c.Migration.From, c.Migration.To, e.At})
		}
	case ledger.EndMigration:
		delete(k.leaving, c.VM)
	case ledger.MoveVM:
		delete(k.leaving, c.VM)
	case ledger.CommitOrder:
		delete(k.leaving, c.Order.VM)
	}
}

func (k *partCheck) noteMove(m hardwareMove) {
	if !k.failing[m.from] {
		k.Broken("%s leaves %s, whose sensors give no reason for that", m.vm, m.from)
	}
	for vm, from := range k.leaving {
		if from != m.from {
			k.Broken("%s leaves %s while %s leaves %s", m.vm, m.from, vm, from)
		}
	}
	k.leaving[m.vm] = m.from
	k.begun = append(k.begun, m)
}

// mayEmpty says whether Haven has a reason to empty a host from now on.
func (k *partCheck) mayEmpty(h *sim.Host, may bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.failing[h.ID] = may
}

// fail makes parts read critical that are a reason to empty their host.
func (k *partCheck) fail(h *sim.Host, parts ...sim.Part) {
	k.mayEmpty(h, true)
	for _, p := range parts {
		h.SetPart(p, haven.PartCritical)
	}
}

func (k *partCheck) moves() []hardwareMove {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.begun)
}

// undisturbed runs a script, in which no VM may stop or start, and no host may get a power command.
func (k *partCheck) undisturbed(script func()) {
	harm := func() [4]int {
		return [...]int{k.Count(sim.What(world.VMEnds)), k.Count(sim.StartCall), k.Count(sim.BMCOff), k.Count(sim.BMCOn)}
	}
	before := harm()
	script()
	if after := harm(); after != before {
		k.Broken("the counts of VMs that ended, starts, power-offs and power-ons went from %v to %v", before, after)
	}
}

// untilEmpty waits until no VM is on these hosts, and the ledger knows that.
func (k *partCheck) untilEmpty(limit time.Duration, hosts ...*sim.Host) {
	k.Until("empty hosts", limit, func() bool {
		k.mu.Lock()
		open := len(k.leaving)
		k.mu.Unlock()
		return open == 0 && !slices.ContainsFunc(hosts, func(h *sim.Host) bool { return len(h.Machine.Present()) > 0 })
	})
}

// hardwareOf returns the ledger's record of a host's parts.
func (d *desk) hardwareOf(h *sim.Host) (hw ledger.Hardware) {
	d.Ledger(func(s *ledger.State) { hw = s.Hosts[h.ID].Hardware })
	return hw
}

// heatRoom lets the hosts pass their warning thresholds one after another, each apart after the last. Each becomes
// critical shortly after its warning.
func (d *desk) heatRoom(hosts []*sim.Host, apart time.Duration) {
	for i, h := range hosts {
		if i > 0 {
			d.Sleep(apart)
		}
		h.SetPart(inletHeat, haven.PartWarning)
		d.After(5*time.Second, func() {
			h.SetPart(inletHeat, haven.PartCritical)
			h.SetPart(cpuHeat, haven.PartCritical)
		})
	}
	d.Sleep(10 * time.Second)
}
