package recovery

import (
	"fmt"
	"maps"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// Admission describes the cluster without and with one start by hand. The zero value admits it.
type Admission struct{ before, after Outlook }

// Admit prepares the admission check of a start by hand. A VM that is meant to run already, such as
// one that waits for its failover, is always admitted.
func Admit(s *ledger.State, in Input, cfg Config, c ledger.Claim) Admission {
	if vm := s.VMs[c.VM]; vm != nil && vm.Desired == ledger.DesiredRunning {
		return Admission{}
	}
	trial := *s
	trial.Claims = map[haven.VMID]ledger.Claim{}
	maps.Copy(trial.Claims, s.Claims)
	delete(trial.Claims, c.VM)
	before := lookWithClaims(&trial, in, cfg)
	trial.Claims[c.VM] = c
	return Admission{before, lookWithClaims(&trial, in, cfg)}
}

// lookWithClaims is Look with the VMs that are being started by hand and will be protected.
func lookWithClaims(s *ledger.State, in Input, cfg Config) Outlook {
	o := Look(s, in, cfg)
	for _, id := range slices.Sorted(maps.Keys(s.Claims)) {
		c, known := s.ClaimOn(id), s.VMs[id]
		if c.Host == "" || mayRun(s, known) || known == nil && chosen(s, cfg.ProtectAll, id, false) != "" {
			continue
		}
		vm := ledger.VM{ID: id}
		if known != nil {
			vm = *known
		}
		vm.Name, vm.Owner, vm.MemoryMiB, vm.VCPUs = c.Name, c.Host, c.MemoryMiB, c.VCPUs
		o.VMs = append(o.VMs, Wanted(s, &vm, cfg))
	}
	return o
}

// Shortage says which VM would lack room after that many host failures because of the start. It
// returns "" if the start makes nothing worse.
func (a Admission) Shortage(failures int) string {
	if failures == 0 || len(a.after.Hosts) == 0 {
		return ""
	}
	after := a.after.Survives(failures)
	if after.Lost == 0 {
		return ""
	}
	before := a.before.Survives(failures)
	for _, loss := range after.Worst {
		i := slices.IndexFunc(before.Worst, func(l vmrestart.Loss) bool { return slices.Equal(l.Hosts, loss.Hosts) })
		if i >= 0 && loss.MissingMiB <= before.Worst[i].MissingMiB {
			continue
		}
		for _, left := range loss.Left {
			if left.Hold == haven.HoldCapacity {
				vm := a.after.VMs[slices.IndexFunc(a.after.VMs, func(vm vmrestart.PlanVM) bool { return vm.ID == left.VM })]
				return fmt.Sprintf("there would be no room for %s if %s failed (restart.host_failures is %d)", vm.Name, plain.Join(loss.Hosts), failures)
			}
		}
	}
	return ""
}
