package detect

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/detect/isolation"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/notify"
)

// Echo checks whether anything on this host's network answers.
type Echo interface {
	// Ping sends one ping and waits until ctx ends. It returns Yes for an answer, No for none and
	// Unknown if it could not be sent, with a detail for operators.
	Ping(ctx context.Context, addr netip.Addr) (haven.Tri, string)
	// Gateways are those of the default routes.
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
	// QuorumPatience is how long an agent may know no master before the side that it
	// is on counts as one without quorum: elections take a second or two.
	QuorumPatience = 10 * time.Second
)

// SelfView is what an agent knows about itself at one moment.
type SelfView struct {
	isolation.Output
	Reached, Hosts int
	// NoQuorum is since when this agent has known no master although it sees half
	// of the hosts or more; zero when that is not so.
	NoQuorum time.Time
	Votes    string // how many voters it sees, for people
}

// RunSelfCheck updates this agent's SelfView until ctx ends.
func (sc *SelfCheck) RunSelfCheck(ctx context.Context) {
	w := SelfWatch{Sc: sc, pings: make(chan isolation.Ping, 2*maxAddresses), begun: map[string]time.Time{}, busy: map[string]bool{}}
	tick := time.NewTicker(SelfCheckInterval)
	defer tick.Stop()
	for {
		w.look(ctx, time.Now())
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// SelfWatch is the state of RunSelfCheck.
type SelfWatch struct {
	Sc      *SelfCheck
	machine isolation.Machine
	pings   chan isolation.Ping // room for more than can be under way

	gateways []netip.Addr
	readAt   time.Time
	begun    map[string]time.Time // of each address's last ping
	busy     map[string]bool

	Founded    bool      // there is a cluster: a master or a ledger was known
	masterless time.Time // since when no master is known
	last       SelfView
}

func (w *SelfWatch) look(ctx context.Context, now time.Time) {
	reached, hosts := w.Sc.Reach()
	in := w.input(now, haven.TriOf(2*reached.count > hosts))
	v := SelfView{Output: w.machine.Step(now, in), Reached: reached.count, Hosts: hosts}
	w.Quorum(now, &v, reached)
	w.publish(&v)
	w.last = v
	w.Sc.Self.Store(&v)
	if v.Ask {
		w.ask(ctx, now, in.Addresses)
	}
}

func (w *SelfWatch) input(now time.Time, majority haven.Tri) isolation.Input {
	sc := w.Sc
	since := now.Add(-sc.d.Hosts.ConnectedFor())
	in := isolation.Input{Majority: majority, Gossip: !sc.d.Consensus.Gossip.Alone()}
	ack := sc.d.Evidence.LastAck()
	in.Direct = ack.From != "" && ack.From != sc.d.Host && ack.At.After(since) ||
		slices.ContainsFunc(sc.d.Evidence.Connected(since), func(id haven.HostID) bool { return id != sc.d.Host }) ||
		slices.ContainsFunc(sc.d.Evidence.Answered(sc.d.Host, sc.d.Clock.At(since)), func(id haven.HostID) bool { return id != sc.d.Host })
	for _, addr := range w.addresses(now) {
		in.Addresses = append(in.Addresses, addr.String())
	}
	if sc.d.Echo == nil {
		in.Unusable = "this agent has no means to"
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

// addresses are those of the configuration, or the gateways.
func (w *SelfWatch) addresses(now time.Time) []netip.Addr {
	if given := w.Sc.d.Config.Detection.IsolationAddresses; len(given) > 0 || w.Sc.d.Echo == nil {
		return given
	}
	if w.readAt.IsZero() || now.Sub(w.readAt) >= gatewaysEvery {
		w.readAt = now
		found, err := w.Sc.d.Echo.Gateways()
		if err != nil {
			w.Sc.d.Throttle.Warn(context.Background(), w.Sc.d.Log, "gateways", "gateways could not be found", "error", err)
		}
		if len(found) > 0 {
			w.gateways = found[:min(len(found), maxAddresses)]
		}
	}
	return w.gateways
}

// ask pings every address that is due and not being asked already.
func (w *SelfWatch) ask(ctx context.Context, now time.Time, addresses []string) {
	for _, text := range addresses {
		addr, err := netip.ParseAddr(text)
		if err != nil || w.busy[text] || now.Sub(w.begun[text]) < pingEvery {
			continue
		}
		w.busy[text], w.begun[text] = true, now
		w.Sc.d.Tasks.Go(func() {
			limited, cancel := context.WithTimeout(ctx, pingTimeout)
			defer cancel()
			p := isolation.Ping{Address: text, Started: time.Now()}
			p.Result, p.Why = w.Sc.d.Echo.Ping(limited, addr)
			p.Ended = time.Now()
			select {
			case w.pings <- p:
			case <-ctx.Done():
			}
		})
	}
}

// Quorum notes how long a side with half of the hosts has been without a master.
// A host that does not vote has no ledger of its own, and alarms all the same.
func (w *SelfWatch) Quorum(now time.Time, v *SelfView, reached Reach) {
	_, known := w.Sc.d.Consensus.Master()
	w.Founded = w.Founded || known || w.Sc.d.Ledger.Generation() > 0
	if known || !w.Founded {
		w.masterless = time.Time{}
		return
	}
	if w.masterless.IsZero() {
		w.masterless = now
	}
	// In a small cluster a host that sees nobody may well be the only one that is left.
	left := v.State == isolation.Partitioned && v.Hosts <= 3
	if now.Sub(w.masterless) < QuorumPatience || 2*v.Reached < v.Hosts && !left {
		return
	}
	v.NoQuorum = w.masterless
	voters := w.Sc.d.Consensus.KnownVoters()
	seen := 0
	for _, host := range voters {
		if reached.Has(host) {
			seen++
		}
	}
	v.Votes = fmt.Sprintf("%d of %d voters", seen, len(voters))
}

// publish logs what changed and sends notifications.
func (w *SelfWatch) publish(v *SelfView) {
	w.Sc.NotifySelf(time.Now(), v, &w.last)
	if v.State == w.last.State && v.NoQuorum.IsZero() == w.last.NoQuorum.IsZero() {
		return
	}
	log := w.Sc.d.Log.With("reached", v.Reached, "hosts", v.Hosts)
	if v.State != w.last.State && (w.last.State != "" || v.State != isolation.Connected) {
		switch v.State {
		case isolation.Connected:
			log.Info("this host is not isolated", "was", w.last.State, "why", v.Why)
		case isolation.Alone:
			log.Info("this host sees nobody", "why", v.Why)
		case isolation.Partitioned:
			log.Warn("this host is cut off from all others, or they are dead; its network works", "why", v.Why)
		case isolation.Isolated:
			log.Warn("this host is isolated; its VMs keep running", "why", v.Why)
		}
	}
	switch {
	case !v.NoQuorum.IsZero() && w.last.NoQuorum.IsZero():
		log.Warn("no quorum on this side: nothing is fenced or restarted here", "voters", v.Votes)
	case v.NoQuorum.IsZero() && !w.last.NoQuorum.IsZero():
		log.Info("there is a quorum again, or less than half of the hosts are on this side")
	}
}

// Isolated reports whether this agent considers its host isolated.
func (sc *SelfCheck) Isolated() bool {
	v := sc.Self.Load()
	return v != nil && v.State == isolation.Isolated
}

// ViewSelf returns this agent's view of itself for the API.
func (sc *SelfCheck) ViewSelf() client.SelfView {
	v := sc.Self.Load()
	if v == nil {
		return client.SelfView{Watchdog: sc.d.ViewWatchdog()}
	}
	return client.SelfView{
		State: string(v.State), Since: v.Since.UTC().Round(time.Second), Why: v.Why,
		Reached: v.Reached, Hosts: v.Hosts, Majority: haven.TriOf(2*v.Reached > v.Hosts),
		Watchdog: sc.d.ViewWatchdog(),
	}
}

// SelfHold returns the no-quorum hold, if it applies. It needs no master, because most hosts may be on
// a side that cannot act.
func (sc *SelfCheck) SelfHold() (haven.Hold, bool) {
	v := sc.Self.Load()
	if v == nil || v.NoQuorum.IsZero() {
		return haven.Hold{}, false
	}
	return haven.Hold{
		Reason: haven.HoldNoQuorum, Since: v.NoQuorum.UTC().Round(time.Second),
		Detail: fmt.Sprintf("no quorum: %s sees %d of %d hosts and %s, and no master", sc.d.Host, v.Reached, v.Hosts, v.Votes),
	}, true
}

// SelfSummary describes this host's worst problem, or returns "".
func (sc *SelfCheck) SelfSummary(v client.SelfView) string {
	switch isolation.State(v.State) {
	case isolation.Isolated:
		return fmt.Sprintf("This host, %s, has been isolated since %s: %s. Its VMs keep running.", sc.d.Host, v.Since.Format(time.RFC3339), v.Why)
	case isolation.Partitioned:
		return fmt.Sprintf("This host, %s, has been cut off from all others since %s: %s. Its VMs keep running.", sc.d.Host, v.Since.Format(time.RFC3339), v.Why)
	case isolation.Connected, isolation.Alone:
	}
	return watchdogSentence(sc.d.Host, v.Watchdog)
}

// selfPatience is how long an agent must see no other host before it notifies: at a cold start the
// others come up a moment later.
const selfPatience = 10 * time.Second

// NotifySelf sends notifications about this host's isolation and quorum. It cannot leave that to a
// master, since this side may have none.
func (sc *SelfCheck) NotifySelf(now time.Time, v, was *SelfView) {
	tell := func(kind, text string, since time.Time) {
		sc.d.Notices.Notify(notify.Event{Kind: kind, Host: sc.d.Host, Text: text, ID: notify.NewID(kind, string(sc.d.Host), since.UTC().Format(time.RFC3339))})
	}
	lost := v.State == isolation.Isolated || v.State == isolation.Partitioned
	switch {
	case lost && v.State != sc.notified && now.Sub(v.Since) >= selfPatience:
		sc.notified = v.State
		if v.State == isolation.Isolated {
			tell(notify.KindIsolated, fmt.Sprintf("%s is isolated; its VMs keep running: %s", sc.d.Host, v.Why), v.Since)
		} else {
			tell(notify.KindCutOff, fmt.Sprintf("%s is cut off from all others, or they are dead; its network works: %s", sc.d.Host, v.Why), v.Since)
		}
	case v.State == isolation.Connected && sc.notified != "":
		sc.notified = ""
		tell(notify.KindRejoined, fmt.Sprintf("%s is not isolated any more: %s", sc.d.Host, v.Why), now)
	}
	switch {
	case !v.NoQuorum.IsZero() && was.NoQuorum.IsZero():
		tell(notify.KindNoQuorum, fmt.Sprintf("no quorum on the side of %s: it sees %d of %d hosts, %s and no master; nothing is fenced or restarted here", sc.d.Host, v.Reached, v.Hosts, v.Votes), v.NoQuorum)
	case v.NoQuorum.IsZero() && !was.NoQuorum.IsZero():
		tell(notify.KindQuorum, fmt.Sprintf("there is a master again, or less than half of the hosts are on the side of %s", sc.d.Host), now)
	}
}

// watchdogSentence describes a problem with the watchdog, or returns "".
func watchdogSentence(host haven.HostID, v *client.WatchdogView) string {
	switch {
	case v == nil:
		return ""
	case v.ResetsIn > 0:
		return fmt.Sprintf("This host, %s, shows the cluster no life: its watchdog RESETS it in %s.", host, v.ResetsIn.Duration().Round(time.Second))
	case v.Why != "":
		return fmt.Sprintf("The watchdog of this host, %s, is %s: %s.", host, v.State, v.Why)
	}
	return ""
}
