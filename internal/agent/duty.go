package agent

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/detector"
	"github.com/haven-ha/haven/election"
	"github.com/haven-ha/haven/internal/agent/master/hostcheck"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
)

// mastery is the work of one term as master.
type mastery struct {
	*leadership
	machine *recovery.Machine
	ready   bool // everything that earlier masters committed is applied here
	// input is what the machine was told last.
	input atomic.Pointer[recovery.Input]
	// survey holds what the hosts have for VMs, and assessments what follows from it.
	survey      hostcheck.Survey
	assessments atomic.Pointer[assessments]
	// placements holds where the VMs of each host would go if it failed.
	placements atomic.Pointer[placements]
}

// dutyIdle is the pace of the master's work while nothing happens. With 20 000 VMs one
// turn takes a tenth of a second.
const dutyIdle = time.Second

// dutyLoop does the master's work after each judgement that shows something new, and
// once a second. It may wait for the ledger to commit, which the judgements must not.
func (a *Agent) dutyLoop(ctx context.Context) {
	timer := time.NewTimer(judgeIdle)
	defer timer.Stop()
	var last time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			a.kick() // It comes back with a judgement.
			continue
		case <-a.evaluated():
		}
		if a.latest().index < a.decided.Load() {
			a.kick() // That was judged before the last decisions.
			continue
		}
		now := time.Now()
		if !a.takeNews() && now.Sub(last) < dutyIdle {
			continue
		}
		last = now
		if wake, ok := a.duty(ctx); ok {
			timer.Reset(wake)
		}
	}
}

// ledgerIndex is that of the latest log entry in this agent's copy of the ledger.
func (a *Agent) ledgerIndex() (index uint64) {
	a.ledger.View(func(_ *ledger.State, at ledger.Position) { index = at.Index })
	return index
}

// duty does the master's work once, and returns when it wants to be called
// again. On an agent that is not the master it does nothing.
func (a *Agent) duty(ctx context.Context) (time.Duration, bool) {
	select {
	case a.dutyTurn <- struct{}{}:
		defer func() { <-a.dutyTurn }()
	case <-ctx.Done():
		return 0, false
	}
	m := a.currentMastery(ctx)
	if m == nil {
		return 0, false
	}
	var out recovery.Output
	in, heard := a.recoveryInput(m)
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		if s.Generation == 0 {
			return
		}
		a.fillLedgerViews(s, &in, heard)
		out = m.machine.Step(s, in)
		awaited := recovery.Awaited(s)
		a.awaited.Store(&awaited)
		m.input.Store(&in)
	})
	for _, n := range out.Notices {
		a.tellPeople(n)
	}
	commands := append(out.Commands, a.lessons()...)
	if len(commands) > 0 {
		err := a.propose(ctx, commands...)
		a.decided.Store(a.ledgerIndex())
		if err != nil {
			a.log.Warn("decisions were not committed", "error", err)
			a.giveUp(ctx, m, out.Acts, err)
			return judgeIdle, true
		}
	}
	a.logDecisions(out.Commands)
	a.measureRecoveries(out.Commands)
	for _, act := range out.Acts {
		a.owned.Go(func() { a.perform(ctx, m, act) })
	}
	if len(out.Commands) > 0 {
		return time.Millisecond, true
	}
	return out.Wake, out.Wake > 0
}

// logDecisions writes one line for each change of a verdict that was recorded (P9).
func (a *Agent) logDecisions(cmds []ledger.Command) {
	for _, c := range cmds {
		r, ok := c.(ledger.RecordDecisions)
		if !ok {
			continue
		}
		for _, d := range r.Decisions {
			var evidence []string
			for _, e := range d.Evidence {
				evidence = append(evidence, e.String())
			}
			a.log.Info("decision", "host", d.Host, "boot", d.Boot, "verdict", d.To, "was", d.From, "why", d.Why, "term", d.Term.String(), "left_out", d.LeftOut, "evidence", evidence)
		}
	}
}

// currentMastery begins, keeps or ends this agent's work as master.
func (a *Agent) currentMastery(ctx context.Context) *mastery {
	lead := a.election.Leader()
	if lead.Host != "" {
		a.noteMaster(lead.Host)
	}
	if !lead.Self || !a.election.IsLeader() {
		if a.mastery != nil {
			a.log.Info("not the master any more", "term", a.mastery.term.String())
			a.endMastery()
		}
		return nil
	}
	raftTerm := lead.Term
	if a.mastery == nil || a.mastery.term.Term != raftTerm || a.superseded(ctx) {
		a.endMastery()
		a.mastery = &mastery{machine: recovery.New(a.recoveryConfig()), leadership: &leadership{term: haven.Term{Term: raftTerm}, since: time.Now()}}
	}
	m := a.mastery
	if !m.ready {
		ctx, cancel := context.WithTimeout(ctx, applyTimeout)
		defer cancel()
		if err := a.election.Barrier(ctx); err != nil {
			a.log.Debug("master is not ready yet", "error", err)
			return nil
		}
		if err := a.found(ctx); err != nil {
			a.log.Warn("ledger could not be founded", "error", err)
			return nil
		}
		if a.superseded(ctx) {
			return nil
		}
		m.ready, m.readyAt = true, time.Now()
		m.term.Generation = a.ledger.Generation()
		a.current.Store(m)
		a.setLeading(m.leadership)
		a.owned.Go(func() { a.cluster.Proclaim(m.term) })
		a.log.Info("this agent is the master", "term", m.term.String())
		// What was judged so far was judged by an older ledger.
		a.decided.Store(a.ledgerIndex())
		a.kick()
		return nil
	}
	return m
}

func (a *Agent) endMastery() {
	a.mastery = nil
	a.setLeading(nil)
	a.current.Store(nil)
	a.ev.forgetReports()
}

// found names the cluster in a ledger that has just been begun. Where an older one was
// lost, agents remember its terms, and obey only a newer generation.
func (a *Agent) found(ctx context.Context) error {
	if a.ledger.Generation() > 0 {
		return nil
	}
	return a.propose(ctx, ledger.Found{Cluster: a.cfg.Cluster, Generation: a.newestGeneration() + 1, By: string(a.d.Host), At: time.Now()})
}

// propose commits commands, in order. Commands that the ledger rejects are
// logged and dropped: the machine looks at the ledger again and decides anew.
func (a *Agent) propose(ctx context.Context, cmds ...ledger.Command) error {
	_, err := a.commit(ctx, cmds...)
	return err
}

// commit is propose with the ledger's word on each command.
func (a *Agent) commit(ctx context.Context, cmds ...ledger.Command) ([]error, error) {
	var all []error
	level := a.ledger.Level()
	for len(cmds) > 0 {
		n, data, err := packEntry(level, cmds)
		if err != nil {
			return all, err
		}
		ctx, cancel := context.WithTimeout(ctx, applyTimeout)
		answer, err := a.applyEntry(ctx, data)
		cancel()
		if err != nil {
			return all, fmt.Errorf("commit %s: %w", ledger.Kind(cmds[0]), err)
		}
		errs, ok := answer.Value.([]error)
		if !ok {
			return all, fmt.Errorf("commit %s: the ledger answers %v", ledger.Kind(cmds[0]), answer.Value)
		}
		for i, e := range errs {
			if e != nil {
				a.log.Info("the ledger did not take a command", "command", ledger.Kind(cmds[i]), "error", e)
			}
		}
		all = append(all, errs...)
		cmds = cmds[n:]
	}
	return all, nil
}

// packEntry encodes as many of the commands as fit into one log entry, as every
// agent understands them while a level is in force.
func packEntry(level int, cmds []ledger.Command) (int, []byte, error) {
	n := len(cmds)
	for {
		data, err := ledger.EncodeAt(level, cmds[:n]...)
		if err != nil {
			return 0, nil, err
		}
		if len(data) <= election.MaxCommand || n == 1 {
			return n, data, nil
		}
		n = (n + 1) / 2
	}
}

// recoveryInput gathers what the machine may know, but for what only the ledger
// tells, and the reports that it is made of.
func (a *Agent) recoveryInput(m *mastery) (recovery.Input, map[haven.HostID]*heard) {
	in, reports := a.currentInput(m)
	in.Done = a.takeDone(m)
	return in, reports
}

// currentInput is recoveryInput without the acts that ended. It has no side effects.
func (a *Agent) currentInput(m *mastery) (recovery.Input, map[haven.HostID]*heard) {
	in := recovery.Input{Now: time.Now(), Self: a.d.Host, Term: m.term, Hosts: map[haven.HostID]recovery.HostView{}}
	j := a.latest()
	reports := map[haven.HostID]*heard{}
	for _, h := range j.out.Holds {
		in.Brakes = append(in.Brakes, a.holdOf(h))
	}
	for _, h := range j.out.Hosts {
		reports[h.Host] = a.ev.reportOf(h.Host)
		v := a.hostView(in.Now, h, reports[h.Host])
		v.Boot, v.Beat, v.Departed = j.boots[h.Host], j.lists[h.Host], j.departed[h.Host]
		v.Unmet = m.survey.Unmet(h.Host)
		if j.reign == m.leadership {
			a.addWatchdog(&v, h.Host, in.Now, j.dogs[h.Host])
		}
		if h.Suspected {
			v.DevicesAnswer = a.power.answersSince(h.Host, a.clock.timeOf(h.SuspectedSince))
		}
		in.Hosts[h.Host] = v
	}
	return in, reports
}

// ended is the end of an act, and in which mastery it was begun.
type ended struct {
	by *mastery
	recovery.Done
}

// takeDone returns the acts that ended. What an earlier mastery began means
// nothing to this one: its machine begins what is needed itself.
func (a *Agent) takeDone(m *mastery) (all []recovery.Done) {
	for {
		select {
		case d := <-a.done:
			if d.by == m {
				all = append(all, d.Done)
			}
			continue
		default:
		}
		return all
	}
}

// tellDone tells the machine that an act ended, unless that machine is no more.
func (a *Agent) tellDone(ctx context.Context, m *mastery, d recovery.Done) {
	if a.masterState() != m {
		return
	}
	select {
	case a.done <- &ended{m, d}:
		a.kick()
	case <-ctx.Done():
	}
}

// giveUp ends acts that were not begun. The machine counts on an end of each.
func (a *Agent) giveUp(ctx context.Context, m *mastery, acts []recovery.Act, why error) {
	for _, act := range acts {
		a.owned.Go(func() { a.tellDone(ctx, m, recovery.Done{Act: act, Begun: time.Now(), Err: why}) })
	}
}

func (a *Agent) holdOf(h detector.Hold) haven.Hold {
	if !h.Held() {
		return haven.Hold{}
	}
	return haven.Hold{Reason: h.Reason, Detail: h.Detail, Since: a.clock.timeOf(h.Since)}
}

// hostView turns a judgement and a report into the machine's view of a host.
func (a *Agent) hostView(now time.Time, h detector.Judgement, rep *heard) recovery.HostView {
	v := recovery.HostView{
		Verdict: h.Verdict, Explanation: h.Why, Evidence: h.Evidence, Hold: a.holdOf(h.Hold), Leave: h.Left, Off: h.PowerOff, MayOutlive: h.MayOutlive,
	}
	if !h.MayFence() {
		v.NoFence = "the detector withholds a power command: " + h.NoFence
	}
	if h.Flapping {
		v.Quarantine = cmp.Or(h.Quarantine.Detail, haven.HoldFlapping)
	}
	if h.Suspected {
		v.SuspectedFor = a.clock.at(now) - h.SuspectedSince
	}
	if rep != nil {
		v.Reported, v.Offers, v.Ready, v.HungGuests = rep.at, rep.offers, readyViews(rep), rep.HungGuests
		v.Inventory, v.Load, v.Refuses, v.Orders, v.Released = rep.inventory, rep.Load, rep.Refuses, rep.Orders, rep.Released
		for _, store := range rep.Observer.Stores {
			if store.Hung || store.OwnBack == haven.Unknown { // An agent that was just started does not know yet (P1).
				v.Hung = store.Store
			}
		}
		if rep.Leaving != haven.LeaveNone {
			v.Leave = rep.Leaving
		}
	}
	return v
}

// fillLedgerViews says which hosts are connected as the ledger knows them: by the
// very reports that the views are made of.
func (a *Agent) fillLedgerViews(s *ledger.State, in *recovery.Input, reports map[haven.HostID]*heard) {
	for id, v := range in.Hosts {
		rep := reports[id]
		if vms := a.ev.strays(id, in.Now.Add(-a.connectedFor())); len(vms) > 0 {
			v.Disowned = vms
			in.Hosts[id] = v
		}
		if rep != nil && in.Now.Sub(rep.at) <= a.connectedFor() && s.Knows(id, rep.Boot, rep.State) {
			v.Connected = true
			in.Hosts[id] = v
		}
	}
}

// connectedFor is how long a host counts as connected after a report.
func (a *Agent) connectedFor() time.Duration {
	return max(2*time.Second, 3*a.cfg.Detection.ReportInterval)
}

// lessons are what was learnt about BMCs and agents, and the ledger does not know yet.
func (a *Agent) lessons() []ledger.Command {
	var cmds []ledger.Command
	a.ledger.View(func(s *ledger.State, _ ledger.Position) {
		doubts := a.doubts(s)
		cmds = append(a.doubtLessons(s, doubts), a.raise(s)...)
		for _, id := range s.HostIDs() {
			keys := a.deviceKeys(id)
			if len(keys) == 0 {
				continue
			}
			known := s.Hosts[id].Power
			guid, distrust := a.power.learned(keys)
			if len(doubts[id]) > 0 {
				guid = "" // it is not this host's
			}
			if j, ok := a.latest().host(id); ok && j.Distrust && distrust == "" {
				distrust = "it said off while the host lived on"
			}
			c := ledger.LearnPower{Host: id, GUID: string(guid), Distrust: distrust}
			if known.Distrust != "" {
				c.Distrust = known.Distrust
			}
			if (guid != "" && known.GUID == "") || c.Distrust != known.Distrust {
				cmds = append(cmds, c)
			}
		}
	})
	return cmds
}

// masterState returns the state of the current term if this agent is the master and ready, or nil.
func (a *Agent) masterState() *mastery {
	l := a.leading()
	if m := a.current.Load(); m != nil && m.leadership == l {
		return m
	}
	return nil
}

// lastInput returns the latest input of the recovery machine, or nil before its first step.
func (m *mastery) lastInput() *recovery.Input { return m.input.Load() }

// applyTimeout bounds one commit through Raft.
const applyTimeout = 5 * time.Second

// doneQueueLimit bounds the results of actions that wait for the reconcile loop.
const doneQueueLimit = 4096
