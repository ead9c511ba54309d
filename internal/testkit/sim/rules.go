package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// rule is the policy in a VM's definition. The checker uses this copy, so that it does not depend on the
// agents' parser.
type rule struct {
	priority haven.Priority
	allowed  []haven.HostID
	// apart and together name strict groups.
	apart, together string
	after           int // the VM that it starts after; 0: none
	// ioError and heartbeat are the responses to an I/O error and to a hung guest.
	ioError, heartbeat string
}

// afterTimeout is how long a VM waits at most for the one that it starts after.
const afterTimeout = time.Minute

// drawRules gives the initial VMs random policies. These can always be satisfied once all hosts are
// healthy, so a VM that still waits then indicates a bug.
func (c *Cluster) drawRules() {
	var some []int
	if c.s.Rules {
		some = c.rng.Perm(c.s.VMs)
	}
	pick := func() int { n := some[0]; some = some[1:]; return n + 1 }
	for _, group := range []rule{{apart: "apart"}, {together: "together"}} {
		if len(some) >= 2 {
			c.rules[VMID(pick())], c.rules[VMID(pick())] = group, group
		}
	}
	if len(some) > 0 {
		hosts := c.rng.Perm(c.s.Hosts)[:2]
		c.rules[VMID(pick())] = rule{allowed: []haven.HostID{c.hosts[hosts[0]].ID, c.hosts[hosts[1]].ID}}
	}
	if c.s.StartAfter {
		for n := 1; n+c.s.Hosts <= c.s.VMs; n++ { // Both are on one host at first.
			r := c.rules[VMID(n)]
			r.after = n + c.s.Hosts
			c.rules[VMID(n)] = r
		}
	}
	for n := range c.s.VMs {
		r := c.rules[VMID(n+1)]
		r.priority = haven.Priorities()[c.rng.IntN(5)] // not off
		r.ioError = []string{"report", "resume", "restart"}[c.rng.IntN(3)]
		r.heartbeat = []string{"off", "reset", "restart"}[c.rng.IntN(3)]
		c.rules[VMID(n+1)] = r
	}
}

// definition returns the domain XML of the n-th VM.
func (c *Cluster) definition(n int) []byte {
	xml := c.onDatastore(world.XML(VMID(n), fmt.Sprintf("vm%d", n), vmMiB), n)
	xml = c.World.WithNewestDisk(VMID(n), c.withRequirements(c.withCutDisks(xml, n), n))
	r, ok := c.rules[VMID(n)]
	if !ok {
		return xml
	}
	var in strings.Builder
	for _, h := range r.allowed {
		fmt.Fprintf(&in, "<allow host='%s'/>", h)
	}
	if r.apart != "" {
		fmt.Fprintf(&in, "<group name='%s' rule='keep-apart' strength='strict'/>", r.apart)
	}
	if r.together != "" {
		fmt.Fprintf(&in, "<group name='%s' rule='keep-together' strength='strict'/>", r.together)
	}
	if r.after > 0 {
		ready := []haven.Readiness{haven.ReadyRunning, haven.ReadyAgent, "tcp:22"}[(n-1)%3]
		fmt.Fprintf(&in, "<start-after vm='%s' ready='%s' timeout='%d'/>", VMID(r.after), ready, int(afterTimeout.Seconds())) // Names change.
	}
	return world.WithMetadata(xml, fmt.Sprintf("<haven xmlns='https://github.com/haven-ha/haven/xmlns/policy/1' priority='%s' io-error='%s' heartbeat='%s'>%s</haven>",
		r.priority, r.ioError, r.heartbeat, in.String()))
}

// moveKeepsRules checks a new migration against the VM's policy. It ignores keep-together groups, because
// their members migrate one at a time.
func (k *checker) moveKeepsRules(by haven.HostID, cmd ledger.BeginMigration) {
	a, to, mine := k.c.Host(by).Agent(), cmd.Migration.To, k.c.rules[cmd.VM]
	if a == nil {
		return
	}
	if len(mine.allowed) > 0 && !slices.Contains(mine.allowed, to) {
		k.broken("RULE", "%s moves to %s, and may run on %v only", shortVM(cmd.VM), to, mine.allowed)
	}
	a.Ledger().View(func(s *ledger.State, _ ledger.Position) {
		for id, vm := range s.VMs {
			keptApart := id != cmd.VM && mine.apart != "" && mine.apart == k.c.rules[id].apart
			if keptApart && vm.Owner == to && k.countsOnOwner(vm) {
				k.broken("RULE", "%s moves to %s, where %s is, and both are kept apart", shortVM(cmd.VM), to, shortVM(id))
			}
		}
	})
}

// countsOnOwner reports whether the group rules apply to a VM on the host that the ledger names. They do not if the VM
// has in fact left that host, and stays on record there only until the other hosts have answered.
func (k *checker) countsOnOwner(vm *ledger.VM) bool {
	if vm.Phase == ledger.PhaseFreed || vm.Desired != ledger.DesiredRunning {
		return false
	}
	sought := vm.Phase == ledger.PhaseOwned && vm.Hold.Reason == haven.HoldMigrating && !vm.InAnyMigration()
	return !sought || slices.Contains(k.c.World.RunsOn(vm.ID), vm.Owner)
}

// mustBeAwaited reports whether Haven is still to start a VM, so that those that start after it
// must wait. One that needs an operator is not awaited.
func mustBeAwaited(vm *ledger.VM) bool {
	needsOperator := vm.GaveUp != nil || vm.Hold.Reason == haven.HoldRunsTwice
	return vm.Phase != ledger.PhaseOwned && vm.Desired == ledger.DesiredRunning && !needsOperator
}

// runsUnrecorded reports whether a VM runs although the ledger has it waiting, as after a start by hand.
func (k *checker) runsUnrecorded(vm *ledger.VM) bool {
	now := k.c.Now()
	return vm.Phase == ledger.PhaseFreed && k.uptime.ranUntil(vm.ID, now) >= now
}

// orderKeepsRules checks a newly committed order against the VM's policy and desired state.
func (k *checker) orderKeepsRules(by haven.HostID, cmd ledger.CommitOrder) {
	o := cmd.Order
	a := k.c.Host(by).Agent()
	if a == nil {
		return
	}
	mine := k.c.rules[o.VM]
	if len(mine.allowed) > 0 && !slices.Contains(mine.allowed, o.Target) {
		k.broken("RULE", "%s is ordered to %s, and may run on %v only", shortVM(o.VM), o.Target, mine.allowed)
	}
	a.Ledger().View(func(s *ledger.State, _ ledger.Position) {
		if vm := s.VMs[o.VM]; vm != nil && vm.Epoch == o.Epoch && vm.Desired != ledger.DesiredRunning {
			k.broken("RULE", "%s is ordered to %s, and its user stopped it", shortVM(o.VM), o.Target)
		}
		if vm, first := s.VMs[o.VM], s.VMs[VMID(mine.after)]; mine.after > 0 && vm != nil && first != nil && vm.Epoch == o.Epoch &&
			mustBeAwaited(first) && !k.runsUnrecorded(first) && cmd.At.Sub(vm.QueuedAt) < afterTimeout {
			k.broken("RULE", "%s is ordered %s after it was queued, and vm%d, after which it starts, is %s", shortVM(o.VM), cmd.At.Sub(vm.QueuedAt), mine.after, first.Phase)
		}
		for id, vm := range s.VMs {
			theirs := k.c.rules[id]
			if id == o.VM || !k.countsOnOwner(vm) {
				continue
			}
			switch {
			case mine.apart != "" && mine.apart == theirs.apart && vm.Owner == o.Target:
				k.broken("RULE", "%s is ordered to %s, where %s is, and both are kept apart", shortVM(o.VM), o.Target, shortVM(id))
			case mine.together != "" && mine.together == theirs.together && vm.Owner != o.Target:
				k.broken("RULE", "%s is ordered to %s, and %s, with which it is kept, is on %s", shortVM(o.VM), o.Target, shortVM(id), vm.Owner)
			}
		}
	})
}
