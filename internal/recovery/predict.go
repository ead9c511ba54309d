package recovery

import (
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// Obstacle is one thing that would keep VMs down after a failure.
type Obstacle struct {
	// Hold is the hold that the incident or the VMs would get.
	Hold haven.Hold
	// Host is where the fault is. It is empty for a hold that the whole cluster has already.
	Host haven.HostID
	// Fault tells apart the faults that lead to the same hold.
	Fault  Fault
	Device Device // with FaultDevice
	// Pending means that a check has no result yet.
	Pending bool
	// WatchdogStandby is why the host's watchdog is stopped. It is set only if an armed watchdog would overcome the
	// obstacle.
	WatchdogStandby string
	// LeaseStandby is the same for the host's storage lease.
	LeaseStandby string
}

// Fault is a reason for a predicted hold other than its usual one.
type Fault int

// The faults.
const (
	FaultUsual           Fault = iota
	FaultDevice                // a fence device failed its test, has had none, or is not trusted
	FaultLibvirt               // another host's libvirt does not list its VMs
	FaultAgentStopped          // the host's agent was stopped, which explains any silence
	FaultShuttingDown          // the host has announced a shutdown, but still reports
	FaultDisksActive           // its VMs were seen to write while it did not report, and could not be seen to stop
	FaultDisksChanged          // a VM's disks changed while its host did not report, and may not be found
	FaultBlockCopy             // a VM has a block copy running, and waits unless its locks show which image is current
	FaultDataDiskFull          // a voter's agent would exit at the election, and no heartbeat would list its VMs
	FaultWatchdogStore         // no survivor reads a store that keeps the host's watchdog from firing
	FaultJoining               // the quorum needs a voter that has just returned, and is catching up
	FaultUnreliable            // a survivor's connection leaves the outcome open
	FaultLoneReader            // the survivors' store lacks a heartbeat that they need: a second one, or the host's
	FaultProofMayBeLate        // the survivors lack stores, so they confirm a power loss only if they are quick
	FaultRouter                // the survivors would lose a next hop, which is a VM on the failed host
	FaultRouterUnknown         // no survivor knows its next hop to a fence device
	FaultServer                // the survivors would lose storage that the failed host serves
	FaultLeaseStore            // no survivor reads a store that extends the host's storage lease
	FaultLeaseFallsShort       // the host's storage lease would not stop all its VMs, or its sessions could not be ended
	FaultLeaseAwaited          // the host may be about to declare a storage lease
)

func obstacle(host haven.HostID, reason, detail string) Obstacle {
	return Obstacle{Host: host, Hold: haven.Hold{Reason: reason, Detail: detail}}
}

// Obstacles is a list of obstacles, of which each alone would keep VMs down.
type Obstacles []Obstacle

// Clear returns Yes if there are no obstacles, Unknown if all are pending, and otherwise No.
func (all Obstacles) Clear() haven.Tri {
	if first := all.First(); first.Pending {
		return haven.Unknown
	}
	return haven.TriOf(len(all) == 0)
}

// First returns the first obstacle that is certain, or else the first that is pending.
func (all Obstacles) First() Obstacle {
	if len(all) == 0 {
		return Obstacle{}
	}
	return all[max(0, slices.IndexFunc(all, func(o Obstacle) bool { return !o.Pending }))]
}

// Route is one way to get the proof that lets a failed host's VMs restart: a power-off, a BMC that already reports
// off, the watchdog, the storage lease, or a storage cut.
type Route struct {
	Proof haven.ProofKind
	// Suspected, Detected and After are the times from the failure to the suspicion, to the verdict "failed" and to
	// the proof. Detected is 0 if the proof needs no such verdict.
	Suspected, Detected, After time.Duration
	Obstacles                  Obstacles
	// LeavesLocks means that the VMs would have to wait for the host's storage locks to expire. Haven releases locks
	// only for a host that is confirmed off.
	LeavesLocks bool
}

// devicesWork reports whether the devices of a route would work, ignoring other obstacles.
func (r Route) devicesWork() bool {
	return !slices.ContainsFunc(r.Obstacles, func(o Obstacle) bool {
		return !o.Pending && slices.Contains([]string{haven.HoldFenceBlocked, haven.HoldNoDevice, haven.HoldNotCovered}, o.Hold.Reason)
	})
}

// fastestConfigured returns the fastest route whose devices would work, or the zero value.
func fastestConfigured(routes []Route) (fastest Route) {
	for _, r := range routes {
		if r.devicesWork() && (fastest.Proof == "" || r.After < fastest.After) {
			fastest = r
		}
	}
	return fastest
}

// bestRoute returns the route that is most certain to work, and of those that work the fastest.
func bestRoute(first Route, others ...Route) Route {
	rank := func(r Route) int {
		return slices.Index([]haven.Tri{haven.Yes, haven.Unknown, haven.No}, r.Obstacles.Clear())
	}
	for _, r := range others {
		switch {
		case rank(r) < rank(first):
			first = r
		case rank(r) > rank(first):
		case r.Obstacles.Clear() == haven.No: // Neither works, so speed does not matter.
		case r.After < first.After:
			first = r
		}
	}
	return first
}

// Prediction says whether and when a proof would allow the VMs of a failed host to restart.
// A Forecaster says where they would go.
type Prediction struct {
	// Off is the best route that proves the whole host off. A cloud manager's guests need it.
	Off Route
	// First is the route of the first proof, which may be a storage cut.
	First Route
	// ElectionAdds is how much sooner that proof would come if the master survived.
	ElectionAdds time.Duration
	// StartObstacles is what would keep all VMs down in spite of a proof.
	StartObstacles Obstacles
	// Obstacles has everything that would keep any of the host's VMs down. For a host without VMs, it applies to a VM
	// that the host might get later. HarmlessObstacles has the obstacles that do no harm, because another route works.
	Obstacles, HarmlessObstacles Obstacles
	// NeedsBMC is set if, without the BMC, no configured proof would let all VMs restart.
	NeedsBMC bool
	// ProofWithoutBMC is the fastest proof that is configured for a loss of mains power, if any. It is set only for that cause.
	ProofWithoutBMC haven.ProofKind
	// WatchdogStandby is why the host has stopped its watchdog for now, or empty. LeaseStandby is the same for its
	// storage lease.
	WatchdogStandby, LeaseStandby string
	// UncertainTarget is set if a surviving host has an unreliable connection, and describes that fault. Such a host might
	// still take a VM for which the planner finds no host.
	UncertainTarget Obstacles

	cut     map[haven.VMID]Route
	awaited map[haven.VMID]Obstacles
}

// RouteOf returns the route of one VM, with all its obstacles.
func (p *Prediction) RouteOf(vm haven.VMID) Route {
	r := p.proofOf(vm)
	r.Obstacles = slices.Concat(r.Obstacles, p.StartObstacles, p.awaited[vm])
	return r
}

// ReleaseOf returns what would keep a VM from restarting right after a proof at this time. It knows nothing of locks.
func (p *Prediction) ReleaseOf(vm haven.VMID, proved time.Duration) Release {
	r := p.proofOf(vm)
	if r.Obstacles.Clear() == haven.No {
		return Release{Never: true}
	}
	return Release{After: max(0, r.After-proved), Held: p.StartObstacles.Clear() == haven.No || p.awaited[vm].Clear() == haven.No}
}

// proofOf returns the route that would free a VM, without the obstacles to its start.
func (p *Prediction) proofOf(vm haven.VMID) Route {
	r := p.Off
	if cut, ok := p.cut[vm]; ok {
		r = bestRoute(r, cut)
		if r.Obstacles.Clear() == haven.No && p.First.Obstacles.Clear() != haven.No {
			r = cut // The cut would be made, and leave this VM behind.
		}
	}
	return r
}

// Predictor predicts failures in one state of the cluster, from the view of the hosts that would
// survive them. It asks the machine's own checks, and does not simulate.
type Predictor struct {
	s *ledger.State
	m *Machine
	f Facts

	survivors  survivors
	unreliable []haven.HostID
	vms        map[haven.HostID][]*ledger.VM // that would be restarted
	fenceTook  time.Duration
	restored   haven.Hold     // the hold that follows a restore of the ledger, if any
	unreported []haven.HostID // the hosts that have not reported since that restore
	// silent are the hosts that do not list their VMs, so that every start would wait for them. dark are the hosts
	// without any sign of life, for which only their own VMs wait.
	silent Obstacles
	dark   []ledger.DarkHost
	// usualStores has, by name, the ID of the store that most hosts have.
	usualStores map[string]string
	// routers are the running VMs that are some voter's next hop, by MAC address.
	routers map[string]router
	// whyNoLeases is why no host may hold a storage lease, or "". movingVMs may arrive on a host that does not own them.
	whyNoLeases string
	movingVMs   []*ledger.VM

	failingWaits []FailingWait
}

// NewPredictor prepares predictions. The state must not change while they are made.
func NewPredictor(s *ledger.State, in Input, cfg Config, f Facts) *Predictor {
	s = withoutDrain(s)
	m := New(cfg)
	m.in, m.now = in, in.Now
	p := &Predictor{s: s, m: m, f: f, vms: map[haven.HostID][]*ledger.VM{}, fenceTook: fenceTook(s), restored: restoreHold(s)}
	for _, vm := range s.VMs {
		if vm.Phase != ledger.PhaseFreed && vm.Desired == ledger.DesiredRunning && !vm.Unprotected {
			p.vms[vm.Owner] = append(p.vms[vm.Owner], vm)
		}
	}
	p.unreported, p.unreliable = s.AwaitedHosts(), f.unreliableHosts()
	p.failingWaits = FindFailingWaits(s, in.Hosts)
	p.countSurvivors()
	p.findRouters()
	p.prepareLeases()
	p.askAboutAnyVM()
	return p
}

// withoutDrain returns the state as if the host that a roll is draining were not in maintenance. A real failure
// would open an incident, and the roll would then end that maintenance.
func withoutDrain(s *ledger.State) *ledger.State {
	r := s.Rollout
	if !r.Active() || r.Step != ledger.RollDrain || !r.OwnsMaintenanceOf(s.Hosts[r.Host]) {
		return s
	}
	next, host := *s, *s.Hosts[r.Host]
	next.Hosts, host.Maintenance = maps.Clone(s.Hosts), nil
	next.Hosts[r.Host] = &host
	return &next
}

// VMs returns the number of protected VMs that are to run on a host.
func (p *Predictor) VMs(host haven.HostID) int { return len(p.vms[host]) }

// InService reports whether a host has registered, and has neither shut down nor been proved off.
func (p *Predictor) InService(host haven.HostID) bool {
	h, view := p.s.Hosts[host], p.m.in.Hosts[host]
	switch {
	case h == nil, h.Role == haven.RoleWitness, h.ConfirmedOff():
		return false
	case view.Verdict != haven.VerdictShutdown:
		return true
	default: // It announced a shutdown, but counts until it has confirmed that it has no VMs.
		return p.Dark(host) || slices.ContainsFunc(p.silent, func(o Obstacle) bool { return o.Host == host })
	}
}

// Predict predicts the failure of a host. failed lists all hosts that fail together, that one included.
func (p *Predictor) Predict(host haven.HostID, cause Cause, failed []haven.HostID) Prediction {
	if !slices.Contains(failed, p.m.in.Self) {
		return p.predict(host, cause, failed, 0)
	}
	out := p.predict(host, cause, failed, p.f.Election)
	out.ElectionAdds = max(0, out.First.After-p.predict(host, cause, failed, 0).First.After)
	return out
}

// predict is Predict for a failure after which the cluster has no master for the time election.
func (p *Predictor) predict(host haven.HostID, cause Cause, failed []haven.HostID, election time.Duration) Prediction {
	h := p.s.Hosts[host]
	if h == nil || (h.Maintenance != nil && !p.hasVMs(h)) {
		return Prediction{} // It is empty, and gets no VMs.
	}
	f := failure{Predictor: p, h: h, facts: p.f.Hosts[host], cause: cause, failed: failed, election: election}
	f.detect()
	fence, spare := f.byFence()
	lease := f.byLease()
	routes := slices.Concat([]Route{fence}, f.byReading(), f.byWatchdog(), lease)
	if len(f.facts.Levels) == 0 && slices.ContainsFunc(lease, Route.devicesWork) { // The host needs no fence device.
		routes = slices.Concat(lease, f.byWatchdog())
	}
	out := Prediction{Off: bestRoute(routes[0], routes...), WatchdogStandby: p.m.in.Hosts[host].WatchdogStandby, LeaseStandby: f.facts.LeaseStandby}
	out.First = out.Off
	all := out.Off // the route that lets all VMs restart
	if len(p.m.cfg.Hosts[host].Storage) > 0 {
		cut := f.byCut(&out)
		all, routes = bestRoute(all, cut), append(routes, cut)
	}
	out.Obstacles = all.Obstacles
	for _, r := range routes {
		spare = append(spare, r.Obstacles...)
	}
	if cause == MainsLost {
		out.ProofWithoutBMC = fastestConfigured(routes).Proof
		out.NeedsBMC = out.ProofWithoutBMC == ""
	}
	if all.Obstacles.Clear() == haven.No {
		out.Obstacles, spare = spare, nil
	}
	if o, found := f.unreliableHostObstacle(haven.HoldNoHost); found {
		out.UncertainTarget = Obstacles{o}
	}
	out.StartObstacles = f.startObstacles(&out)
	out.Obstacles, out.HarmlessObstacles = slices.Concat(out.Obstacles, out.StartObstacles), spare
	if out.StartObstacles.Clear() != haven.No {
		f.askAboutEachVM(&out)
	}
	f.addLostDisks(&out)
	out.First.Suspected = p.f.Detector.SuspectAfter
	return out
}

func (p *Predictor) hasVMs(h *ledger.Host) bool { return len(p.vms[h.ID]) > 0 || p.m.hasGuests(h) }

// failure is one failure that is being predicted.
type failure struct {
	*Predictor
	h      *ledger.Host
	facts  HostFacts
	cause  Cause
	failed []haven.HostID

	election time.Duration // 0 if the master survives
	// unobserved lists what would leave the cluster without a master that can evaluate hosts. unconfirmed lists the
	// same, plus what would keep the detector from reaching the verdict "failed". confirmedAfter is the time from the
	// failure to that verdict.
	unobserved, unconfirmed Obstacles
	confirmedAfter          time.Duration
	// noStore is set unless a store would certainly show that the heartbeats have stopped.
	noStore Obstacles
}

func (f *failure) survives(host haven.HostID) bool { return !slices.Contains(f.failed, host) }
