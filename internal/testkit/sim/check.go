package sim

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/testkit/world"
)

// checker verifies the safety promises against the true state of the simulated world and the committed
// ledger entries. It shares no decision logic with the agents.
type checker struct {
	c *Cluster

	mu    sync.Mutex
	bad   []string
	boots map[haven.HostID]haven.BootID // the current boot of each running machine

	// State derived from commits and other events.
	applied       map[uint64]ledger.Position
	appliedInFork map[uint64]ledger.Position // see fork
	terms         map[uint64]time.Duration   // when the first entry of a Raft term was applied
	ordered       map[haven.VMID]haven.Order
	joined        map[haven.HostID]haven.BootID // the boot that each host registered last
	starts        map[haven.OrderID]int         // how many times each order started its VM
	runs          map[haven.VMID]haven.OrderID  // the order that started each running VM
	holders       map[haven.VMID]holder
	stopped       map[haven.VMID]bool // its holder has reported that it is off
	dark          *darkRule
	uptime        uptime
	post          postRule
	leases        leaseRule
	emptied       emptiedRule
	downs         []powerDown
	about         map[haven.IncidentID]haven.HostID
	fencing       map[haven.HostID]haven.IncidentID // the open incident in which it is fenced
	ons           map[haven.HostID]bool             // a power-on is in the ledger
	asked         map[haven.HostID]askedOff
	askedOn       askedOn

	copied  map[haven.VMID]bool // VMs that had a block copy
	unheard map[haven.VMID]int  // how many of these Haven need not know; see followCopy
	guarded map[haven.VMID]bool // P10 covers the latest start by hand; see noteGuardedStart

	// State derived from periodic samples, mostly by host.
	quorate         map[haven.HostID]time.Duration // when it last reached a majority of the hosts with power
	backed          map[haven.HostID]time.Duration // when it last reached a majority of the voters as master
	led             map[haven.HostID]masterSample  // when it was last master
	links           [][]link                       // from each host to each, by their numbers
	writingSince    map[haven.HostID]time.Duration // since when its storage heartbeats have been written without a gap
	failingSince    map[haven.HostID]time.Duration // since when it has been off, frozen or cut off from the majority
	shutDown        map[haven.HostID]haven.BootID  // its latest boot that ended with a clean shutdown
	storesDownSince time.Duration                  // since when no store has worked for any host; -1 while one works
}

// masterSample records when a host was seen to be master, and in which Raft term.
type masterSample struct {
	at     time.Duration
	term   uint64
	ledger *ledger.Store // that agent's copy, which stays readable after the agent has died
}

// powerDown records a power-off command sent to one boot of a host.
type powerDown struct {
	host     haven.HostID
	boot     haven.BootID
	at       time.Duration
	incident haven.IncidentID // empty if it was not fenced in an open incident
}

// askedOff is a power-off that an operator has asked for, and that has not ended.
type askedOff struct {
	at    time.Time
	term  uint64 // the Raft term; the request ends with its master
	force bool
}

// Tolerances of the checks. They are wide to rule out false alarms; real violations exceed them by far.
const (
	sampleEvery = 200 * time.Millisecond
	// seenFor is how long a host must have been visibly alive for its power-off to be a violation. The fastest
	// verdict needs 8 s of silence.
	seenFor = 6 * time.Second
	// authorityAge is the longest allowed time between an action and the last moment at which its master led
	// and reached a majority. It covers a verification, a lease and one slow BMC session.
	authorityAge = 4 * time.Second
	// termOverlap is how long after the first commit of a new term an action of an older term is tolerated,
	// since that action may have been verified just before.
	termOverlap = 1500 * time.Millisecond
	// permitAge is how long ago a master may last have been sampled when its delegate sends a command.
	permitAge = 2 * sampleEvery
	// troubleFor is how long a failure of a host, or of all stores, must last to count towards a mass failure.
	troubleFor = 15 * time.Second

	capCount  = 3
	capWindow = time.Hour
)

func newChecker(c *Cluster) *checker {
	return &checker{
		c: c, boots: map[haven.HostID]haven.BootID{}, applied: map[uint64]ledger.Position{}, terms: map[uint64]time.Duration{},
		joined: map[haven.HostID]haven.BootID{}, holders: map[haven.VMID]holder{}, stopped: map[haven.VMID]bool{}, dark: newDarkRule(),
		copied: map[haven.VMID]bool{}, unheard: map[haven.VMID]int{}, guarded: map[haven.VMID]bool{},
		ordered: map[haven.VMID]haven.Order{}, starts: map[haven.OrderID]int{}, runs: map[haven.VMID]haven.OrderID{},
		quorate: map[haven.HostID]time.Duration{}, backed: map[haven.HostID]time.Duration{}, led: map[haven.HostID]masterSample{},
		writingSince: map[haven.HostID]time.Duration{}, failingSince: map[haven.HostID]time.Duration{}, shutDown: map[haven.HostID]haven.BootID{},
		fencing: map[haven.HostID]haven.IncidentID{}, leases: newLeaseRule(), emptied: newEmptiedRule(),
		storesDownSince: -1, about: map[haven.IncidentID]haven.HostID{}, ons: map[haven.HostID]bool{}, asked: map[haven.HostID]askedOff{},
	}
}

// noteShutdown records that a boot ends with a clean shutdown.
func (k *checker) noteShutdown(host haven.HostID, boot haven.BootID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.shutDown[host] = boot
}

// violate records a broken promise.
func (k *checker) violate(promise, format string, args ...any) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.broken(promise, format, args...)
}

func (k *checker) broken(promise, format string, args ...any) {
	k.bad = append(k.bad, fmt.Sprintf("%s at %.3f s: %s", promise, k.c.Now().Seconds(), fmt.Sprintf(format, args...)))
}

func (k *checker) found() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.bad)
}

// first reports whether host is the first to apply a log entry. It records a violation of P7 if another
// agent applied an entry of a different term at that index.
func (k *checker) first(at ledger.Position, host haven.HostID, forked bool) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	own, other := k.applied, k.appliedInFork
	if forked {
		own, other = other, own
	}
	old, known := own[at.Index]
	if known && old != at {
		k.broken("P7", "%s applied entry %d of term %d, another agent one of term %d", host, at.Index, at.Term, old.Term)
	}
	own[at.Index] = at
	if _, ok := k.terms[at.Term]; !ok {
		k.terms[at.Term] = k.c.Now()
	}
	return !known && other[at.Index] != at
}

// see checks one event and returns the violations that it causes.
func (k *checker) see(e Event) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := len(k.bad)
	k.followDark(e)
	k.followEmptied(e)
	k.uptime.follow(e)
	switch e.What {
	case What(world.PowerOn):
		if e.Host != outside {
			k.boots[e.Host] = e.Boot
		}
	case What(world.PowerOff):
		delete(k.boots, e.Host)
	case What(world.Broken):
		k.broken("P1", "%s", e.Text)
	case What(world.OutdatedStart):
		k.outdatedStart(e)
	case What(world.VMRuns):
		k.vmRuns(e)
	case What(world.VMEnds):
		delete(k.runs, e.VM)
	case StartCall:
		k.startCall(e)
	case StartAsked:
		k.startAsked(e)
	case BMCOff:
		k.powerDown(e)
	case CutSent:
		k.cutSent(e)
	case BMCOn:
		k.powerUp(e)
	case Commit:
		k.commit(e)
	case GateOpens, LateWriteLands:
		k.followLease(e)
	case GateCloses, RevokedReset, LateWriteRefused, ProgramRuns, RollReboots, ReadmitSent, Access, Refreshed, WatchdogFired, PillObeyed, BMCBlinks, SwitchedOff, Fault, Heal, User, AgentUp, AgentDown, BMCReadOff, OrderSaved, Call, Said, Violated, NFSCall, LocksReleased, Latent, Sensor: // nothing to check
	}
	return slices.Clone(k.bad[before:])
}

// commit checks an accepted ledger command against the true state of the world.
func (k *checker) commit(e Event) {
	if e.Refused != nil {
		return
	}
	if proof, is := isLeaseProof(e); is {
		k.leaseProof(e.Host, proof)
	}
	k.followProofs(e.Command)
	switch cmd := e.Command.(type) {
	case ledger.ProveDead:
		p := cmd.Proof
		if k.boots[p.Host] == p.Boot && p.Boot != "" && p.Kind != haven.ProofLease {
			k.broken("P2", "boot %s of %s was proved dead (%s: %s) while it lives", p.Boot, p.Host, p.Kind, p.Detail)
		}
	case ledger.ProveOff:
		if p := cmd.Proof; k.boots[p.Host] == p.Boot && p.Boot != "" {
			k.broken("P2", "boot %s of %s was proved off while it lives", p.Boot, p.Host)
		}
	case ledger.OpenIncident:
		k.about[cmd.ID] = cmd.Host
	case ledger.BeginFence:
		k.fencing[k.about[cmd.ID]] = cmd.ID
	case ledger.BeginCut:
		k.fencing[k.about[cmd.ID]] = cmd.ID
	case ledger.RevokeLease:
		k.revocation(cmd)
	case ledger.CloseIncident:
		maps.DeleteFunc(k.fencing, func(_ haven.HostID, id haven.IncidentID) bool { return id == cmd.ID })
	case ledger.RecordAct:
		if cmd.Action == ledger.ActCapReset {
			k.downs = nil
		}
		k.ons[cmd.Host] = k.ons[cmd.Host] || cmd.Action == haven.ActionOn
		if cmd.Action == haven.ActionOff && cmd.Outcome == ledger.OutcomeBegun {
			k.asked[cmd.Host] = askedOff{cmd.At, k.applied[e.Index].Term, cmd.Force}
		}
	case ledger.EndAct:
		maps.DeleteFunc(k.asked, func(_ haven.HostID, f askedOff) bool { return f.at.Equal(cmd.At) })
	case ledger.BeginOn:
		k.ons[k.about[cmd.ID]] = true
	case ledger.RegisterHost:
		// A registration declares all older boots ended, so none of them may still run. An entry that waited for a
		// majority may commit after a reboot; it does not affect a newer, unregistered boot.
		if now, on := k.boots[cmd.Host]; on && now != cmd.Boot && now == k.joined[cmd.Host] {
			k.broken("P2", "boot %s of %s was registered while it runs in %s", cmd.Boot, cmd.Host, now)
		}
		k.followReboot(cmd)
		k.joined[cmd.Host] = cmd.Boot
	case ledger.RemoveHost:
		delete(k.joined, cmd.Host)
	case ledger.CommitOrder:
		if old, ok := k.ordered[cmd.Order.VM]; ok && old.Epoch >= cmd.Order.Epoch && old != cmd.Order {
			k.broken("P1", "order %s came after order %s", cmd.Order.ID, old.ID)
		}
		k.ordered[cmd.Order.VM] = cmd.Order
		k.orderKeepsRules(e.Host, cmd)
	case ledger.BeginMigration:
		k.moveKeepsRules(e.Host, cmd)
	}
}

// vmRuns checks that a start by Haven matches the latest order, and happens only once. The world itself
// detects a VM that runs twice.
func (k *checker) vmRuns(e Event) {
	if e.Order.Name != string(world.ByOrder) {
		return
	}
	o, ok := k.ordered[e.VM]
	if !ok || o.Target != e.Host || o.TargetBoot != e.Boot {
		k.broken("P1", "%s was started on %s in %s; the last order is %s for %s in %s", shortVM(e.VM), e.Host, e.Boot, o.ID, o.Target, o.TargetBoot)
	}
	k.runs[e.VM] = o.ID
	if k.starts[o.ID]++; k.starts[o.ID] > 1 {
		k.broken("P7", "order %s started its VM %d times", o.ID, k.starts[o.ID])
	}
}

// unseen allows a VM's order to start it once more. If the VM stopped while its agent was down, the
// restarted agent finds no running VM and repeats the start.
func (k *checker) unseen(vm haven.VMID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.starts, k.ordered[vm].ID)
}

// startCall allows for a repeated start of one order (P7).
func (k *checker) startCall(e Event) {
	if id := k.ordered[e.VM].ID; k.runs[e.VM] == id {
		// The VM has just started, and its agent has not noticed. libvirt refuses the second call, unless the call
		// hangs until the VM has crashed: then the VM starts again.
		k.starts[id]--
	}
}

// startAsked checks an agent's request to start a VM (P3). The agent must recently have reached a master
// whose term has not been superseded.
func (k *checker) startAsked(e Event) {
	now, why := k.c.Now(), "no master is near"
	for _, m := range k.c.hosts {
		r, led := k.led[m.ID]
		if term, leads := m.leads(); leads {
			r, led = masterSample{at: now, term: term.Term}, true
		}
		l := k.link(e.Host, m.ID)
		met, talked := l.near, l.met
		if k.c.net.Talks(k.c.Host(e.Host).Addr, m.Addr) {
			met, talked = now, true
		}
		if !led || now-r.at > authorityAge || m.ID != e.Host && (!talked || now-met > authorityAge) {
			continue
		}
		newer := k.newer(r.term, now)
		if newer == 0 {
			return
		}
		why = fmt.Sprintf("%s near by leads in term %d, term %d has begun", m.ID, r.term, newer)
	}
	k.broken("P3", "%s asks for a start of %s: %s", e.Host, shortVM(e.VM), why)
}

// newer returns a later term than the given one that began more than termOverlap ago, or 0.
func (k *checker) newer(term uint64, now time.Duration) uint64 {
	for t, began := range k.terms {
		if t > term && now-began > termOverlap {
			return t
		}
	}
	return 0
}
