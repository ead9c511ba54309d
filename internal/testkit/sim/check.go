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

// checker compares what happens with the promises. It looks at the world and at
// what was committed, and shares nothing with the rules of the agents: where
// they weigh evidence, it knows the truth.
type checker struct {
	c *Cluster

	mu    sync.Mutex
	bad   []string
	boots map[haven.HostID]haven.BootID // of machines with power

	// What was committed.
	applied       map[uint64]ledger.Position
	appliedInFork map[uint64]ledger.Position // see fork
	terms         map[uint64]time.Duration   // when the first entry of a Raft term was applied
	ordered       map[haven.VMID]haven.Order
	joined        map[haven.HostID]haven.BootID // that registered last
	starts        map[haven.OrderID]int         // how often an order made a VM run
	runs          map[haven.VMID]haven.OrderID  // by which order a VM runs
	holders       map[haven.VMID]holder
	stopped       map[haven.VMID]bool // its holder has reported that it is off
	dark          *darkRule
	uptime        uptime
	downs         []powerDown
	about         map[haven.IncidentID]haven.HostID
	fencing       map[haven.HostID]haven.IncidentID // the open incident in which it is fenced
	ons           map[haven.HostID]bool             // a power-on is in the ledger
	asked         map[haven.HostID]askedOff
	askedOn       askedOn

	copied  map[haven.VMID]bool // VMs that had a block copy
	unheard map[haven.VMID]int  // how many of these Haven need not know; see followCopy
	guarded map[haven.VMID]bool // P10 covers the latest start by hand; see noteGuardedStart

	// What the world was like, by samples.
	quorate  map[haven.HostID]time.Duration // when it last reached a majority of the hosts with power
	backed   map[haven.HostID]time.Duration // when it last reached a majority of the voters as master
	led      map[haven.HostID]reign         // when it was last master
	links    [][]link                       // from each host to each, by their numbers
	beating  map[haven.HostID]time.Duration // since when its beats have landed without a break
	bad4     map[haven.HostID]time.Duration // since when it has been in trouble
	shutDown map[haven.HostID]haven.BootID  // its latest boot that ended with a clean shutdown
	allStore time.Duration                  // since when no store has worked for anybody; -1: one does
}

// reign is when somebody was master, and in what Raft term.
type reign struct {
	at   time.Duration
	term uint64
}

// powerDown is one host that was told to go off in one boot.
type powerDown struct {
	host     haven.HostID
	boot     haven.BootID
	at       time.Duration
	incident haven.IncidentID // empty if it was not fenced in an open incident
}

// askedOff is a power-off that an operator has asked for, and that has not ended.
type askedOff struct {
	at    time.Time
	term  uint64 // of Raft: it ends with its master
	force bool
}

// Margins of the checks. They are wide: the checker must never accuse wrongly,
// and what it looks for is far beyond them.
const (
	sampleEvery = 200 * time.Millisecond
	// seenFor is how long a host must have been visibly alive before a power-off
	// of it is a crime. The shortest verdict needs 8 s of silence.
	seenFor = 6 * time.Second
	// actAge is how long ago a master may have been in place, and may have
	// reached a majority, when something is done: a verification, a lease and one
	// slow session.
	actAge = 4 * time.Second
	// reignOverlap is how long after the first commit of a new term an act of an
	// older one is still tolerated: what was verified right before it.
	reignOverlap = 1500 * time.Millisecond
	// permitAge is how long ago a master may last have been sampled when its delegate sends a command.
	permitAge = 2 * sampleEvery
	// troubleFor is how long a host must be in trouble to count as bad at once
	// with others.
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
		quorate: map[haven.HostID]time.Duration{}, backed: map[haven.HostID]time.Duration{}, led: map[haven.HostID]reign{},
		beating: map[haven.HostID]time.Duration{}, bad4: map[haven.HostID]time.Duration{}, shutDown: map[haven.HostID]haven.BootID{},
		fencing:  map[haven.HostID]haven.IncidentID{},
		allStore: -1, about: map[haven.IncidentID]haven.HostID{}, ons: map[haven.HostID]bool{}, asked: map[haven.HostID]askedOff{},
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

// first says whether a log entry is applied for the first time anywhere. An
// entry that differs from what another agent applied there is the end of P7.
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

// see checks one event and returns what it breaks.
func (k *checker) see(e Event) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := len(k.bad)
	k.followDark(e)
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
	case ProgramRuns, ReadmitSent, Access, Refreshed, DogFired, PillObeyed, BMCBlinks, SwitchedOff, Fault, Heal, User, AgentUp, AgentDown, BMCReadOff, OrderSaved, Call, Said, Violated, NFSCall, LocksReleased, Latent: // they break nothing by themselves
	}
	return slices.Clone(k.bad[before:])
}

// commit checks what the ledger took in against the world.
func (k *checker) commit(e Event) {
	if e.Refused != nil {
		return
	}
	k.followProofs(e.Command)
	switch cmd := e.Command.(type) {
	case ledger.ProveDead:
		p := cmd.Proof
		if k.boots[p.Host] == p.Boot && p.Boot != "" {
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
	case ledger.CloseIncident:
		maps.DeleteFunc(k.fencing, func(_ haven.HostID, id haven.IncidentID) bool { return id == cmd.ID })
	case ledger.RecordAct:
		k.ons[cmd.Host] = k.ons[cmd.Host] || cmd.Action == haven.ActionOn
		if cmd.Action == haven.ActionOff && cmd.Outcome == ledger.OutcomeBegun {
			k.asked[cmd.Host] = askedOff{cmd.At, k.applied[e.Index].Term, cmd.Force}
		}
	case ledger.EndAct:
		maps.DeleteFunc(k.asked, func(_ haven.HostID, f askedOff) bool { return f.at.Equal(cmd.At) })
	case ledger.BeginOn:
		k.ons[k.about[cmd.ID]] = true
	case ledger.RegisterHost:
		// It ends every older boot; none of them may still have power. An entry that waited
		// for a majority may be late for its boot, and ends no later one that has not registered.
		if now, on := k.boots[cmd.Host]; on && now != cmd.Boot && now == k.joined[cmd.Host] {
			k.broken("P2", "boot %s of %s was registered while it runs in %s", cmd.Boot, cmd.Host, now)
		}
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

// vmRuns checks who made a VM run. That it runs twice the world tells itself.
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

// unseen takes note of a VM that ended while the agent that was to start it may have been
// dead. That one finds no VM that runs, and starts it once more.
func (k *checker) unseen(vm haven.VMID) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.starts, k.ordered[vm].ID)
}

// startCall allows for a repeated start of one order (P7).
func (k *checker) startCall(e Event) {
	if id := k.ordered[e.VM].ID; k.runs[e.VM] == id {
		// It began to run a moment ago, unseen by its agent. Such a call is refused, unless
		// it hangs in the VM manager until the VM has crashed: then it runs once more.
		k.starts[id]--
	}
}

// startAsked checks a start at the moment at which an agent asks for it (P3): a
// master must have been at hand, and none newer may have begun.
func (k *checker) startAsked(e Event) {
	now, why := k.c.Now(), "no master is near"
	for _, m := range k.c.hosts {
		r, led := k.led[m.ID]
		if term, leads := m.leads(); leads {
			r, led = reign{now, term.Term}, true
		}
		l := k.link(e.Host, m.ID)
		met, talked := l.near, l.met
		if k.c.net.Talks(k.c.Host(e.Host).Addr, m.Addr) {
			met, talked = now, true
		}
		if !led || now-r.at > actAge || m.ID != e.Host && (!talked || now-met > actAge) {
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

// newer returns a term that began, for certain, before now and after the given
// one; 0 when there is none.
func (k *checker) newer(term uint64, now time.Duration) uint64 {
	for t, began := range k.terms {
		if t > term && now-began > reignOverlap {
			return t
		}
	}
	return 0
}
