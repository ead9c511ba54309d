package recovery

import (
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// Outlook is what the planner is told when it is asked what failures of hosts would
// do: the same as at a real restart, with the VMs that run now.
type Outlook struct {
	Hosts []vmrestart.PlanHost
	// VMs are those that run or are being started, and Last is where.
	VMs    []vmrestart.PlanVM
	Limits vmrestart.PlanLimits
	// StartsTotal is the most starts in flight in the whole cluster; 0: no limit.
	StartsTotal int
	// Waits is how many VMs have no host already.
	Waits int
}

// Look describes the cluster as it is.
func Look(s *ledger.State, in Input, cfg Config) Outlook {
	o := Outlook{Hosts: Candidates(s, in, cfg), Limits: cfg.Limits, StartsTotal: cfg.StartsTotal}
	o.VMs = make([]vmrestart.PlanVM, 0, len(s.VMs))
	lacking := hostsLacking(in)
	for _, id := range s.VMIDs() {
		vm := s.VMs[id]
		switch {
		case vm.Desired != ledger.DesiredRunning || vm.Passenger:
		case vm.Phase == ledger.PhaseFreed:
			o.Waits++
		default:
			want := Wanted(s, vm, cfg)
			want.Lacks = withFirmware(unmetBy(vm, lacking, in), s, vm)
			o.VMs = append(o.VMs, want)
		}
	}
	return o
}

// Survives plans for the failure of any r hosts at once. VMs whose policy allows only their
// own host are left aside: their owner does not want them to fail over.
func (o Outlook) Survives(r int) vmrestart.Survival {
	if r == 1 && len(o.Hosts) > 0 && len(o.Unplaced()) == 0 {
		return vmrestart.Survival{Failures: 1, Cases: len(o.Hosts), Tried: len(o.Hosts)}
	}
	vms := slices.Clone(o.VMs)
	for i := range vms {
		if Pinned(vms[i]) {
			vms[i].Priority = haven.PriorityOff
		}
	}
	return vmrestart.Survives(o.Hosts, vms, o.Limits, r)
}

// Tied counts the VMs that may run on their host only.
func (o Outlook) Tied() (n int) {
	for _, vm := range o.VMs {
		if tied(vm) {
			n++
		}
	}
	return n
}

func tied(vm vmrestart.PlanVM) bool { return len(vm.Allowed) == 1 && vm.Allowed[0] == vm.Last }

// Pinned reports whether a VM's policy, and not an obstacle, keeps it on its host.
func Pinned(vm vmrestart.PlanVM) bool { return tied(vm) && vm.AllowedWhy == "" }

// Forecast is what the failure of hosts would do.
type Forecast struct {
	// Placed has an answer for each VM that runs on the hosts now.
	Placed []vmrestart.Placement
	// Runs is how long after the proof that the hosts are dead each VM runs again.
	Runs map[haven.VMID]time.Duration
}

// Forecast plans for the failure of the given hosts at once. One start takes so long
// as given.
func (o Outlook) Forecast(s *ledger.State, failed []haven.HostID, start time.Duration) Forecast {
	f := Forecast{Placed: vmrestart.PlanFailure(o.Hosts, o.VMs, o.Limits, failed)}
	phase := map[haven.VMID]vmrestart.WavePhase{}
	for _, vm := range o.VMs {
		phase[vm.ID] = vmrestart.WaveRunning
	}
	for _, p := range f.Placed {
		phase[p.VM] = vmrestart.WaveQueued
		if p.Hold == haven.HoldActionNone {
			phase[p.VM] = vmrestart.WaveAbsent
		}
	}
	waves := make([]vmrestart.WaveVM, 0, len(s.VMs))
	for _, id := range s.VMIDs() {
		vm := s.VMs[id]
		p := s.PolicyOf(vm)
		w := vmrestart.WaveVM{ID: id, Name: vm.Name, Priority: p.Priority, After: p.StartAfter, Phase: vmrestart.WaveAbsent}
		if known := phase[id]; known != "" {
			w.Phase = known
		}
		waves = append(waves, w)
	}
	f.Runs = vmrestart.StartTimes(waves, f.Placed, vmrestart.StartPace{PerHost: o.Limits.StartsPerHost, Total: o.StartsTotal, Took: start})
	return f
}
