package sim

import (
	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// emptiedRule is the state of the checks about a host that stops its guests in a shutdown. Its VMs may restart without
// a proof, but only those that really ended (P1), and Haven must leave its power alone (P12).
type emptiedRule struct {
	// unended has the runs of VMs that no stop or migration has ended. A loss of power does not count: no heartbeat can show it.
	unended map[vmInBoot]bool
	// boots has the latest boot of each host, if its helper's last heartbeat is on every store and lists no VM.
	boots map[haven.HostID]haven.BootID
}

// vmInBoot is a VM in one boot of a host.
type vmInBoot struct {
	vm   haven.VMID
	boot haven.BootID
}

func newEmptiedRule() emptiedRule {
	return emptiedRule{unended: map[vmInBoot]bool{}, boots: map[haven.HostID]haven.BootID{}}
}

// noteEmptied records that a boot has left the evidence that it stopped its guests.
func (k *checker) noteEmptied(host haven.HostID, boot haven.BootID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.emptied.boots[host] = boot
}

// followEmptied sees every event.
func (k *checker) followEmptied(e Event) {
	r := &k.emptied
	switch world.Kind(e.What) {
	case world.VMRuns:
		r.unended[vmInBoot{e.VM, e.Boot}] = true
	case world.VMEnds, world.VMLeaves:
		delete(r.unended, vmInBoot{e.VM, e.Boot})
	case world.PowerOn:
		delete(r.boots, e.Host)
	default:
	}
	cmd, frees := e.Command.(ledger.FreeVM)
	if frees && e.Refused == nil && cmd.By == ledger.FreedByHostShutdown && r.unended[vmInBoot{cmd.VM, cmd.Boot}] {
		k.broken("P1", "%s was freed on a last heartbeat of %s, which had not stopped it", shortVM(cmd.VM), cmd.Host)
	}
}

// checkNotEmptied checks a power-off that Haven has decided on by itself. One of Haven's own migrations that the
// shutdown interrupted still needs a proof.
func (k *checker) checkNotEmptied(e Event, by authority) {
	boot := k.emptied.boots[e.Host]
	if boot == "" || boot != k.joined[e.Host] || by.ledger == nil {
		return
	}
	migrating := false
	by.ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, vm := range s.VMs {
			migrating = migrating || vm.Owner == e.Host && vm.OpenMigration() != nil
		}
	})
	if !migrating {
		k.broken("P12", "%s fenced %s, whose last heartbeat shows that it stopped its guests", e.By, e.Host)
	}
}
