package platform

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/takeover"
	"github.com/haven-ha/haven/internal/sys/sleep"
	"github.com/haven-ha/haven/vmrestart"
)

// idleInterval is the period of the loops while nothing changes.
const idleInterval = time.Second

// runner carries out the decisions of a takeover.Machine for one master term. It runs beside the
// reconcile loop, so a slow manager delays no order.
type runner struct {
	*Manager
	term    *consensus.Leadership
	machine *takeover.Machine
	results chan takeover.Result
	jobs    sync.WaitGroup
}

// RunTakeovers has the cloud manager recover guests during one master term.
func (p *Manager) RunTakeovers(ctx context.Context, term *consensus.Leadership) {
	for ctx.Err() == nil {
		cfg, replaced := p.d.Config.Watch()
		if cfg.Platform.Type != "" || p.hasOpenTakeovers() {
			r := &runner{Manager: p, term: term, machine: takeover.New(), results: make(chan takeover.Result)}
			r.run(ctx)
			return
		}
		select {
		case <-ctx.Done():
		case <-replaced:
		case <-time.After(idleInterval):
		}
	}
}

// hasOpenTakeovers reports whether the ledger has a takeover in progress or a host that is marked down. These records must
// be closed even if the cloud manager has been removed from the settings.
func (p *Manager) hasOpenTakeovers() (found bool) {
	p.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		for _, in := range s.Incidents {
			found = found || s.TakingOver(in)
		}
		for _, h := range s.Hosts {
			found = found || (h.Platform != nil && h.Platform.MarkedDownAs != "")
		}
	})
	return found
}

// run returns when ctx has ended, and all jobs with it.
func (r *runner) run(ctx context.Context) {
	defer r.jobs.Wait()
	var results []takeover.Result
	for ctx.Err() == nil {
		changed := r.d.Ledger.Changed()
		pause := r.step(ctx, results)
		results = nil
		select {
		case <-ctx.Done():
		case <-changed:
		case <-time.After(pause):
		case result := <-r.results:
			results = append(results, result)
		}
	}
}

// step commits the machine's decisions and starts its jobs. It returns the pause until the next.
func (r *runner) step(ctx context.Context, results []takeover.Result) time.Duration {
	in := takeover.Input{Self: r.d.Host, Term: r.term.Term, Config: r.d.Config.Current(), Recovery: r.d.Recovery(), Hosts: r.d.Hosts(r.term), Results: results, Now: time.Now()}
	var out takeover.Output
	r.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { out = r.machine.Step(s, in) })
	for _, read := range out.Reads {
		r.start(ctx, func() takeover.Result { return r.read(ctx, read) })
	}
	commands := out.Commands
	for _, send := range out.Sends {
		commands = append(commands, send.Record)
	}
	rejections, err := r.d.Notices.Commit(ctx, commands, out.Notices...)
	for i, send := range out.Sends {
		unrecorded := err
		if err == nil {
			unrecorded = rejections[len(out.Commands)+i]
		}
		r.start(ctx, func() takeover.Result { return r.send(ctx, send, unrecorded) })
	}
	if err = errors.Join(append(rejections, err)...); err != nil {
		// Pause to avoid a busy loop: even a rejected command counts as a ledger change, which triggers the next step.
		sleep.For(ctx, idleInterval/4)
		return 0
	}
	return out.Wake
}

func (r *runner) start(ctx context.Context, job func() takeover.Result) {
	r.jobs.Go(func() {
		select {
		case r.results <- job():
		case <-ctx.Done():
		}
	})
}

// send makes a call to the cloud manager. The call must be in the ledger first: unrecorded is the error from
// recording it, and nothing is sent unless that is nil. The timeout starts before leadership is verified, so that a
// later master knows how long the call can still be in flight.
func (r *runner) send(ctx context.Context, s takeover.Send, unrecorded error) takeover.Result {
	result, left := takeover.Result{Key: s.Key, Err: unrecorded}, false
	ctx, cancel := context.WithTimeout(ctx, s.Record.Call.Timeout)
	defer cancel()
	if unrecorded == nil {
		result.Err = r.call(ctx, func(ctx context.Context, client vmrestart.Platform) (err error) {
			if err = r.permit(ctx, s.Record); err != nil {
				return err
			}
			left = true
			result.Job, err = client.Send(ctx, s.Call)
			return err
		})
	}
	if !left {
		result.Err = fmt.Errorf("%w: %w", vmrestart.ErrNotSent, result.Err)
	}
	r.d.Log.Info("call to the cloud manager", "step", s.Call.Step, "host", s.Call.Host, "guest", s.Call.Guest.Name, "job", result.Job, "error", result.Err)
	return result
}

// permit returns an error unless this agent still leads (P3), and the call is still allowed.
func (r *runner) permit(ctx context.Context, call ledger.BeginPlatformCall) error {
	if err := r.d.Consensus.VerifyLeadership(ctx, r.term); err != nil {
		return fmt.Errorf("verify leadership: %w", err)
	}
	view := r.d.Hosts(r.term)[call.Host]
	var err error
	r.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if err = call.CheckAllowed(s); err != nil || (call.Purpose != ledger.PurposeDown && call.Purpose != ledger.PurposeRecover) {
			return
		}
		if hold := takeover.Objection(s, s.Hosts[call.Host].Takeover().Incident, view, time.Now()); hold.Reason != "" {
			err = errors.New("held, " + hold.Reason)
		}
	})
	return err
}
