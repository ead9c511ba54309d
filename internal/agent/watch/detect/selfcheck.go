package detect

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/watch/detect/isolation"
)

// Echo checks whether anything on this host's network answers.
type Echo interface {
	// Ping sends one ping and waits until ctx ends. It returns Yes for an answer, No for none and
	// Unknown if it could not be sent, with a detail for operators.
	Ping(ctx context.Context, addr netip.Addr) (haven.Tri, string)
	// Gateways returns the gateways of the default routes.
	Gateways() ([]netip.Addr, error)
}

// Intervals and limits of the self-check.
const (
	SelfCheckInterval = 500 * time.Millisecond
	pingEvery         = time.Second
	pingTimeout       = time.Second
	// gatewaysEvery is how often the routes are read. The last gateways are kept, because a link that
	// goes down takes its routes with it.
	gatewaysEvery = 30 * time.Second
	maxAddresses  = 8
	// QuorumLossDelay is how long an agent may be without a master before it reports a loss of quorum. An election
	// takes a second or two.
	QuorumLossDelay = 10 * time.Second
)

// SelfView is an agent's view of its own connectivity.
type SelfView struct {
	isolation.Output
	Reached, Hosts int
	// NoQuorumSince is when this agent lost its master, if that counts as a loss of quorum (see SelfWatch.CheckQuorum).
	// Otherwise it is zero.
	NoQuorumSince time.Time
	votes         string // the number of reachable voters, as text for messages
	master        bool   // this agent is the master, which in a two-host cluster it can be alone
}

// RunSelfCheck updates this agent's SelfView until ctx ends.
func (sc *SelfCheck) RunSelfCheck(ctx context.Context) {
	w := SelfWatch{Check: sc, pings: make(chan isolation.Ping, 2*maxAddresses), begun: map[string]time.Time{}, busy: map[string]bool{}}
	tick := time.NewTicker(SelfCheckInterval)
	defer tick.Stop()
	for {
		w.updateView(ctx, time.Now())
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// SelfWatch is the state of RunSelfCheck.
type SelfWatch struct {
	Check    *SelfCheck
	machine  isolation.Machine
	handOver handOver
	pings    chan isolation.Ping // buffered for more pings than can be in flight

	gateways []netip.Addr
	readAt   time.Time
	begun    map[string]time.Time // start of each address's last ping
	busy     map[string]bool

	ClusterExists   bool      // there is a cluster: a master or a ledger was known
	masterlessSince time.Time // since when no master is known
	last            SelfView
}

func (w *SelfWatch) updateView(ctx context.Context, now time.Time) {
	reached, hosts := w.Check.Reach()
	in := w.input(now, haven.TriOf(2*reached.count > hosts))
	v := SelfView{Output: w.machine.Step(now, in), Reached: reached.count, Hosts: hosts, master: w.Check.d.Consensus.IsMaster()}
	w.CheckQuorum(now, &v, reached)
	w.handOverIfIsolated(now, v.State)
	w.publish(&v)
	w.last = v
	w.Check.Self.Store(&v)
	if v.ShouldPing {
		w.pingAddresses(ctx, now, in.Addresses)
	}
}

func (w *SelfWatch) input(now time.Time, majority haven.Tri) isolation.Input {
	sc := w.Check
	since := now.Add(-sc.d.Hosts.ConnectedTimeout())
	in := isolation.Input{Majority: majority, GossipContact: !sc.d.Consensus.Gossip.Alone()}
	ack := sc.d.Evidence.LastAck()
	in.DirectContact = (ack.From != "" && ack.From != sc.d.Host && ack.At.After(since)) ||
		slices.ContainsFunc(sc.d.Evidence.Connected(since), func(id haven.HostID) bool { return id != sc.d.Host }) ||
		slices.ContainsFunc(sc.d.Evidence.HostsThatAnswered(sc.d.Host, sc.d.Clock.At(since)), func(id haven.HostID) bool { return id != sc.d.Host })
	for _, addr := range w.addresses(now) {
		in.Addresses = append(in.Addresses, addr.String())
	}
	if sc.d.Echo == nil {
		in.WhyCannotPing = "this agent cannot send pings"
	}
	for {
		select {
		case p := <-w.pings:
			w.busy[p.Address] = false
			in.Pings = append(in.Pings, p)
			continue
		default:
		}
		return in
	}
}

// addresses returns the configured isolation addresses or, if there are none, the default gateways.
func (w *SelfWatch) addresses(now time.Time) []netip.Addr {
	if given := w.Check.d.Config.Current().Detection.IsolationAddresses; len(given) > 0 || w.Check.d.Echo == nil {
		return given
	}
	if w.readAt.IsZero() || now.Sub(w.readAt) >= gatewaysEvery {
		w.readAt = now
		found, err := w.Check.d.Echo.Gateways()
		if err != nil {
			w.Check.d.Throttle.Warn(context.Background(), w.Check.d.Log, "gateways", "gateways could not be found", "error", err)
		}
		if len(found) > 0 {
			w.gateways = found[:min(len(found), maxAddresses)]
		}
	}
	return w.gateways
}

// pingAddresses pings every address that is due and has no ping in flight.
func (w *SelfWatch) pingAddresses(ctx context.Context, now time.Time, addresses []string) {
	for _, text := range addresses {
		addr, err := netip.ParseAddr(text)
		if err != nil || w.busy[text] || now.Sub(w.begun[text]) < pingEvery {
			continue
		}
		w.busy[text], w.begun[text] = true, now
		w.Check.d.Tasks.Go(func() {
			limited, cancel := context.WithTimeout(ctx, pingTimeout)
			defer cancel()
			p := isolation.Ping{Address: text, Started: time.Now()}
			p.Result, p.Why = w.Check.d.Echo.Ping(limited, addr)
			p.Ended = time.Now()
			select {
			case w.pings <- p:
			case <-ctx.Done():
			}
		})
	}
}

// CheckQuorum sets v.NoQuorumSince if this agent has had no master for QuorumLossDelay although it reaches at least half of
// the hosts. That includes non-voters, which have no copy of the ledger.
func (w *SelfWatch) CheckQuorum(now time.Time, v *SelfView, reached Reach) {
	_, known := w.Check.d.Consensus.Master()
	w.ClusterExists = w.ClusterExists || known || w.Check.d.Ledger.Generation() > 0
	if known || !w.ClusterExists || w.Check.d.Consensus.Election.Store().OtherLeads {
		w.masterlessSince = time.Time{}
		return
	}
	if w.masterlessSince.IsZero() {
		w.masterlessSince = now
	}
	// In a small cluster, a host that reaches no other may be the only survivor.
	left := v.State == isolation.Partitioned && v.Hosts <= 3
	if now.Sub(w.masterlessSince) < QuorumLossDelay || (2*v.Reached < v.Hosts && !left) {
		return
	}
	v.NoQuorumSince = w.masterlessSince
	voters := w.Check.d.Consensus.NewestVoters()
	seen := 0
	for _, host := range voters {
		if reached.Has(host) {
			seen++
		}
	}
	v.votes = fmt.Sprintf("%d of %d voters", seen, len(voters))
	if len(voters) == 0 { // This host has no log, and has seen no voter since it started.
		v.votes = "no voter"
	}
}

// publish logs what changed and sends notifications.
func (w *SelfWatch) publish(v *SelfView) {
	w.Check.notifySelf(time.Now(), v, &w.last)
	if v.State == w.last.State && v.NoQuorumSince.IsZero() == w.last.NoQuorumSince.IsZero() {
		return
	}
	log := w.Check.d.Log.With("reached", v.Reached, "hosts", v.Hosts)
	if v.State != w.last.State && (w.last.State != "" || v.State != isolation.Connected) {
		switch v.State {
		case isolation.Connected:
			log.Info("this host is not isolated", "was", w.last.State, "why", v.Why)
		case isolation.Undetermined:
			log.Info("this host reaches no other host", "why", v.Why)
		case isolation.Partitioned:
			log.Warn("this host's network works, but no other host answers", "why", v.Why)
		case isolation.Isolated:
			log.Warn("this host is isolated", "why", v.Why)
		}
	}
	switch {
	case !v.NoQuorumSince.IsZero() && w.last.NoQuorumSince.IsZero():
		log.Warn("no quorum: this host cannot fence or restart anything", "voters", v.votes)
	case v.NoQuorumSince.IsZero() && !w.last.NoQuorumSince.IsZero():
		log.Info("quorum alarm ended: there is a master again, or this host now reaches fewer than half of the hosts")
	}
}
