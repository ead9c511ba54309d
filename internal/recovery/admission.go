package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/vmrestart"
)

// Admission describes the cluster without and with one start. The zero value admits it.
type Admission struct {
	vm            haven.VMID
	host          haven.HostID // empty if Haven chooses it
	before, after pendingOutlook
}

// pendingOutlook is an Outlook, and the VMs that Haven has yet to place.
type pendingOutlook struct {
	Outlook
	waiting []vmrestart.PlanVM
}

// Shortage is a failed admission check. The zero value means that there is room.
type Shortage struct {
	Host haven.HostID // where the VM would start
	Why  string
}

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
	before := lookWithStarts(&trial, in, cfg)
	trial.Claims[c.VM] = c
	return Admission{c.VM, c.Host, before, lookWithStarts(&trial, in, cfg)}
}

// AdmitStopped prepares the admission check of "haven vm start". It admits what the ledger will
// reject, because the ledger's reason is the useful one.
func AdmitStopped(s *ledger.State, in Input, cfg Config, id haven.VMID) Admission {
	vm := s.VMs[id]
	if !vm.IsStopped() || s.ClaimOn(id).Host != "" {
		return Admission{}
	}
	before := lookWithStarts(s, in, cfg)
	want := Wanted(s, vm, cfg)
	want.Lacks = unmetBy(vm, hostsLacking(in), in)
	after := pendingOutlook{before.Outlook, append(slices.Clone(before.waiting), want)}
	after.Hosts = Candidates(withStartRequest(s, vm), in, cfg)
	return Admission{vm: id, before: before, after: after}
}

// Stranded reports whether a protected VM was stopped in a boot of its host that is over. vm may be nil.
func Stranded(s *ledger.State, vm *ledger.VM) bool {
	return vm != nil && !vm.Passenger && vm.Phase == ledger.PhaseOwned && vm.Desired != ledger.DesiredRunning && !s.Boots(vm.Owner, vm.OwnerBoot)
}

// lookWithStarts is Look with the VMs that wait for Haven to start them, and those that are being
// started by hand and will be protected.
func lookWithStarts(s *ledger.State, in Input, cfg Config) pendingOutlook {
	o, lacking := pendingOutlook{Outlook: Look(s, in, cfg)}, hostsLacking(in)
	for _, id := range s.VMIDs() {
		if vm := s.VMs[id]; vm.Phase == ledger.PhaseFreed && vm.GaveUp == nil && !s.Kept(vm) && s.ClaimOn(id).Host == "" {
			want := Wanted(s, vm, cfg)
			want.Lacks = unmetBy(vm, lacking, in)
			o.waiting = append(o.waiting, want)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.Claims)) {
		c, known := s.ClaimOn(id), s.VMs[id]
		if c.Host == "" || mayRun(s, known) || known == nil && whyNotSelected(s, cfg.ProtectAll, id, false) != "" {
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

// placed returns the outlook once the waiting VMs that find a host run there.
func (p pendingOutlook) placed() Outlook {
	o, limits := p.Outlook, p.Limits
	o.Hosts, o.VMs, limits.StartsPerHost = slices.Clone(o.Hosts), slices.Clip(o.VMs), math.MaxInt
	for i, at := range vmrestart.Plan(p.waiting, p.Hosts, limits) {
		if at.Host == "" {
			continue
		}
		vm, h := p.waiting[i], &o.Hosts[slices.IndexFunc(o.Hosts, func(h vmrestart.PlanHost) bool { return h.ID == at.Host })]
		if !slices.Contains(h.Returning, vm.ID) {
			h.FreeMiB -= min(h.FreeMiB, vm.MemoryMiB+vm.OverheadMiB)
			h.VCPUs += vm.VCPUs
		}
		vm.Last = at.Host
		o.VMs = append(o.VMs, vm)
	}
	return o
}

func (o Outlook) plannedVM(id haven.VMID) (vm vmrestart.PlanVM) {
	if i := slices.IndexFunc(o.VMs, func(vm vmrestart.PlanVM) bool { return vm.ID == id }); i >= 0 {
		vm = o.VMs[i]
	}
	return vm
}

// Shortage says which VM would lack room after that many host failures because of the start. It
// returns the zero value if the start makes nothing worse.
func (a Admission) Shortage(failures int) Shortage {
	if failures == 0 || len(a.after.Hosts) == 0 {
		return Shortage{}
	}
	without, with := a.before.placed(), a.after.placed()
	host := cmp.Or(a.host, with.plannedVM(a.vm).Last)
	for _, vm := range without.VMs[len(a.before.VMs):] {
		if with.plannedVM(vm.ID).ID == "" {
			return Shortage{host, fmt.Sprintf("there would be no room for %s, which is waiting to start", vm.Name)}
		}
	}
	after := with.Survives(failures)
	if after.Lost == 0 {
		return Shortage{}
	}
	before := without.Survives(failures)
	for _, loss := range after.Worst {
		i := slices.IndexFunc(before.Worst, func(l vmrestart.Loss) bool { return slices.Equal(l.Hosts, loss.Hosts) })
		if i >= 0 && loss.MissingMiB <= before.Worst[i].MissingMiB {
			continue
		}
		for _, left := range loss.Left {
			if left.Hold == haven.HoldCapacity {
				name := with.plannedVM(left.VM).Name
				return Shortage{host, fmt.Sprintf("there would be no room for %s if %s failed (restart.host_failures is %d)", name, plain.Join(loss.Hosts), failures)}
			}
		}
	}
	return Shortage{}
}
