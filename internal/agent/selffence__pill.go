package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/cluster"
	"github.com/haven-ha/haven/internal/agent/selffence/pill"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/storagebeat"
)

// The pace of a host that looks for pills, and its bounds.
const (
	pillEvery = 500 * time.Millisecond
	// pillAskTimeout bounds one question to a master: several fit into the patience.
	pillAskTimeout = time.Second
	// pillAskedFor is how long a host has to ask, and not to be heard otherwise, before
	// a master says yes: some reports, and less than the host's own patience.
	pillAskedFor = 3 * time.Second
	// resetAgain is after how long a reset that did not happen is tried again.
	resetAgain = 5 * time.Second
)

// pills is what this host needs to obey poison pills.
type pills struct {
	keys    pillKeys
	resets  atomic.Bool // this host obeys a pill now
	answers chan pill.Answer
}

// pillKeys make and know the seals of pills.
type pillKeys struct {
	mu   sync.Mutex
	keys [][]byte // the first one seals
}

func newPills(cluster string, secrets []cluster.Key) (*pills, error) {
	p := &pills{answers: make(chan pill.Answer, 8)}
	return p, p.keys.set(cluster, secrets)
}

// set takes the gossip keys: every agent has them, and nobody else.
func (k *pillKeys) set(cluster string, secrets []cluster.Key) error {
	var keys [][]byte
	for _, s := range secrets {
		key, err := storagebeat.PillKey(s, cluster)
		if err != nil {
			return err
		}
		keys = append(keys, key)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.keys = keys
	return nil
}

func (k *pillKeys) all() [][]byte {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys
}

// resetting says whether this host obeys a pill now. It shows no life any more on
// purpose: a watchdog is not petted.
func (a *Agent) resetting() bool { return a.pills.resets.Load() }

// errResetting is why a watchdog is not petted by a host that obeys a pill.
var errResetting = errors.New("this host obeys a poison pill and resets itself")

func (a *Agent) setResetting(now bool) {
	a.pills.resets.Store(now)
	if a.dog != nil {
		a.dog.held.Store(now)
	}
}

// obeysPills says whether a host is configured to.
func (a *Agent) obeysPills(id haven.HostID) bool {
	h, ok := a.cfg.Host(id)
	return ok && h.Fencing.PoisonPill
}

// pillLoop looks into this host's mailboxes, until ctx ends.
func (a *Agent) pillLoop(ctx context.Context) {
	w := pillWatch{a: a, machine: pill.New(pill.Config{
		Boot: a.d.Boot, Enabled: a.obeysPills(a.d.Host),
		// A slow store is read every so often only.
		Fresh: max(pill.DefaultFresh, 2*(a.cfg.Heartbeat.Interval+a.cfg.Heartbeat.IOTimeout)),
		Gap:   2 * pillEvery,
	})}
	tick := time.NewTicker(pillEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			w.look(ctx, time.Now())
		}
	}
}

// pillWatch is the loop's own memory.
type pillWatch struct {
	a       *Agent
	machine *pill.Machine
	asking  atomic.Bool
	ending  atomic.Bool // a reset is under way
	ended   time.Time   // when the last one was begun
	told    map[pill.Ignored]bool
	looked  time.Time     // when it last looked
	boot    time.Duration // the same, by the clock that goes on in a suspension
}

// slept says whether this machine was suspended since the last look.
func (w *pillWatch) slept(now time.Time) bool {
	boot := w.a.d.Boottime()
	asleep := boot - w.boot - now.Sub(w.looked)
	first := w.looked.IsZero()
	w.looked, w.boot = now, boot
	return !first && asleep > pillEvery
}

// maxTold bounds what is remembered of what was logged.
const maxTold = 256

func (w *pillWatch) look(ctx context.Context, now time.Time) {
	in := w.input()
	in.Slept = w.slept(now)
	out := w.machine.Step(now, in)
	for _, i := range out.Ignored {
		w.ignored(i)
	}
	w.a.setResetting(out.Obey != nil)
	switch {
	case out.Obey != nil:
		w.obey(now, *out.Obey, out.Why)
	case out.Ask != nil:
		w.ask(ctx, *out.Ask)
	}
}

// ignored tells once of each pill that is not obeyed. Most of them are what a master
// left before this host was powered off.
func (w *pillWatch) ignored(i pill.Ignored) {
	if w.told[i] {
		return
	}
	if w.told == nil || len(w.told) >= maxTold {
		w.told = map[pill.Ignored]bool{}
	}
	w.told[i] = true
	w.a.log.Warn("a poison pill is not obeyed", "why", i.Why, "store", i.Store,
		"incident", i.Pill.Incident, "attempt", i.Pill.Attempt, "term", i.Pill.Term.String(), "by", i.Pill.By)
}

func (w *pillWatch) input() pill.Input {
	a := w.a
	in := pill.Input{Highest: a.executor.Highest(), Heard: a.ev.lastAck().at}
	keys := a.sealKeys()
	for _, m := range a.monitors {
		box := m.Mailbox()
		if box.Pill != nil {
			in.Letters = append(in.Letters, pill.Letter{Store: box.Store, Read: box.Read, Pill: *box.Pill, Sealed: box.Pill.SealedBy(keys...)})
		}
	}
	for {
		select {
		case ans := <-a.pills.answers:
			in.Answers = append(in.Answers, ans)
			continue
		default:
		}
		return in
	}
}

// ask asks the master, one question at a time.
func (w *pillWatch) ask(ctx context.Context, p storagebeat.Pill) {
	if !w.asking.CompareAndSwap(false, true) {
		return
	}
	a := w.a
	a.quiet.Warn(ctx, a.log, "pill/ask", "a poison pill for this host was found; a master is asked", "incident", p.Incident, "attempt", p.Attempt, "term", p.Term.String(), "by", p.By)
	a.owned.Go(func() {
		defer w.asking.Store(false)
		ctx, cancel := context.WithTimeout(ctx, pillAskTimeout)
		defer cancel()
		ans, err := a.askAboutPill(ctx, p)
		if err != nil {
			a.log.Debug("no master answers about the poison pill", "error", err)
			return
		}
		if !ans.Stands {
			a.log.Info("the master says that the poison pill does not stand", "why", ans.Why, "incident", p.Incident, "attempt", p.Attempt)
		}
		select {
		case a.pills.answers <- pill.Answer{
			Name: pill.Name{Incident: p.Incident, Attempt: p.Attempt, Term: p.Term}, Stands: ans.Stands, Why: ans.Why,
		}:
		default: // The loop stands still; it asks again.
		}
	})
}

func (a *Agent) askAboutPill(ctx context.Context, p storagebeat.Pill) (ans peer.PillAnswer, err error) {
	master, ok := a.master()
	if !ok {
		return ans, haven.ErrNotMaster
	}
	q := peer.PillRequest{Boot: a.d.Boot, Incident: p.Incident, Attempt: int(p.Attempt)}
	ans, err = a.peers.ConfirmPill.Call(ctx, master, q)
	if err == nil && ans.Term.Older(a.executor.Highest()) {
		err = fmt.Errorf("answer of %s: %w", master, haven.ErrStaleTerm)
	}
	return ans, err
}

// obey says a last word and resets the machine. From here on nothing is waited for
// that may hang.
func (w *pillWatch) obey(now time.Time, p storagebeat.Pill, why string) {
	if !w.ended.IsZero() && now.Sub(w.ended) < resetAgain || !w.ending.CompareAndSwap(false, true) {
		return
	}
	w.ended = now
	a := w.a
	a.log.Error("a poison pill is obeyed: this machine is reset now", "why", why,
		"incident", p.Incident, "attempt", p.Attempt, "term", p.Term.String(), "by", p.By, "boot", p.Boot)
	a.owned.Go(func() {
		defer w.ending.Store(false)
		a.sayLast(now)
		if a.d.Reset == nil {
			a.log.Error("this agent has no means to reset the machine; an armed watchdog does it")
			return
		}
		if err := a.d.Reset(); err != nil {
			a.log.Error("the machine could not be reset; an armed watchdog does it, and it is tried again", "error", err)
		}
	})
}

// sealKeys returns the keys that authenticate poison pills. The first one seals new pills.
func (a *Agent) sealKeys() [][]byte { return a.pills.keys.all() }

// setSealKeys derives those keys from new gossip keys.
func (a *Agent) setSealKeys(gossip []cluster.Key) error {
	return a.pills.keys.set(a.cfg.Cluster, gossip)
}
