package hostcheck

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/internal/sys/fileid"
	"github.com/haven-ha/haven/vmrestart"
)

// Assessment says whether one VM could start on another host, leaving free memory aside.
type Assessment struct {
	Name     string
	Owner    haven.HostID
	State    client.FailoverState
	Problems []client.FailoverProblem
	// LocalDisk is a disk that no other host has, if there is one.
	LocalDisk string
	// Overdue means that the VM is still unchecked after the other hosts' answers have been awaited for a minute.
	Overdue bool
	// OwnStorage has a Problem if the VM's storage does not work on the host that runs the VM, or if the storage test
	// there has had no result for a minute.
	OwnStorage haven.NeedCheck
	// Storage lists the other hosts that cannot use its disks.
	Storage []StorageProblem
	// Searches lists where the search for newer overlays of its disks is not known to finish.
	Searches []SearchProblem

	checked []haven.HostID          // its owner, and then the hosts that meet every need
	lacks   map[haven.HostID]string // hosts that do not, or could not tell, with the reason
}

// StorageProblem is why a host cannot use a VM's disks.
type StorageProblem struct {
	haven.NeedCheck
	Host haven.HostID
	// Missing means that a disk is not there, as opposed to a fault of its storage.
	Missing bool
	// SharedFile means that the Missing disk is known to be on a shared file system.
	SharedFile bool
}

// StorageFails reports whether some host cannot use the VM's disks, for another reason than that they may be local.
func (a Assessment) StorageFails() bool {
	return a.OwnStorage.Problem != "" || slices.ContainsFunc(a.Storage, func(p StorageProblem) bool { return !p.Missing || p.Unmounted || p.SharedFile })
}

// assessed is the latest result of Assess, with its arguments.
type assessed struct {
	reusable bool
	at       ledger.Position
	views    map[haven.HostID]hostView
	vms      map[haven.VMID]Assessment
}

// hostView is the part of a recovery.HostView that assessments depend on.
type hostView struct {
	connected    bool
	capabilities haven.HostCapabilities
}

// Assess returns an Assessment for each protected VM that is to run. The caller must not modify them.
func (sv *Survey) Assess(s *ledger.State, at ledger.Position, hosts map[haven.HostID]recovery.HostView) map[haven.VMID]Assessment {
	views := viewsOf(hosts)
	sv.mu.Lock()
	defer sv.mu.Unlock()
	if last := sv.assessed; last.reusable && last.at == at && reflect.DeepEqual(last.views, views) {
		return last.vms
	}
	targets := newTargets(s)
	all := make(map[haven.VMID]Assessment, len(s.VMs))
	sv.assessed = assessed{reusable: true, at: at, views: views, vms: all}
	for _, vm := range s.VMs {
		if isAssessed(vm) {
			all[vm.ID] = sv.assess(s, vm, targets.of(vm), views)
		}
	}
	return all
}

// AssessOne returns the entry that Assess would have for one VM, if any.
func (sv *Survey) AssessOne(s *ledger.State, id haven.VMID, hosts map[haven.HostID]recovery.HostView) (_ Assessment, found bool) {
	vm := s.VMs[id]
	if vm == nil || !isAssessed(vm) {
		return Assessment{}, false
	}
	sv.mu.Lock()
	defer sv.mu.Unlock()
	return sv.assess(s, vm, newTargets(s).of(vm), viewsOf(hosts)), true
}

func isAssessed(vm *ledger.VM) bool { return vm.Desired == ledger.DesiredRunning && !vm.Unprotected }

func viewsOf(hosts map[haven.HostID]recovery.HostView) map[haven.HostID]hostView {
	views := make(map[haven.HostID]hostView, len(hosts))
	for id := range hosts {
		views[id] = hostView{hosts[id].Connected, hosts[id].Capabilities}
	}
	return views
}

func (sv *Survey) assess(s *ledger.State, vm *ledger.VM, targets []haven.HostID, views map[haven.HostID]hostView) Assessment {
	a := Assessment{Name: vm.Name, Owner: vm.Owner, checked: []haven.HostID{vm.Owner}}
	ownerReports := vm.Phase == ledger.PhaseOwned && views[vm.Owner].connected
	if c, late := sv.storageOf(s, vm.Owner, vm); ownerReports && (c.Met == haven.No || late) {
		a.OwnStorage = c
	}
	policy, own := s.PolicyOf(vm), ownProblems(vm)
	if policy.Priority == haven.PriorityOff || s.Pinned(vm) {
		a.State = client.FailoverOff
		return a
	}
	for _, c := range own {
		a.note(vm, "", c, false)
	}
	lackingDisk := map[string]int{}
	var unknown, late int
	for _, host := range targets {
		met, overdue, absent := sv.assessOn(&a, s, vm, host, views[host].capabilities)
		for _, disk := range absent {
			lackingDisk[disk]++
			if lackingDisk[disk] == len(targets) {
				a.LocalDisk = disk
			}
		}
		switch met {
		case haven.Yes:
			a.checked = append(a.checked, host)
			a.Searches = append(a.Searches, sv.searchProblems(s, host, vm)...)
		case haven.Unknown:
			unknown++
			if overdue {
				late++
			}
		case haven.No:
		}
	}
	a.conclude(len(own) > 0, unknown)
	a.Overdue = a.State == client.FailoverUnchecked && late == unknown
	return a
}

// assessOn adds to a the problems that a VM would have on one host. It returns whether the host meets all of the
// VM's needs, whether an answer is overdue, and the disks that the host lacks.
func (sv *Survey) assessOn(a *Assessment, s *ledger.State, vm *ledger.VM, host haven.HostID, capabilities haven.HostCapabilities) (met haven.Tri, overdue bool, absent []string) {
	met = haven.Yes
	fails := func(c haven.NeedCheck, late bool) {
		a.note(vm, host, c, false)
		overdue = overdue || late
		if met != haven.No {
			met = c.Met
		}
	}
	for _, c := range notOffered(vm.Facts.Needs, capabilities) {
		fails(c, false)
	}
	storage, late := sv.storageOf(s, host, vm)
	if storage.Met != haven.Yes {
		fails(storage, late)
	}
	unusable := StorageProblem{Host: host, NeedCheck: storage}
	if vm.RequirementsEpoch == 0 {
		fails(haven.NeedCheck{}, sv.overdue(sv.unlisted[vm.ID]))
	}
	answers := sv.answersOf(s, host)
	for _, need := range needsOf(vm) {
		c, late := sv.check(answers, need)
		data := need.HoldsData() || need.Kind == NeedReadable
		switch {
		case c.Met == haven.Yes:
		case c.Met == haven.Unknown && need.Optional(): // The VM can start without it.
		case c.Met == haven.Unknown && need.Kind == NeedReadable && !late: // The answer is not overdue yet.
		case c.Met == haven.Unknown && data && storage.Met == haven.No: // The cause is noted already.
		case need.Optional():
			a.note(vm, host, c, true)
		default:
			if fails(c, late); c.Met == haven.No && data {
				unusable.NeedCheck, unusable.Missing = c, !c.TooShort
				unusable.SharedFile = unusable.SharedFile || (fileid.Shared(need.Value) && fileid.FileSystem(need.Value) != "")
			}
			isDisk := need.Kind == haven.NeedDisk || need.Kind == NeedReadable
			mayBeLocal := !c.Unmounted && !c.TooShort
			if isDisk && c.Met == haven.No && mayBeLocal {
				absent = append(absent, need.Name)
			}
		}
	}
	if unusable.Met == haven.No {
		a.Storage = append(a.Storage, unusable)
	}
	return met, overdue, absent
}

func (a *Assessment) conclude(tied bool, unknown int) {
	switch ready := len(a.checked) - 1; {
	case tied || ready+unknown == 0:
		a.State, a.checked = client.FailoverBlocked, a.checked[:1]
	case ready == 0:
		a.State = client.FailoverUnchecked
	default:
		a.State = client.FailoverReady
	}
	for i := range a.Problems {
		a.Problems[i].Stuck = a.State == client.FailoverBlocked && !a.Problems[i].Optional
	}
}

// note adds a problem on one host, or on all when host is empty. Equal problems are merged.
func (a *Assessment) note(vm *ledger.VM, host haven.HostID, c haven.NeedCheck, optional bool) {
	if c.Problem == "" {
		return // not asked yet
	}
	i := slices.IndexFunc(a.Problems, func(p client.FailoverProblem) bool { return p.Problem == c.Problem })
	if i < 0 {
		i = len(a.Problems)
		a.Problems = append(a.Problems, client.FailoverProblem{VM: vm.ID, Name: vm.Name, Problem: c.Problem, Fix: c.Fix, Optional: optional})
	}
	if p := &a.Problems[i]; host != "" && !slices.Contains(p.Hosts, host) {
		p.Hosts = append(p.Hosts, host)
	}
	if _, known := a.lacks[host]; host != "" && !optional && !known {
		if a.lacks == nil {
			a.lacks = map[haven.HostID]string{}
		}
		a.lacks[host] = c.String()
	}
}

// ownProblems lists the problems of the VM itself, such as a local disk, that prevent its start on any other host.
func ownProblems(vm *ledger.VM) (all []haven.NeedCheck) {
	for _, o := range vm.Obstacles() {
		all = append(all, haven.NeedCheck{Problem: strings.TrimPrefix(o.Device+": "+o.Why, ": "), Fix: obstacleFix(o, vm)})
	}
	if vm.Hold.Reason == haven.HoldOutdated {
		all = append(all, haven.NeedCheck{
			Problem: "it may have newer disks than its recorded definition",
			Fix:     "bring its last host back, or see the other ways with: haven vms " + plain.ShellQuote(vm.Name),
		})
	}
	if vm.LacksFirmware() {
		all = append(all, recovery.FirmwareProblem(vm))
	}
	return all
}

func obstacleFix(o haven.Obstacle, vm *ledger.VM) string {
	accept := fmt.Sprintf(", or accept that it runs only on its host: haven vm set %s allowed_hosts=%s", plain.ShellQuote(vm.Name), vm.Owner)
	switch {
	case o.Travels():
		return "start the VM on its host, so that Haven replicates its TPM state"
	case o.Reason == haven.ObstacleLocalDisk:
		return "move the disk to shared storage" + accept
	}
	return "remove the device from the VM" + accept
}

// notOffered lists the machine type, CPU model and networks that a host says it does not have.
func notOffered(needs haven.VMNeeds, capabilities haven.HostCapabilities) (all []haven.NeedCheck) {
	require := func(name string, offered []string, problem, fix string) {
		if name != "" && offered != nil && !slices.Contains(offered, name) {
			_, short, _ := strings.Cut(name, ":")
			fill := strings.NewReplacer("{name}", name, "{short}", short)
			all = append(all, haven.NeedCheck{Met: haven.No, Problem: fill.Replace(problem), Fix: fill.Replace(fix)})
		}
	}
	require(needs.MachineType, capabilities.MachineTypes, "QEMU lacks the machine type {name}", "upgrade QEMU there, or give the VM a machine type that every host has")
	require(needs.CPUModel, capabilities.CPUModels, "the CPU model {name} is not usable", "give the VM a CPU model that every host has: see 'virsh domcapabilities'")
	for _, name := range needs.Networks {
		if strings.HasPrefix(name, "bridge:") {
			require(name, capabilities.Networks, "the bridge {short} does not exist", "create the bridge {short} there")
		} else {
			require(name, capabilities.Networks, "the libvirt network {short} is not active", "define it there, then run 'virsh net-start {short}' and 'virsh net-autostart {short}'")
		}
	}
	return all
}

// Restrict limits each VM in the planner's input to the hosts that are known to meet its needs, so that
// a plan never names a host on which the start would fail.
func Restrict(o *recovery.PlanningInput, s *ledger.State, all map[haven.VMID]Assessment) {
	for i := range o.VMs {
		want := &o.VMs[i]
		a, vm := all[want.ID], s.VMs[want.ID]
		if a.State == client.FailoverOff {
			continue
		}
		if len(a.lacks) > 0 && !vm.LacksFirmware() {
			want.Lacks = a.lacks
		}
		if a.LocalDisk != "" && want.AllowedWhy == "" && len(vm.Facts.Needs.Host) == 0 {
			want.Allowed, want.AllowedWhy = []haven.HostID{vm.Owner}, fmt.Sprintf("it can run on %s only: %s: no other host can read it", vm.Owner, a.LocalDisk)
		}
		if len(vm.Facts.Needs.Host) > 0 || a.State == client.FailoverUnchecked || vm.Hold.Reason == haven.HoldOutdated {
			want.Checked = slices.Clip(a.checked)
			if vm.Phase == ledger.PhaseOrdered && !failedOnLastHost(vm) { // That host is not asked, and may get it back.
				want.Checked = append(want.Checked, lastHostOf(vm))
			}
		}
		want.Notes = a.notes()
	}
}

// notes describes how the start of the VM would differ on some hosts.
func (a Assessment) notes() (notes []string) {
	for _, p := range a.Problems {
		if p.Optional {
			notes = append(notes, fmt.Sprintf("on %s it starts with an empty drive: %s", plain.Join(p.Hosts), haven.NeedCheck{Problem: p.Problem, Fix: p.Fix}))
		}
	}
	return append(notes, searchNotes(a.Searches)...)
}

// WithoutUnchecked returns vms without those whose ability to fail over has not been checked yet.
func WithoutUnchecked(vms []vmrestart.PlanVM, all map[haven.VMID]Assessment) []vmrestart.PlanVM {
	return slices.DeleteFunc(slices.Clone(vms), func(vm vmrestart.PlanVM) bool { return all[vm.ID].State == client.FailoverUnchecked })
}
