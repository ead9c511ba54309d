// Package recovery is the incident machine: it decides, on the master, what
// becomes of a host that the detector judged and of the VMs that it ran.
//
// The machine is level-triggered. Every decision is a ledger command; every act
// follows from what stands in the ledger, not from what was decided a moment
// ago. A new master therefore goes on wherever the old one died: it sees the
// same ledger, starts the same acts, and those are idempotent (P7).
package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/vmrestart"
)

// Config holds what the operator chose.
type Config struct {
	Action  haven.FenceAction                  // cluster-wide default
	Actions map[haven.HostID]haven.FenceAction // overrides
	Devices map[haven.HostID]bool              // hosts that have a fence device
	// Cap is the limit on power-downs in the whole cluster (P6).
	Cap fencing.Limit
	// HostCap is the limit on power-downs of one host, and HostCaps what differs for
	// some. A count of 0 is no limit of its own.
	HostCap  fencing.Limit
	HostCaps map[haven.HostID]fencing.Limit
	// ManualRelease are the hosts that, once they were fenced, are given no VMs
	// until an operator releases them.
	ManualRelease map[haven.HostID]bool
	// ReportAfter is how long a trouble that leads to no action must last
	// before it becomes an incident. It keeps blips out of the ledger.
	ReportAfter time.Duration
	// ReturnAfter is how long a host must be healthy before its incident ends.
	ReturnAfter time.Duration
	// AbsenceAge is the most that a host's word "I do not have it" may be old
	// when an order is committed.
	AbsenceAge time.Duration
	// UnknownAfter is how long an order may be out, at a host that does not
	// answer, before it is called a hold.
	UnknownAfter time.Duration
	// Limits bounds placements.
	Limits vmrestart.PlanLimits
	// ReserveMiB is the memory of each host that VMs may not use, and OverheadMiB
	// what each VM takes on its host beyond its own memory.
	ReserveMiB, OverheadMiB uint64
	// MemoryPercent is how much of a host's memory its VMs may have together; 0 is 100.
	MemoryPercent uint64
	// StartsTotal is the most starts in flight in the whole cluster; 0: no limit.
	StartsTotal int
	// Zones are what hosts fail together with. A host without one is in none.
	Zones map[haven.HostID]string
	// Protect says whether running persistent VMs are protected without being
	// asked.
	ProtectAll bool
	// HoldAlarmAfter is how long a hold may last before it is an alarm, and
	// HoldAlarmEvery how often it is one again. 0: never.
	HoldAlarmAfter, HoldAlarmEvery time.Duration
	// StopsIsolated are the hosts that stop their VMs themselves while they are
	// isolated, and StopsStorageLost those whose VMs are stopped after they
	// lost their storage for StorageLostDelay. Both are empty by default (P4).
	StopsIsolated, StopsStorageLost map[haven.HostID]bool
	StorageLostDelay                time.Duration
	// MovesPerHost and MovesTotal bound the live migrations at once. Failback says
	// that VMs return to the host that they left for planned work.
	MovesPerHost, MovesTotal int
	Failback                 bool
	// OnShutdown is what becomes of the VMs of a host that shuts down, and
	// ShutdownTimeout how long a guest is given then.
	OnShutdown      map[haven.HostID]ShutdownPolicy
	ShutdownTimeout time.Duration
	// ManagerOf reads the cloud manager out of a stored definition. Optional.
	ManagerOf func(ledger.Definition) haven.Manager
}

// Machine is the recovery of one master in one term. It keeps only what can be
// learnt again: what acts are under way, and since when it has seen things.
type Machine struct {
	cfg Config
	// hostIDs and vmIDs are those of the ledger, in order. Each step goes through them many
	// times, and they seldom change.
	hostIDs []haven.HostID
	vmIDs   []haven.VMID
	flying  map[string]time.Time
	// answers are the latest inventories that were asked for.
	answers map[haven.HostID]answer
	asked   map[haven.HostID]time.Time
	seen    map[haven.VMID]sight
	sent    map[haven.OrderID]time.Time
	fetched map[string]time.Time
	blocked map[haven.IncidentID]retry
	// fetchFrom is the first host that was not asked for definitions because too many were.
	fetchFrom haven.HostID
	// recounted is when what a hold says of a watchdog was last corrected.
	recounted map[haven.IncidentID]time.Time
	healthy   map[haven.HostID]time.Time
	// troubled is since when a host's verdict has been worth an incident.
	troubled map[haven.HostID]time.Time
	// dead is since when this master has known that a host's boot is over, and there is when
	// it last saw a VM at its owner.
	dead  map[haven.HostID]time.Time
	there map[haven.VMID]time.Time
	// kept is at which epoch its owner had a definition of a VM, and alone since when a
	// copy that a migration left is all that there is of one.
	kept  map[haven.VMID]haven.Epoch
	alone map[haven.VMID]time.Time
	// guests says on which host other than its owner a VM was seen since that last had it for
	// itself; see cameIn. began is when this master first looked.
	guests map[haven.VMID]haven.HostID
	// refusedIn is since when such a host has had the VM no more, while its owner still
	// migrates it.
	refusedIn map[haven.VMID]time.Time
	began     time.Time
	// rests is the epoch in which a VM was seen to run elsewhere while its owner had it paused; see isRest.
	rests map[haven.VMID]haven.Epoch
	// wentTo is where it ran, when its owner could not tell what it had; see wentOn.
	wentTo map[haven.VMID]haven.HostID
	// named is when the beats of a VM's silent owner last said that it leaves.
	named map[haven.VMID]time.Time
	// byHand are the VMs that the helper of a host told last which runs without its agent.
	byHand map[haven.HostID]BeatList
	// booted is since when a host's helper beats in a boot that has not registered.
	booted map[haven.HostID]time.Time
	// handed counts hand-overs, and handedAt is when the last was asked for.
	handed   int
	handedAt time.Time
	// retold is when the words on what holds a VM were written last.
	retold map[haven.VMID]time.Time
	// defined is in which boot a VM's owner listed it last, running or not.
	defined map[haven.VMID]haven.BootID
	twice   map[haven.VMID]bool                   // seen on two hosts, in this step
	ended   map[haven.IncidentID]ledger.EndFence  // of attempts that are over, until the ledger shows it
	proofs  map[haven.IncidentID]ledger.ProveDead // that a fence brought, until the ledger has it

	// lost is since when a host's verdict has been storage-lost, stops when a VM
	// was last asked to be stopped.
	lost      map[haven.HostID]time.Time
	stops     map[string]time.Time
	held      map[holdKey]*heldFor
	announced map[Notice]announcement
	faces     map[haven.HostID]*face
	switched  map[haven.IncidentID]ledger.EndOn // power-ons that are over, until the ledger shows it
	refused   map[haven.IncidentID]retry        // power-ons that failed
	blinked   map[haven.IncidentID]time.Time    // when a light was made to blink last
	blinking  map[haven.IncidentID]bool         // and was told of
	finishing string                            // what a disarm waits for
	exam      examined
	managers  map[string]haven.Manager // of the definitions of VMs that wait for a start, by digest
	doubles
	journeys
	tries map[haven.VMID]tried // of remedies that are under way

	now  time.Time
	in   Input
	out  Output
	roll roll // of this step
	// lacking are the hosts with unmet needs, in this step.
	lacking []haven.HostID
}

type answer struct {
	inv   haven.Inventory
	asked time.Time
}

// sight is since when this master has seen a VM in one phase of one epoch. Only
// what was asked after it can tell anything about that phase.
type sight struct {
	epoch haven.Epoch
	phase ledger.Phase
	at    time.Time
	// due is since when nothing but the word of hosts keeps it from a start.
	due time.Time
}

type retry struct {
	n     int
	after time.Time
	why   string
}

// New returns a machine for a master that has just been elected.
func New(cfg Config) *Machine {
	return &Machine{
		cfg:     cfg,
		doubles: doubles{doubled: map[haven.VMID]time.Time{}, strays: map[haven.VMID]bool{}},
		tries:   map[haven.VMID]tried{},
		flying:  map[string]time.Time{},
		answers: map[haven.HostID]answer{},
		asked:   map[haven.HostID]time.Time{},
		seen:    map[haven.VMID]sight{},
		sent:    map[haven.OrderID]time.Time{},
		fetched: map[string]time.Time{},
		blocked: map[haven.IncidentID]retry{}, recounted: map[haven.IncidentID]time.Time{},
		healthy: map[haven.HostID]time.Time{}, troubled: map[haven.HostID]time.Time{},
		dead: map[haven.HostID]time.Time{}, there: map[haven.VMID]time.Time{}, defined: map[haven.VMID]haven.BootID{}, retold: map[haven.VMID]time.Time{},
		guests: map[haven.VMID]haven.HostID{}, refusedIn: map[haven.VMID]time.Time{}, rests: map[haven.VMID]haven.Epoch{}, wentTo: map[haven.VMID]haven.HostID{}, booted: map[haven.HostID]time.Time{}, byHand: map[haven.HostID]BeatList{}, kept: map[haven.VMID]haven.Epoch{}, alone: map[haven.VMID]time.Time{},
		lost: map[haven.HostID]time.Time{}, stops: map[string]time.Time{}, held: map[holdKey]*heldFor{}, faces: map[haven.HostID]*face{},
		ended: map[haven.IncidentID]ledger.EndFence{}, proofs: map[haven.IncidentID]ledger.ProveDead{},
		exam: examined{seen: map[haven.HostID]map[string]diskSight{}}, switched: map[haven.IncidentID]ledger.EndOn{}, refused: map[haven.IncidentID]retry{}, blinked: map[haven.IncidentID]time.Time{}, blinking: map[haven.IncidentID]bool{},
		journeys: newJourneys(), named: map[haven.VMID]time.Time{},
	}
}

// Step decides. The state is only read. The caller commits the commands, begins
// the acts and steps again when something changed.
func (m *Machine) Step(s *ledger.State, in Input) Output {
	m.now, m.in, m.out = in.Now, in, Output{Wake: time.Second}
	m.twice, m.roll = map[haven.VMID]bool{}, roll{}
	if m.began.IsZero() {
		m.began = m.now
	}
	m.hostIDs, m.vmIDs = inOrder(m.hostIDs, s.Hosts), inOrder(m.vmIDs, s.VMs)
	m.lacking = hostsLacking(in)
	for _, d := range in.Done {
		m.absorb(s, d)
	}
	m.watch(s)
	m.spareDormant()
	m.noteDepartures(s)
	for _, id := range m.hostIDs {
		m.host(s, s.Hosts[id])
		m.endOpenBoots(s, s.Hosts[id])
		m.sweep(s, s.Hosts[id])
	}
	m.settleAll(s)
	m.dropManaged(s)
	m.protect(s)
	m.findCopies(s)
	for _, id := range m.vmIDs {
		m.clearStale(s, s.VMs[id])
		m.vm(s, s.VMs[id])
	}
	m.passengers(s)
	m.examine(s)
	m.straysTwice(s)
	m.place(s)
	m.moveAll(s)
	m.shutDownAll(s)
	m.decide(s)
	m.watchHolds(s)
	m.announceInterventions(s)
	m.watchDisarm(s)
	m.forget(s)
	m.forgetPower(s)
	m.forgetMoves(s)
	return m.out
}

// inOrder returns the keys of a map, sorted. The last answer is good as long as the map
// has the same keys, which is found out sooner than they are sorted.
func inOrder[K cmp.Ordered, V any](last []K, all map[K]V) []K {
	if len(last) == len(all) && !slices.ContainsFunc(last, func(k K) bool { _, ok := all[k]; return !ok }) {
		return last
	}
	return slices.Sorted(maps.Keys(all))
}

// absorb takes in the end of an act. It may be one that this machine did not
// begin: when a host becomes master again, acts of its earlier term still end.
func (m *Machine) absorb(s *ledger.State, d Done) {
	began, flies := m.flying[d.Act.Key()]
	mine := flies && !d.Begun.Before(began)
	if mine {
		delete(m.flying, d.Act.Key())
	}
	switch act := d.Act.(type) {
	case Fence:
		if mine {
			m.fenced(s, act, d)
		} else {
			m.keepProof(s, act, d)
		}
	case PowerOn:
		if mine {
			m.switchedOn(s, act, d)
		}
	case HandOver:
		m.handedOver(d)
	case Blink:
		m.blinks(s, act, d)
	case Ask:
		if d.Err == nil && d.Inventory != nil && d.Inventory.Host == act.Host && !d.Begun.Before(m.answers[act.Host].asked) {
			m.answers[act.Host] = answer{*d.Inventory, d.Begun}
		}
	case Send:
		m.delivered(s, act, d)
	case Fetch:
		m.protected(s, act, d)
	case TakeOver:
		m.tookOver(act, d)
	case Stop:
		m.stopped(s, act, d)
	case Treat:
		m.treated(s, act, d)
	case Examine:
		m.examinedDisks(act, d)
	case Move:
		m.moveAnswered(s, act, d)
	case Land:
		m.landDone(s, act, d)
	case ShutDown:
		m.wentDown(s, act, d)
	}
}

// watch notes since when each VM has been in its phase.
func (m *Machine) watch(s *ledger.State) {
	for id, vm := range s.VMs {
		if at := m.seen[id]; at.epoch != vm.Epoch || at.phase != vm.Phase || at.at.IsZero() {
			m.seen[id] = sight{epoch: vm.Epoch, phase: vm.Phase, at: m.now}
		}
	}
	for id, h := range s.Hosts {
		if !h.Over() {
			delete(m.dead, id)
		} else if m.dead[id].IsZero() {
			m.dead[id] = m.now
		}
	}
}

// spareDormant has the hosts take no VMs whose VM manager did not run when they were asked, and
// has not told of its VMs since.
func (m *Machine) spareDormant() {
	own := false
	for id, a := range m.answers {
		if !a.inv.Dormant || m.in.Hosts[id].Inventory.Complete {
			continue
		}
		if !own {
			m.in.Hosts, own = maps.Clone(m.in.Hosts), true
		}
		view := m.in.Hosts[id]
		view.Refuses = cmp.Or(view.Refuses, "its VM manager does not run")
		m.in.Hosts[id] = view
	}
}

// forget drops what the machine remembers of things that are no more.
func (m *Machine) forget(s *ledger.State) {
	for id := range m.seen {
		if s.VMs[id] == nil {
			delete(m.seen, id)
			delete(m.there, id)
			delete(m.defined, id)
			delete(m.retold, id)
			delete(m.kept, id)
			delete(m.alone, id)
			delete(m.guests, id)
			delete(m.refusedIn, id)
			delete(m.rests, id)
			delete(m.wentTo, id)
			delete(m.tries, id)
		}
	}
	maps.DeleteFunc(m.sent, func(_ haven.OrderID, at time.Time) bool { return m.now.Sub(at) >= sendEvery })
	for id := range m.blocked {
		if in := s.Incidents[id]; in == nil || !in.Open() {
			delete(m.blocked, id)
		}
	}
	for id := range m.recounted {
		if in := s.Incidents[id]; in == nil || !in.Open() {
			delete(m.recounted, id)
		}
	}
	for id := range m.proofs {
		if in := s.Incidents[id]; in == nil || !in.Open() || in.Proof != nil {
			delete(m.proofs, id)
		}
	}
	for id, end := range m.ended {
		in := s.Incidents[id]
		if in == nil {
			delete(m.ended, id)
		} else if attempt, pending := in.Pending(); !pending || attempt.N != end.N {
			delete(m.ended, id)
		}
	}
	for key, at := range m.stops {
		if m.now.Sub(at) > time.Minute {
			delete(m.stops, key)
		}
	}
	for key, at := range m.fetched {
		if m.now.Sub(at) > time.Minute {
			delete(m.fetched, key)
		}
	}
}

func (m *Machine) propose(c ...ledger.Command) { m.out.Commands = append(m.out.Commands, c...) }

// begin starts an act unless one of its key is under way.
func (m *Machine) begin(a Act) bool {
	if _, flies := m.flying[a.Key()]; flies {
		return false
	}
	m.flying[a.Key()] = m.now
	m.out.Acts = append(m.out.Acts, a)
	return true
}

func (m *Machine) notice(n Notice) { m.out.Notices = append(m.out.Notices, n) }

// wake makes sure that the machine is stepped again within d.
func (m *Machine) wake(d time.Duration) { m.out.Wake = max(time.Millisecond, min(m.out.Wake, d)) }

// entry is a line for a time line, in this master's name.
func (m *Machine) entry(evidence []haven.Evidence, format string, args ...any) ledger.Entry {
	return ledger.Entry{At: m.now, Term: m.in.Term, By: m.in.Self, What: fmt.Sprintf(format, args...), Evidence: evidence}
}

// askEvery bounds how often one agent is asked for its inventory.
const askEvery = 200 * time.Millisecond

// ask wants the host's word, given after since.
func (m *Machine) ask(host haven.HostID, since time.Time) (haven.Inventory, bool) {
	if a, ok := m.answers[host]; ok && a.asked.After(since) && m.now.Sub(a.asked) <= m.cfg.AbsenceAge {
		return a.inv, true
	}
	if last, ok := m.asked[host]; ok && last.After(since) && m.now.Sub(last) < askEvery {
		m.wake(askEvery - m.now.Sub(last))
		return haven.Inventory{}, false
	}
	if m.begin(Ask{host}) {
		m.asked[host] = m.now
	}
	return haven.Inventory{}, false
}
