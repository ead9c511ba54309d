package selffence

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
	PillInterval = 500 * time.Millisecond
	// PillAskTimeout bounds one question to a master: several fit into the patience.
	PillAskTimeout = time.Second
	// PillAskedFor is how long a host has to ask, and not to be heard otherwise, before
	// a master says yes: some reports, and less than the host's own patience.
	PillAskedFor = 3 * time.Second
	// ResetAgain is after how long a reset that did not happen is tried again.
	ResetAgain = 5 * time.Second
)

// Pills is what this host needs to obey poison pills.
type Pills struct {
	keys    pillKeys
	resets  atomic.Bool // this host obeys a pill now
	answers chan pill.Answer
}

// pillKeys make and know the seals of pills.
type pillKeys struct {
	mu   sync.Mutex
	keys [][]byte // the first one seals
}

func NewPills(cluster string, secrets []cluster.Key) (*Pills, error) {
	p := &Pills{answers: make(chan pill.Answer, 8)}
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

// Resetting says whether this host obeys a pill now. It shows no life any more on
// purpose: a watchdog is not petted.
func (gd *Guard) Resetting() bool { return gd.Pills.resets.Load() }

// ErrResetting is why a watchdog is not petted by a host that obeys a pill.
var ErrResetting = errors.New("this host obeys a poison pill and resets itself")

func (gd *Guard) SetResetting(now bool) {
	gd.Pills.resets.Store(now)
	if gd.Watchdog != nil {
		gd.Watchdog.held.Store(now)
	}
}

// ObeysPills says whether a host is configured to.
func (gd *Guard) ObeysPills(id haven.HostID) bool {
	h, ok := gd.d.Config.Host(id)
	return ok && h.Fencing.PoisonPill
}

// RunPills looks into this host's mailboxes, until ctx ends.
func (gd *Guard) RunPills(ctx context.Context) {
	w := PillWatch{Gd: gd, machine: pill.New(pill.Config{
		Boot: gd.d.Boot, Enabled: gd.ObeysPills(gd.d.Host),
		// A slow store is read every so often only.
		Fresh: max(pill.DefaultFresh, 2*(gd.d.Config.Heartbeat.Interval+gd.d.Config.Heartbeat.IOTimeout)),
		Gap:   2 * PillInterval,
	})}
	tick := time.NewTicker(PillInterval)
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

// PillWatch is the loop's own memory.
type PillWatch struct {
	Gd      *Guard
	machine *pill.Machine
	asking  atomic.Bool
	ending  atomic.Bool // a reset is under way
	ended   time.Time   // when the last one was begun
	told    map[pill.Ignored]bool
	looked  time.Time     // when it last looked
	boot    time.Duration // the same, by the clock that goes on in a suspension
}

// Slept says whether this machine was suspended since the last look.
func (w *PillWatch) Slept(now time.Time) bool {
	boot := w.Gd.d.Boottime()
	asleep := boot - w.boot - now.Sub(w.looked)
	first := w.looked.IsZero()
	w.looked, w.boot = now, boot
	return !first && asleep > PillInterval
}

// maxTold bounds what is remembered of what was logged.
const maxTold = 256

func (w *PillWatch) look(ctx context.Context, now time.Time) {
	in := w.input()
	in.Slept = w.Slept(now)
	out := w.machine.Step(now, in)
	for _, i := range out.Ignored {
		w.ignored(i)
	}
	w.Gd.SetResetting(out.Obey != nil)
	switch {
	case out.Obey != nil:
		w.obey(now, *out.Obey, out.Why)
	case out.Ask != nil:
		w.ask(ctx, *out.Ask)
	}
}

// ignored tells once of each pill that is not obeyed. Most of them are what a master
// left before this host was powered off.
func (w *PillWatch) ignored(i pill.Ignored) {
	if w.told[i] {
		return
	}
	if w.told == nil || len(w.told) >= maxTold {
		w.told = map[pill.Ignored]bool{}
	}
	w.told[i] = true
	w.Gd.d.Log.Warn("a poison pill is not obeyed", "why", i.Why, "store", i.Store,
		"incident", i.Pill.Incident, "attempt", i.Pill.Attempt, "term", i.Pill.Term.String(), "by", i.Pill.By)
}

func (w *PillWatch) input() pill.Input {
	gd := w.Gd
	in := pill.Input{Highest: gd.d.Executor.Highest(), Heard: gd.d.Evidence.LastAck().At}
	keys := gd.SealKeys()
	for _, m := range gd.d.Heartbeats.Monitors {
		box := m.Mailbox()
		if box.Pill != nil {
			in.Letters = append(in.Letters, pill.Letter{Store: box.Store, Read: box.Read, Pill: *box.Pill, Sealed: box.Pill.SealedBy(keys...)})
		}
	}
	for {
		select {
		case ans := <-gd.Pills.answers:
			in.Answers = append(in.Answers, ans)
			continue
		default:
		}
		return in
	}
}

// ask asks the master, one question at a time.
func (w *PillWatch) ask(ctx context.Context, p storagebeat.Pill) {
	if !w.asking.CompareAndSwap(false, true) {
		return
	}
	gd := w.Gd
	gd.d.Throttle.Warn(ctx, gd.d.Log, "pill/ask", "a poison pill for this host was found; a master is asked", "incident", p.Incident, "attempt", p.Attempt, "term", p.Term.String(), "by", p.By)
	gd.d.Tasks.Go(func() {
		defer w.asking.Store(false)
		ctx, cancel := context.WithTimeout(ctx, PillAskTimeout)
		defer cancel()
		ans, err := gd.askAboutPill(ctx, p)
		if err != nil {
			gd.d.Log.Debug("no master answers about the poison pill", "error", err)
			return
		}
		if !ans.Stands {
			gd.d.Log.Info("the master says that the poison pill does not stand", "why", ans.Why, "incident", p.Incident, "attempt", p.Attempt)
		}
		select {
		case gd.Pills.answers <- pill.Answer{
			Name: pill.Name{Incident: p.Incident, Attempt: p.Attempt, Term: p.Term}, Stands: ans.Stands, Why: ans.Why,
		}:
		default: // The loop stands still; it asks again.
		}
	})
}

func (gd *Guard) askAboutPill(ctx context.Context, p storagebeat.Pill) (ans peer.PillAnswer, err error) {
	master, ok := gd.d.Consensus.Master()
	if !ok {
		return ans, haven.ErrNotMaster
	}
	q := peer.PillRequest{Boot: gd.d.Boot, Incident: p.Incident, Attempt: int(p.Attempt)}
	ans, err = gd.d.Peers.ConfirmPill.Call(ctx, master, q)
	if err == nil && ans.Term.Older(gd.d.Executor.Highest()) {
		err = fmt.Errorf("answer of %s: %w", master, haven.ErrStaleTerm)
	}
	return ans, err
}

// obey says a last word and resets the machine. From here on nothing is waited for
// that may hang.
func (w *PillWatch) obey(now time.Time, p storagebeat.Pill, why string) {
	if !w.ended.IsZero() && now.Sub(w.ended) < ResetAgain || !w.ending.CompareAndSwap(false, true) {
		return
	}
	w.ended = now
	gd := w.Gd
	gd.d.Log.Error("a poison pill is obeyed: this machine is reset now", "why", why,
		"incident", p.Incident, "attempt", p.Attempt, "term", p.Term.String(), "by", p.By, "boot", p.Boot)
	gd.d.Tasks.Go(func() {
		defer w.ending.Store(false)
		gd.d.Heartbeats.WriteFinal(now)
		if gd.d.Reset == nil {
			gd.d.Log.Error("this agent has no means to reset the machine; an armed watchdog does it")
			return
		}
		if err := gd.d.Reset(); err != nil {
			gd.d.Log.Error("the machine could not be reset; an armed watchdog does it, and it is tried again", "error", err)
		}
	})
}

// SealKeys returns the keys that authenticate poison pills. The first one seals new pills.
func (gd *Guard) SealKeys() [][]byte { return gd.Pills.keys.all() }

// SetSealKeys derives those keys from new gossip keys.
func (gd *Guard) SetSealKeys(gossip []cluster.Key) error {
	return gd.Pills.keys.set(gd.d.Config.Cluster, gossip)
}
