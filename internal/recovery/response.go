package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// responder carries out the configured responses for live hosts that are isolated or have lost
// their storage: their VMs are stopped, so that they can restart elsewhere.
type responder struct {
	*stepContext
	inventories *inventoryCache
	locations   *vmLocator
	placement   *placer

	storageLostSince map[haven.HostID]time.Time
	lastStop         map[string]time.Time // when each Stop was last sent, by its key
}

func newResponder(sc *stepContext, inventories *inventoryCache, locations *vmLocator, placement *placer) *responder {
	return &responder{
		stepContext:      sc,
		inventories:      inventories,
		locations:        locations,
		placement:        placement,
		storageLostSince: map[haven.HostID]time.Time{},
		lastStop:         map[string]time.Time{},
	}
}

// The responses that an incident may carry. Each is off unless it is configured.
const (
	ResponseIsolation   = "isolation"    // the host stops its own VMs, and reports that in its heartbeat
	ResponseStorageLost = "storage-lost" // the master asks the host to stop them
)

// Stop asks a host's agent to stop a VM and to confirm that it is gone.
type Stop struct {
	Host  haven.HostID
	Boot  haven.BootID
	VM    haven.VMID
	Epoch haven.Epoch
}

// Key allows one stop per host and VM at a time.
func (a Stop) Key() string { return "stop/" + string(a.Host) + "/" + string(a.VM) }

// Bounds of stopping VMs on one host.
const (
	stopsPerHost = 4
	stopEvery    = 5 * time.Second
)

// respond carries out the configured response for a host that is alive but isolated or without
// storage. Unless one is configured, no VM is stopped (P4).
func (rp *responder) respond(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) {
	switch {
	case view.Verdict == haven.VerdictIsolated:
		rp.freeStoppedByIsolatedHost(s, h, in)
	case view.Verdict == haven.VerdictStorageLost && rp.stopsAnyOnStorageLoss(s, h, in):
		rp.stopAll(s, h, in, view)
	}
}

// boundTo reports whether a policy rules out a restart on another host, so that stopping the VM would be
// pointless.
func boundTo(owner haven.HostID, policy haven.Policy) bool {
	return policy.Priority == haven.PriorityOff || (len(policy.AllowedHosts) == 1 && policy.AllowedHosts[0] == owner)
}

// onIsolation returns what to do with a VM when its host is isolated. "" means that the host's setting applies.
func onIsolation(owner haven.HostID, policy haven.Policy) haven.IsolationPolicy {
	if policy.Isolation == "" && boundTo(owner, policy) {
		return haven.IsolationLeave
	}
	return policy.Isolation
}

// stopsIsolated reports whether a VM's host stops it while isolated, by the VM's policy or else the
// host's configuration.
func (rp *responder) stopsIsolated(s *ledger.State, vm *ledger.VM) bool {
	if policy := onIsolation(vm.Owner, s.PolicyOf(vm)); policy != "" {
		return policy != haven.IsolationLeave
	}
	return rp.cfg.Hosts[vm.Owner].StopsIsolated
}

// stopsOnStorageLoss reports whether a VM is stopped when its host has lost its storage.
func (rp *responder) stopsOnStorageLoss(s *ledger.State, vm *ledger.VM) bool {
	switch policy := s.PolicyOf(vm); {
	case boundTo(vm.Owner, policy):
		return false
	case policy.StorageLost != "":
		return policy.StorageLost == haven.StorageLostRestart
	}
	return rp.cfg.Hosts[vm.Owner].StopsStorageLost
}

// stopsAnyOnStorageLoss reports whether a response applies, or has begun, on a host that lost its storage.
func (rp *responder) stopsAnyOnStorageLoss(s *ledger.State, h *ledger.Host, in *ledger.Incident) bool {
	return rp.cfg.Hosts[h.ID].StopsStorageLost || in.Response == ResponseStorageLost ||
		slices.ContainsFunc(vmsOn(s, h), func(vm *ledger.VM) bool { return rp.stopsOnStorageLoss(s, vm) })
}

// ownsHold reports whether a response, and not the detector, sets the hold of a host's incident.
func (rp *responder) ownsHold(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) bool {
	return view.Verdict == haven.VerdictStorageLost && rp.now.Sub(rp.storageLostSince[h.ID]) >= rp.cfg.StorageLostDelay && rp.stopsAnyOnStorageLoss(s, h, in)
}

// freeStoppedByIsolatedHost frees the VMs that an isolated host has stopped, so that they can restart elsewhere. The evidence
// is the VM list in the host's storage heartbeat. The list must be complete, must be newer than the VM's last
// change of phase, and must omit the VM. The host omits a VM only when its process is gone (P1).
func (rp *responder) freeStoppedByIsolatedHost(s *ledger.State, h *ledger.Host, in *ledger.Incident) {
	vms := slices.DeleteFunc(vmsOn(s, h), func(vm *ledger.VM) bool { return !rp.stopsIsolated(s, vm) })
	if len(vms) > 0 {
		rp.inventories.handOver(s)
	}
	if !rp.known(h).StopsVMsForIsolation() || len(vms) == 0 {
		return
	}
	if in.Response != ResponseIsolation {
		rp.beginResponse(h, in, ResponseIsolation, "it is isolated and is stopping its VMs, so that they can restart elsewhere")
		return
	}
	for _, vm := range vms {
		mayHaveLeft := vm.InAnyMigration() || rp.locations.heartbeatShowsDeparture(s, vm)
		if mayHaveLeft || rp.known(h).HadVM(h.Boot, vm.ID, rp.inventories.phaseSince(vm.ID)).Is != haven.No {
			continue
		}
		rp.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: h.ID, Boot: h.Boot, By: ledger.FreedByHeartbeat, At: rp.now, Detail: "its isolated host reports that it stopped the VM"})
		rp.notice(Notice{Kind: "vm-released", Host: h.ID, VM: vm.ID, Incident: in.ID, Text: vm.Name + " was stopped by its isolated host, as configured"})
		rp.wake(time.Millisecond)
	}
}

// vmsOn lists the VMs that a host owns in its present boot and that are to run.
func vmsOn(s *ledger.State, h *ledger.Host) []*ledger.VM {
	var all []*ledger.VM
	for _, vm := range s.VMs {
		if vm.Runs() && vm.Owner == h.ID && vm.OwnerBoot == h.Boot {
			all = append(all, vm)
		}
	}
	slices.SortFunc(all, func(a, b *ledger.VM) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// beginResponse records a response in the incident before anything is done (P7). From then on, the stop of a VM
// that the response covers is attributed to Haven and not to the VM's user, so the VM is restarted.
func (rp *responder) beginResponse(h *ledger.Host, in *ledger.Incident, response, what string) {
	rp.propose(ledger.NoteIncident{ID: in.ID, Response: response, Entry: rp.entry(nil, "%s", what)})
	rp.notice(Notice{Kind: "response", Alarm: true, Host: h.ID, Incident: in.ID, Text: plain.WithSubject(h.ID, what)})
	rp.wake(time.Millisecond)
}

// stopAll stops the VMs of a host that lost its storage, each only if another host can take it.
func (rp *responder) stopAll(s *ledger.State, h *ledger.Host, in *ledger.Incident, view HostView) {
	if left := rp.cfg.StorageLostDelay - rp.now.Sub(rp.storageLostSince[h.ID]); left > 0 {
		rp.addTimer(Timer{Kind: TimerResponse, Host: h.ID}, left)
		return
	}
	if hold := rp.responseHold(s, h, view); hold.Reason != "" {
		rp.holdIncident(in, hold)
		return
	}
	rp.holdIncident(in, haven.Hold{})
	vms := slices.DeleteFunc(vmsOn(s, h), func(vm *ledger.VM) bool { return !rp.stopsOnStorageLoss(s, vm) })
	if in.Response != ResponseStorageLost {
		if len(vms) > 0 {
			rp.beginResponse(h, in, ResponseStorageLost, fmt.Sprintf("it lost its storage %s ago: stopping %s for a restart elsewhere", plain.Duration(rp.cfg.StorageLostDelay), plain.Count(len(vms), "VM")))
		}
		return
	}
	// VMs that are already being stopped come first, so that they keep their room on other hosts.
	slices.SortStableFunc(vms, func(x, y *ledger.VM) int { return cmp.Compare(rp.stopRequests(y), rp.stopRequests(x)) })
	left, others := rp.placement.spareMemory(s, h.ID), rp.placement.others(s, h)
	for _, vm := range vms {
		r, remediating := vm.CurrentRemediation()
		switch why := rp.placement.whyNoHost(s, vm, others); {
		case vm.InAnyMigration():
		case remediating && r.Action == ledger.RemediationStop:
			rp.stop(h, vm) // spareMemory has counted it already
		case why != "" && rp.stopRequests(vm) == 0:
			rp.holdVM(vm, haven.Hold{Reason: haven.HoldNoHost, Detail: "its host lost its storage, and no other host may run it; it is left where it is: " + why})
		case left.take(vm):
			rp.stop(h, vm)
		default:
			rp.holdVM(vm, haven.Hold{Reason: haven.HoldCapacity, Detail: "its host lost its storage, and no other host has room for it; it is left where it is"})
		}
	}
}

// responseHold returns what forbids a response now.
func (rp *responder) responseHold(s *ledger.State, h *ledger.Host, view HostView) haven.Hold {
	switch {
	case s.Disarm != nil:
		return disarmedHold(s)
	case s.OutOfService(h):
		return maintenanceHold(h)
	case len(rp.in.SafetyLimits) > 0:
		return rp.in.SafetyLimits[0]
	case view.Hold.Reason != "":
		return view.Hold
	case !view.Connected:
		return haven.Hold{Reason: haven.HoldStoppedRunning, Detail: "its agent does not report, so its VMs cannot be stopped"}
	}
	return haven.Hold{}
}

// stopRequests returns 1 for a VM that is being stopped, else 0.
func (rp *responder) stopRequests(vm *ledger.VM) int {
	if _, asked := rp.lastStop[stopOf(vm).Key()]; asked {
		return 1
	}
	return 0
}

func stopOf(vm *ledger.VM) Stop {
	return Stop{Host: vm.Owner, Boot: vm.OwnerBoot, VM: vm.ID, Epoch: vm.Epoch}
}

func (rp *responder) stop(h *ledger.Host, vm *ledger.VM) {
	act := stopOf(vm)
	if last, ok := rp.lastStop[act.Key()]; ok && rp.now.Sub(last) < stopEvery {
		rp.wake(stopEvery - rp.now.Sub(last))
		return
	}
	flying := 0
	for key := range rp.inFlight {
		if prefix := "stop/" + string(h.ID) + "/"; len(key) > len(prefix) && key[:len(prefix)] == prefix {
			flying++
		}
	}
	if flying < stopsPerHost && rp.begin(act) {
		rp.lastStop[act.Key()] = rp.now
	}
}

// stopDone handles the result of a Stop. The VM is freed for a restart only if its host confirms that it is gone,
// which the host cannot do while its storage hangs (P1).
func (rp *responder) stopDone(s *ledger.State, act Stop, d Done) {
	vm, h := s.VMs[act.VM], s.Hosts[act.Host]
	if h == nil || h.Boot != act.Boot || !stillOwned(vm, act.Host, act.Epoch) {
		return
	}
	if d.Err == nil && d.Gone == haven.Yes {
		rp.propose(ledger.FreeVM{VM: vm.ID, Epoch: vm.Epoch, Host: h.ID, Boot: h.Boot, By: ledger.FreedByStop, At: rp.now, Detail: d.Detail})
		rp.notice(Notice{Kind: "vm-released", Host: h.ID, VM: vm.ID, Incident: h.Incident, Text: vm.Name + " was stopped on its host, as configured: " + d.Detail})
		rp.wake(time.Millisecond)
		return
	}
	why := d.Detail
	if d.Err != nil {
		why = plain.Error(d.Err)
	}
	rp.holdVM(vm, unconfirmedStopHold(why))
}

// stillOwned reports whether a VM, which may be nil, is still where a request to stop it was sent.
func stillOwned(vm *ledger.VM, host haven.HostID, epoch haven.Epoch) bool {
	return vm != nil && vm.Phase == ledger.PhaseOwned && vm.Epoch == epoch && vm.Owner == host
}

// stopping reports whether a VM's owner is being asked to stop it.
func (rp *responder) stopping(s *ledger.State, vm *ledger.VM) bool {
	h := s.Hosts[vm.Owner]
	in := s.Incidents[h.Incident]
	return in != nil && in.Response == ResponseStorageLost && rp.in.Hosts[h.ID].Verdict == haven.VerdictStorageLost && rp.stopsOnStorageLoss(s, vm)
}

// wasStoppedByHaven reports whether Haven, and not its user, stopped a VM that is shut off on its
// owner. Both the agent and the incident record that.
func (rp *responder) wasStoppedByHaven(s *ledger.State, vm *ledger.VM, view HostView) bool {
	if slices.Contains(view.StoppedByHaven, vm.ID) || stopsWithCluster(s, vm) {
		return true
	}
	in := s.Incidents[s.Hosts[vm.Owner].Incident]
	switch {
	case in == nil:
		return false
	case in.Response == ResponseIsolation:
		return rp.stopsIsolated(s, vm)
	}
	return in.Response == ResponseStorageLost && rp.stopsOnStorageLoss(s, vm)
}

// trackStorageLoss records since when a host's verdict has been storage-lost.
func (rp *responder) trackStorageLoss(host haven.HostID) {
	trackSince(rp.storageLostSince, host, rp.in.Hosts[host].Verdict == haven.VerdictStorageLost, rp.now)
}

func (rp *responder) pruneStops() {
	maps.DeleteFunc(rp.lastStop, func(_ string, at time.Time) bool { return rp.now.Sub(at) > time.Minute })
}
