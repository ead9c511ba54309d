package master

import (
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/storagebeat"
)

// bootClaim is a new boot ID that appears under a host's name, while the boot that the ledger has for that host is
// not known to have ended. Either the host has rebooted, or another machine is using its name.
type bootClaim struct {
	host    haven.HostID
	boot    haven.BootID
	machine storagebeat.Machine
	// origin helps an operator to find the machine. It is empty if the boot was seen only in heartbeats.
	origin string
}

// oldBoot is what the master has observed of the registered boot.
type oldBoot struct {
	// active is set if it reported or wrote a heartbeat within the last quiet period.
	active bool
	// overlap is how long it has been active beside the claim, without a break.
	overlap time.Duration
	// departures is set if its heartbeats show a migration that the ledger lacks.
	departures bool
}

// bootResult is the decision about a claim. The zero value accepts it as a reboot.
type bootResult struct {
	wait       bool   // too early to tell
	refused    string // why it is another machine
	concurrent bool   // see ledger.Impostor
}

func (r bootResult) accepted() bool { return r == bootResult{} }

// concurrentAfter is the number of quiet periods for which both boots must be active to count as two machines. The
// delayed writes of a boot that has ended stop sooner.
const concurrentAfter = 3

// evaluateBoot decides whether a claim is a reboot of h (P2). waiting is the time since the claim was first seen.
// quiet is the quiet period: how long the registered boot must be silent before it counts as ended.
func evaluateBoot(h *ledger.Host, c bootClaim, old oldBoot, waiting, quiet time.Duration) bootResult {
	same, hasVMs := c.machine.Same(storagebeat.MachineOf(h.UUID, h.State)), h.Role != haven.RoleWitness
	switch {
	case hasVMs && same == haven.No && h.UUID != "" && c.machine.UUID != 0:
		return bootResult{refused: "its system UUID is not the registered one, " + h.UUID}
	case hasVMs && same != haven.Yes:
		return bootResult{refused: "it has a different data directory, and no system UUID shows that it is the same machine"}
	case old.overlap >= concurrentAfter*quiet, hasVMs && h.HasImpostor(ledger.Impostor{Boot: c.boot, Concurrent: true}):
		return bootResult{refused: "it was running at the same time as the registered machine", concurrent: true}
	}
	// Also wait briefly if a VM has migrated away and the ledger does not know yet. Recovery can record that migration
	// only while the VM still belongs to the old boot (P1).
	return bootResult{wait: old.active || (old.departures && waiting < quiet)}
}
