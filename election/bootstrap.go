package election

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/haven-ha/haven"
)

// MaxVoters is the maximum number of voters. Five survive two failures; more would
// slow down every commit. There may briefly be one more while a voter is replaced.
const MaxVoters = 5

// BootstrapStep is a host's next action in creating a cluster.
type BootstrapStep string

// The steps.
const (
	BootstrapDone     BootstrapStep = "done"     // there is a ledger
	BootstrapWait     BootstrapStep = "wait"     // nothing to do now; the reason says why
	BootstrapPropose  BootstrapStep = "propose"  // start a round, with this server's own promise
	BootstrapAsk      BootstrapStep = "ask"      // request promises from the hosts in Ask
	BootstrapBegin    BootstrapStep = "begin"    // create the cluster with Voters
	BootstrapWithdraw BootstrapStep = "withdraw" // withdraw this server's round
)

// BootstrapView is the input of PlanBootstrap.
type BootstrapView struct {
	Self    ServerID
	Address string
	Members []haven.HostID // all configured hosts
	Expect  int            // bootstrap_expect
	Live    []haven.HostID // hosts that are seen to be alive
	// HasLedger is true if this server has a log. LedgerSeen describes evidence of a ledger elsewhere.
	HasLedger  bool
	LedgerSeen string
	// Held is this server's own promise; the zero value is none.
	Held Promise
	// Replies are the newest answers of other hosts to this server's requests.
	Replies map[haven.HostID]PromiseReply
}

// BootstrapPlan is the result of PlanBootstrap.
type BootstrapPlan struct {
	Step   BootstrapStep
	Ask    []haven.HostID
	Voters []Server // this server comes first
	Reason string
}

// CheckExpect verifies that bootstrap_expect is a majority of the configured hosts.
// Any two majorities overlap, and a host gives only one promise, so at most one
// bootstrap can succeed.
func CheckExpect(expect, members int) error {
	if 2*expect <= members || expect > members {
		return fmt.Errorf("bootstrap_expect is %d: with %d hosts it must be from %d to %d", expect, members, members/2+1, members)
	}
	return nil
}

// PlanBootstrap decides the next step. It is pure.
//
// The live host with the lowest name is the proposer. It creates the cluster once
// at least Expect configured hosts, including itself, have given it their promise
// in its current round. A proposer that learns of a live host with a lower name,
// or of an existing ledger, withdraws its round, which releases those promises.
func PlanBootstrap(v BootstrapView) BootstrapPlan {
	self := v.Self.Host()
	mine := v.Held.Proposer == v.Self
	wait := func(format string, args ...any) BootstrapPlan {
		return BootstrapPlan{Step: BootstrapWait, Reason: fmt.Sprintf(format, args...)}
	}
	if v.HasLedger {
		return BootstrapPlan{Step: BootstrapDone}
	}
	seen := v.LedgerSeen
	for _, host := range sortedKeys(v.Replies) {
		if r := v.Replies[host]; r.Ledger && seen == "" {
			seen = fmt.Sprintf("host %s: %s", host, r.Reason)
		}
	}
	if seen != "" {
		if mine {
			return BootstrapPlan{Step: BootstrapWithdraw, Reason: "a ledger exists: " + seen}
		}
		return wait("a ledger exists: %s", seen)
	}
	if err := CheckExpect(v.Expect, len(v.Members)); err != nil {
		return wait("%s", err)
	}
	if !slices.Contains(v.Members, self) {
		return wait("host %s is not configured", self)
	}
	if v.Held != (Promise{}) && !mine {
		return wait("bootstrap vote given to %s", v.Held)
	}
	live := liveMembers(v, self)
	lowest := live[0] == self
	switch {
	case !mine && !lowest:
		return wait("waiting for host %s to bootstrap", live[0])
	case !mine && len(live) < v.Expect:
		return wait("%d of %d hosts are up, %d are needed", len(live), len(v.Members), v.Expect)
	case !mine:
		return BootstrapPlan{Step: BootstrapPropose}
	}
	promised := promisers(v, live)
	if len(promised) >= v.Expect {
		return BootstrapPlan{Step: BootstrapBegin, Voters: firstOdd(promised)}
	}
	if !lowest {
		return BootstrapPlan{Step: BootstrapWithdraw, Reason: fmt.Sprintf("waiting for host %s to bootstrap", live[0])}
	}
	ask := slices.DeleteFunc(live, func(h haven.HostID) bool {
		return slices.ContainsFunc(promised, func(s Server) bool { return s.ID.Host() == h })
	})
	return BootstrapPlan{Step: BootstrapAsk, Ask: ask, Reason: fmt.Sprintf("%d of %d bootstrap votes%s", len(promised), v.Expect, refusals(v))}
}

func sortedKeys[V any](m map[haven.HostID]V) []haven.HostID {
	keys := make([]haven.HostID, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// liveMembers are the configured live hosts, sorted, this one included.
func liveMembers(v BootstrapView, self haven.HostID) []haven.HostID {
	here := make(map[haven.HostID]bool, len(v.Live))
	for _, h := range v.Live {
		here[h] = true
	}
	live := slices.DeleteFunc(slices.Clone(v.Members), func(h haven.HostID) bool { return h != self && !here[h] })
	slices.Sort(live)
	return slices.Compact(live)
}

// promisers returns the servers that promised in the current round: this one first,
// then the live ones, then the others.
func promisers(v BootstrapView, live []haven.HostID) []Server {
	servers := []Server{{ID: v.Self, Address: v.Address, Voter: true}}
	for _, host := range sortedKeys(v.Replies) {
		r := v.Replies[host]
		if !r.Granted || r.Round != v.Held.Round {
			continue
		}
		otherMember := host != v.Self.Host() && slices.Contains(v.Members, host)
		namesItsServer := r.Server.Host() == host && r.Address != ""
		if otherMember && namesItsServer {
			servers = append(servers, Server{ID: r.Server, Address: r.Address, Voter: true})
		}
	}
	away := func(s Server) int {
		if slices.Contains(live, s.ID.Host()) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(servers[1:], func(a, b Server) int { return cmp.Compare(away(a), away(b)) })
	return servers
}

// firstOdd returns the longest prefix of servers whose length is odd and at most MaxVoters.
func firstOdd(servers []Server) []Server { return servers[:oddFloor(min(len(servers), MaxVoters))] }

// oddFloor is the greatest odd number not above n, for n ≥ 1.
func oddFloor(n int) int { return n - (n+1)%2 }

func refusals(v BootstrapView) string {
	var s strings.Builder
	for _, host := range sortedKeys(v.Replies) {
		if s.Len() > 1000 { // Enough for a line of the log.
			return s.String() + "; …"
		}
		if r := v.Replies[host]; !r.Granted && r.Reason != "" {
			fmt.Fprintf(&s, "; %s: %s", host, r.Reason)
		}
	}
	return s.String()
}

// BootstrapPeers reaches the other hosts' Promises. Calls are bounded by ctx.
type BootstrapPeers interface {
	RequestPromise(ctx context.Context, host haven.HostID, req PromiseRequest) (PromiseReply, error)
	// ProposalWithdrawn asks the proposer's host for Promises.Withdrawn.
	ProposalWithdrawn(ctx context.Context, host haven.HostID, p Promise) (bool, error)
}

// Bootstrap configures RunBootstrap.
type Bootstrap struct {
	Members []haven.HostID        // all configured hosts
	Expect  int                   // see CheckExpect
	Live    func() []haven.HostID // hosts that are seen to be alive; it must not block
	Peers   BootstrapPeers
	// Current, if set, returns Members, sorted, and Expect before each step. It must not block.
	Current func() (members []haven.HostID, expect int)
	// HasMaster, if set, reports whether this host knows a master. It must not block. From then on
	// the server takes part in no bootstrap until its log store is deleted. Hosts without a log could
	// otherwise create a second cluster when they restart while all voters are down.
	HasMaster func() bool
}

const (
	bootstrapEvery   = time.Second
	bootstrapTimeout = 3 * time.Second // for one round of requests
	// ledgerReplyTTL is how long a reply that reports a ledger is cached. Most hosts
	// never become Raft members, and must not query all others every second.
	ledgerReplyTTL = time.Minute
)

// RunBootstrap takes part in creating the cluster until this server has a ledger
// or ctx ends. It is idempotent, and resumes after a crash at any point.
func (n *Node) RunBootstrap(ctx context.Context, b Bootstrap) error {
	b.Members = slices.Sorted(slices.Values(b.Members))
	tick := time.NewTicker(bootstrapEvery)
	defer tick.Stop()
	replies := map[haven.HostID]PromiseReply{}
	var refused time.Time // when a reply first reported a ledger
	last := ""
	for {
		if b.Current != nil {
			b.Members, b.Expect = b.Current()
		}
		plan := n.bootstrapStep(ctx, b, replies)
		switch reported := hasLedger(replies); {
		case !reported:
			refused = time.Time{}
		case refused.IsZero():
			refused = time.Now()
		case time.Since(refused) > ledgerReplyTTL:
			clear(replies)
		}
		if plan.Step == BootstrapDone {
			return nil
		}
		if text := string(plan.Step) + ": " + plan.Reason; text != last {
			last = text
			n.cfg.Log.Info("bootstrap", "step", plan.Step, "reason", plan.Reason)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-n.fatal:
			n.fatal <- err
			return err
		case <-tick.C:
		}
	}
}

func hasLedger(replies map[haven.HostID]PromiseReply) bool {
	for _, r := range replies {
		if r.Ledger {
			return true
		}
	}
	return false
}

// dropPromises forgets the replies of a finished round, except those that report a ledger.
func dropPromises(replies map[haven.HostID]PromiseReply) {
	maps.DeleteFunc(replies, func(_ haven.HostID, r PromiseReply) bool { return !r.Ledger })
}

func (n *Node) ledgerSeen() string {
	if n.layer.history.awaited {
		return "this server is waiting for the log of a recovered cluster"
	}
	if n.cfg.LedgerSeen != nil {
		if seen := n.cfg.LedgerSeen(); seen != "" {
			return seen
		}
	}
	if n.promises.hadMaster() {
		return "this host has had a master, and is waiting for the voters; if all of them are gone for good, stop its agent and delete its raft directory"
	}
	return ""
}

// bootstrapStep decides and carries out one step.
func (n *Node) bootstrapStep(ctx context.Context, b Bootstrap, replies map[haven.HostID]PromiseReply) BootstrapPlan {
	held, _ := n.promises.Held()
	view := BootstrapView{
		Self: n.id, Address: n.cfg.Address, Members: b.Members, Expect: b.Expect,
		HasLedger: n.HasLedger(), LedgerSeen: n.ledgerSeen(), Held: held, Replies: replies,
	}
	if view.LedgerSeen == "" { // Hosts that never vote repeat this step indefinitely, so keep it cheap.
		view.Live = b.Live()
	}
	plan := PlanBootstrap(view)
	ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()
	var err error
	switch plan.Step {
	case BootstrapDone:
	case BootstrapWait:
		dropPromises(replies)
		if held != (Promise{}) && held.Proposer != n.id {
			err = n.askWithdrawn(ctx, b.Peers, held)
		}
	case BootstrapPropose:
		err = n.promises.propose(ctx)
	case BootstrapWithdraw:
		dropPromises(replies)
		err = n.promises.withdraw(ctx)
	case BootstrapAsk:
		n.askPromises(ctx, b, held, plan.Ask, replies)
	case BootstrapBegin:
		err = n.createCluster(ctx, held, plan.Voters)
	}
	if !view.HasLedger && !n.promises.hadMaster() && b.HasMaster != nil && b.HasMaster() {
		err = errors.Join(err, n.promises.noteMaster(ctx))
	}
	if err != nil {
		plan.Reason = cmp.Or(plan.Reason, "failed") + ": " + err.Error()
	}
	return plan
}

// askPromises queries the hosts concurrently and stores the replies that arrive in time.
func (n *Node) askPromises(ctx context.Context, b Bootstrap, held Promise, hosts []haven.HostID, replies map[haven.HostID]PromiseReply) {
	req := PromiseRequest{Cluster: n.cfg.Cluster, Members: b.Members, Proposer: n.id, Round: held.Round}
	type answer struct {
		host  haven.HostID
		reply PromiseReply
		err   error
	}
	answers := make(chan answer, len(hosts))
	for _, h := range hosts {
		go func() {
			reply, err := b.Peers.RequestPromise(ctx, h, req)
			answers <- answer{h, reply, err}
		}()
	}
	for range hosts {
		a := <-answers // Each ends with ctx.
		if a.err != nil {
			n.cfg.Log.Debug("no response to a bootstrap vote request", "host", a.host, "err", a.err)
			delete(replies, a.host)
			continue
		}
		replies[a.host] = a.reply
	}
}

// askWithdrawn releases this server's promise if the proposer has withdrawn its round.
func (n *Node) askWithdrawn(ctx context.Context, peers BootstrapPeers, held Promise) error {
	gone, err := peers.ProposalWithdrawn(ctx, held.Proposer.Host(), held)
	if err != nil {
		return fmt.Errorf("ask host %s: %w", held.Proposer.Host(), err)
	}
	if !gone {
		return nil
	}
	return n.promises.release(ctx, held)
}

var errRoundOver = errors.New("the bootstrap round was withdrawn")

// createCluster writes the first log entry, which creates the ledger. Only this server has
// that entry, so only it can become the first leader.
func (n *Node) createCluster(ctx context.Context, held Promise, voters []Server) error {
	var conf raft.Configuration
	for _, s := range voters {
		conf.Servers = append(conf.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(s.ID), Address: raft.ServerAddress(joinAddress(s.ID, s.Address)),
		})
	}
	n.cfg.Log.Info("bootstrapping a new cluster", "voters", len(voters), "round", held.Round)
	err := n.promises.withLock(ctx, func(rec promiseRecord) (func() error, error) {
		if rec.Held == nil || *rec.Held != held || held.Proposer != n.id {
			return nil, errRoundOver
		}
		return func() error { return n.raft.BootstrapCluster(conf).Error() }, nil
	})
	if err == nil || n.HasLedger() {
		return nil
	}
	if !errors.Is(err, errRoundOver) && !errors.Is(err, haven.ErrUnavailable) {
		// The bootstrap may have stopped between its two writes. checkStorage repairs
		// that at the next start.
		n.fail(fmt.Errorf("bootstrap cluster: %w", err))
	}
	return fmt.Errorf("bootstrap cluster: %w", err)
}
