package predict

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/recovery/failover"
	"github.com/haven-ha/haven/internal/recovery/hostcheck"
)

// addHealth adds what is known about each host's storage and helper.
func (pl *Planner) addHealth(m *master.Term, hosts []failover.Host) {
	health := make(map[haven.HostID]*failover.Health, len(hosts))
	for i := range hosts {
		h := &hosts[i]
		if !m.LastInput().Hosts[h.ID].Connected {
			continue // Its last answers are out of date.
		}
		health[h.ID] = &h.Health
		_, h.Health.HelperDown = pl.helpersDown.Load(h.ID)
		h.Health.Unguarded = pl.startGuardProblem(h.ID)
		if rep := pl.d.Evidence.ReportOf(h.ID); rep != nil {
			h.Health.Stores = rep.Observer.Stores
			h.Health.BadFile = rep.Settings.BadFile
		}
	}
	for _, p := range m.ProtectProblems() {
		if h := health[p.Host]; h != nil && p.Endangers {
			h.ProtectProblems = append(h.ProtectProblems, p)
		}
	}
	for _, a := range m.Assessed() {
		vm := failover.VM{Name: a.Name}
		if h := health[a.Owner]; h != nil {
			if a.OwnStorage.Problem != "" {
				h.OwnStorage = withVM(h.OwnStorage, a.OwnStorage, vm)
			}
			if a.Overdue {
				h.Overdue = append(h.Overdue, vm)
			}
		}
		for _, p := range a.Searches {
			if h := health[p.Host]; h != nil {
				h.AddSearch(p.Folder)
			}
		}
		for _, p := range a.Storage {
			switch h := health[p.Host]; {
			case h == nil:
			case !p.Missing, p.Unmounted:
				h.OtherStorage = withVM(h.OtherStorage, p.NeedCheck, vm)
			case a.State == client.FailoverReady: // If the VM is not ready, the disk may be local, and readiness blames the VM instead.
				h.MissingDisks = append(h.MissingDisks, vm)
			}
		}
	}
}

func withVM(faults map[haven.NeedCheck][]failover.VM, fault haven.NeedCheck, vm failover.VM) map[haven.NeedCheck][]failover.VM {
	if faults == nil {
		faults = map[haven.NeedCheck][]failover.VM{}
	}
	faults[fault] = append(faults[fault], vm)
	return faults
}

// startGuardProblem returns why a host's start guard does not work, if it should be enforced.
func (pl *Planner) startGuardProblem(id haven.HostID) (problem string) {
	if pl.d.Config.Current().Restart.StartGuard != config.GuardEnforce {
		return ""
	}
	pl.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[id]; h != nil && h.Guard.Boot == h.Boot {
			problem = h.Guard.Problem
		}
	})
	return problem
}

// markFailingStorage sets StorageFails for the stranded VMs. A host that has lost its heartbeat stores takes no
// VMs, so that concerns all of them.
func markFailingStorage(stranded map[haven.HostID][]failover.VM, assessed map[haven.VMID]hostcheck.Assessment, in *recovery.Input) {
	storeLost, failing := false, map[string]bool{}
	for _, view := range in.Hosts {
		storeLost = storeLost || view.Verdict == haven.VerdictStorageLost
	}
	for id, a := range assessed {
		if len(stranded[a.Owner]) == 0 {
			continue
		}
		owner := in.Hosts[a.Owner]
		info, _ := owner.LastInventory().Find(id)
		requestsFail := slices.ContainsFunc(owner.DiskFaults, func(f haven.DiskFault) bool { return f.VM == id })
		if a.StorageFails() || requestsFail || info.StateClass() == haven.ClassIOError {
			failing[a.Name] = true
		}
	}
	for _, vms := range stranded {
		for i := range vms {
			vms[i].StorageFails = storeLost || failing[vms[i].Name]
		}
	}
}
