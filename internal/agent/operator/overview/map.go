package overview

import (
	"cmp"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/summary"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/natural"
	"github.com/haven-ha/haven/internal/recovery/failover"
)

// recentMove is how long the map shows where a restarted VM came from.
const recentMove = 10 * time.Minute

// mapFacts is what a map is made from.
type mapFacts struct {
	hosts  []client.Host
	vms    []client.VM
	stores []string
	// access has the state of each host's access to each store, in the order of stores.
	access map[haven.HostID][]client.MapPath
	// off holds the hosts that are confirmed off.
	off map[haven.HostID]bool
	// previousHost has the last host of each VM that is down or starting, or that was restarted recently.
	previousHost map[haven.VMID]haven.HostID
	// moved has the value of MapHost.Moved for each host.
	moved map[haven.HostID]int
	// stopped holds the VMs that silent hosts had defined, but not running, when they last reported.
	stopped map[placedVM]bool
}

type placedVM struct {
	host haven.HostID
	vm   haven.VMID
}

func (o *Overview) clusterMap(known *ledger.Store) client.Map {
	m := buildMap(o.mapFacts(known))
	if m.Stale = !o.d.Consensus.IsMaster(); !m.Stale {
		m.Master, _ = o.d.Consensus.Master()
	}
	return m
}

func (o *Overview) mapFacts(known *ledger.Store) mapFacts {
	vw := o.d.Views.WithLedger(known)
	f := mapFacts{
		hosts: vw.BareHosts(), vms: vw.VMs(), stores: []string{}, access: map[haven.HostID][]client.MapPath{},
		off: map[haven.HostID]bool{}, previousHost: map[haven.VMID]haven.HostID{}, stopped: map[placedVM]bool{},
	}
	for _, s := range o.stores() {
		f.stores = append(f.stores, s.Store)
		for _, h := range s.Hosts {
			f.access[h.Host] = append(f.access[h.Host], client.MapPath{Kind: "store", Name: s.Store, State: h.State, Text: h.Text})
		}
	}
	now := time.Now()
	known.View(func(s *ledger.State, _ ledger.Position) {
		for id, h := range s.Hosts {
			f.off[id] = h.ConfirmedOff()
		}
		f.moved = movedByPresentFailures(s)
		for id, vm := range s.VMs {
			if host := previousHost(vm, now); host != "" {
				f.previousHost[id] = host
			}
		}
	})
	for i := range f.hosts {
		h := &f.hosts[i]
		if rep := o.d.Evidence.ReportOf(h.Host); rep != nil && !h.Connected {
			for _, vm := range rep.LastInventory.VMs {
				f.stopped[placedVM{h.Host, vm.ID}] = !vm.State.Present()
			}
		}
	}
	return f
}

// previousHost returns where a VM ran before its present or recent outage, if it had one.
func previousHost(vm *ledger.VM, now time.Time) haven.HostID {
	if vm.Phase != ledger.PhaseOwned {
		if vm.LastHost == "" && vm.Freed != nil {
			return vm.Freed.Host
		}
		return vm.LastHost
	}
	if n := len(vm.Outages); n > 0 && vm.Outages[n-1].To == vm.Owner && now.Sub(vm.Outages[n-1].Until) < recentMove {
		return vm.Outages[n-1].Host
	}
	return ""
}

// movedByPresentFailures counts, for each host, the VMs that were restarted elsewhere in its open incident, or because
// it went down and has not rejoined.
func movedByPresentFailures(s *ledger.State) map[haven.HostID]int {
	moved := map[haven.HostID]int{}
	for _, vm := range s.VMs {
		for _, o := range vm.Outages {
			h := s.Hosts[o.Host]
			if h == nil || o.To == "" || o.To == o.Host {
				continue
			}
			inOpenIncident := o.Incident != "" && o.Incident == h.Incident
			stillOff := h.ConfirmedOff() && o.Boot == h.Boot && o.CausedByHost()
			if inOpenIncident || stillOff {
				moved[h.ID]++
			}
		}
	}
	return moved
}

func buildMap(f mapFacts) client.Map {
	m := client.Map{Stores: f.stores, Hosts: make([]client.MapHost, len(f.hosts))}
	for i := range f.hosts {
		h := &f.hosts[i]
		state := hostState(h, f.off[h.Host])
		m.Hosts[i] = client.MapHost{
			Host: h.Host, Zone: h.Zone, Role: h.Role, Vote: h.Vote, State: state, Verdict: h.Verdict, Incident: h.Incident, Hold: h.Hold.Reason,
			Maintenance: h.Maintenance != nil, NoNewVMs: h.Fenced != nil || h.StorageCut != nil || h.Removing,
			Hardware: faultyHardware(h.Hardware), Moved: f.moved[h.Host], Load: h.Load,
			Paths: slices.Concat([]client.MapPath{networkPath(h)}, f.access[h.Host], []client.MapPath{bmcPath(h), watchdogPath(h, state)}, leasePaths(h)),
		}
	}
	slices.SortFunc(m.Hosts, func(a, b client.MapHost) int {
		return cmp.Or(natural.Compare(a.Zone, b.Zone), natural.Compare(string(a.Host), string(b.Host)))
	})
	placeVMs(m.Hosts, f)
	return m
}

// faultyHardware returns the state of hardware that is degraded or failing, or else "".
func faultyHardware(h *client.Hardware) client.HardwareState {
	if h != nil && (h.State == client.HardwareDegraded || h.State == client.HardwareFailing) {
		return h.State
	}
	return ""
}

func hostState(h *client.Host, off bool) client.HostState {
	if off && (summary.OnAgain(*h) || (h.Proof == nil && h.Power.State == string(haven.PowerOn))) {
		return client.HostOnAgain
	}
	if off && !summary.MayStillRun(*h) {
		return client.HostOff
	}
	if off && h.Verdict == haven.VerdictHealthy { // It reports, but takes no part until it has rebooted.
		return client.HostDegraded
	}
	switch h.Verdict {
	case haven.VerdictHealthy:
		return client.HostUp
	case haven.VerdictSuspect:
		return client.HostSuspect
	case haven.VerdictStorageLost, haven.VerdictIsolated, haven.VerdictPartitioned, haven.VerdictAgentDown, haven.VerdictUnreachable:
		return client.HostDegraded
	case haven.VerdictFailed, haven.VerdictDead: // Only the ledger's proof makes it off.
		return client.HostDown
	case haven.VerdictStopped, haven.VerdictShutdown:
		return client.HostStopped
	case haven.VerdictUnknown:
	}
	return client.HostUnknown
}

// placeVMs assigns each VM to exactly one host on the map. A VM that is defined on several hosts is shown
// where it runs.
func placeVMs(hosts []client.MapHost, f mapFacts) {
	byName := make(map[haven.HostID]*client.MapHost, len(hosts))
	for i := range hosts {
		byName[hosts[i].Host] = &hosts[i]
	}
	type tile struct {
		client.MapVM
		on *client.MapHost
	}
	liveliness := []client.RunState{client.RunStopped, client.RunDown, client.RunUnknown, client.RunPaused, client.RunMigrating, client.RunRunning}
	tiles := make(map[haven.VMID]tile, len(f.vms))
	for i := range f.vms {
		vm := &f.vms[i]
		on := byName[vm.Owner]
		if last := byName[f.previousHost[vm.VM]]; last != nil && vm.Phase == string(ledger.PhaseFreed) {
			on = last // Its owner may be a host on which a start failed.
		}
		if on == nil {
			continue
		}
		t := tile{mapVM(vm, on, f), on}
		if other, twice := tiles[vm.VM]; !twice || slices.Index(liveliness, t.State) > slices.Index(liveliness, other.State) {
			tiles[vm.VM] = t
		}
	}
	for _, t := range tiles {
		t.on.VMs = append(t.on.VMs, t.MapVM)
	}
	for i := range hosts {
		slices.SortFunc(hosts[i].VMs, func(a, b client.MapVM) int { return cmp.Or(natural.Compare(a.Name, b.Name), cmp.Compare(a.VM, b.VM)) })
	}
}

func mapVM(vm *client.VM, on *client.MapHost, f mapFacts) client.MapVM {
	t := client.MapVM{
		VM: vm.VM, Name: vm.Name, MemoryMiB: vm.MemoryMiB, VCPUs: vm.VCPUs, State: runState(vm, on.State, f.stopped[placedVM{vm.Owner, vm.VM}]),
		Unprotected: !failover.MeantToRestart(vm), Manager: vm.Manager, Hold: vm.Hold.Reason, StorageProblem: vm.StorageProblem,
		NetworkProblem: vm.NetworkProblem,
	}
	if vm.Guest.Fails() {
		t.Guest = vm.Guest
	}
	if t.Hold != "" {
		t.Why = plain.Sentence(plain.VMHoldTitle(t.Hold))
	}
	if from := f.previousHost[vm.VM]; from != on.Host {
		t.From = from
	}
	if m := vm.Migration; m != nil && m.Result == "" && t.State == client.RunMigrating {
		t.To = m.To
	}
	return t
}

// runState returns the state in which the map shows a VM. That is never "running" if its host shows no
// sign of life. wasStopped says whether such a host's last report listed the VM as stopped.
func runState(vm *client.VM, host client.HostState, wasStopped bool) client.RunState {
	wanted := vm.Desired == string(ledger.DesiredRunning)
	switch {
	case vm.Phase == string(ledger.PhaseOrdered):
		return client.RunStarting
	case vm.Phase == string(ledger.PhaseFreed):
		return client.RunDown
	case wasStopped && !wanted, vm.Desired == string(ledger.DesiredStopped) && vm.State == haven.VMUnknown:
		return client.RunStopped
	case host == client.HostOff, host == client.HostOnAgain:
		if vm.Desired == string(ledger.DesiredStopped) {
			return client.RunStopped
		}
		return client.RunDown
	case host == client.HostSuspect, host == client.HostDown:
		return client.RunUnknown
	}
	switch vm.State {
	case haven.VMRunning, haven.VMStopping:
		if m := vm.Migration; m != nil && m.Result == "" {
			return client.RunMigrating
		}
		return client.RunRunning
	case haven.VMMigrating, haven.VMIncoming:
		return client.RunMigrating
	case haven.VMPaused:
		return client.RunPaused
	case haven.VMCrashed:
		return client.RunDown
	case haven.VMShutOff:
		if wanted {
			return client.RunDown
		}
		return client.RunStopped
	case haven.VMUnknown:
	}
	return client.RunUnknown
}
