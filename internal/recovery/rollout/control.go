package rollout

import (
	"errors"
	"fmt"

	"github.com/haven-ha/haven/internal/ledger"
)

// Control turns an operator's request into a command, or returns why it is refused. It returns neither
// if there is nothing to do.
type Control func(s *ledger.State, f *Facts, by string) (ledger.Command, error)

func active(s *ledger.State, f *Facts) (roll, error) {
	if !s.Rollout.Active() {
		return roll{}, errors.New("no roll is in progress")
	}
	return roll{s.Rollout, s, f, s.Hosts[s.Rollout.Host]}, nil
}

// Pause keeps a roll from beginning its next step.
func Pause(s *ledger.State, f *Facts, by string) (ledger.Command, error) {
	r, err := active(s, f)
	if err != nil || r.State == ledger.RollPaused {
		return nil, err
	}
	return r.pause(by + " paused it").Command, nil
}

// Resume continues a paused roll at its current step. The step's program is started anew only if the roll has
// recorded that it failed.
func Resume(s *ledger.State, f *Facts, _ string) (ledger.Command, error) {
	r, err := active(s, f)
	if err != nil || r.State == ledger.RollRunning {
		return nil, err
	}
	if why := r.interruption(f.Now); why != "" {
		return nil, fmt.Errorf("the roll cannot continue yet: %s", why)
	}
	if r.JobFailed && r.h != nil {
		return r.commit(r.begin(r.Step)).Command, nil
	}
	return r.commit(r.next(ledger.RollRunning)).Command, nil
}

// Skip continues a paused roll without its current step. If the host is not drained or not back, it
// continues without the host.
func Skip(s *ledger.State, f *Facts, _ string) (ledger.Command, error) {
	r, err := active(s, f)
	switch {
	case err != nil:
		return nil, err
	case r.State != ledger.RollPaused:
		return nil, errors.New("the roll is running; first run 'haven roll pause'")
	case r.h == nil, r.Step == ledger.RollPrepare, r.Step == ledger.RollReturn,
		(r.Step == ledger.RollReboot || r.Step == ledger.RollReady) && f.notWorking(r.h) != "":
		return r.nextHost().Command, nil
	}
	p := r.begin(r.following())
	if r.Step == ledger.RollDrain {
		p = r.begin(ledger.RollReturn)
	}
	p.Skipped = true
	return r.commit(p).Command, nil
}

// Cancel ends a roll.
func Cancel(s *ledger.State, f *Facts, _ string) (ledger.Command, error) {
	r, err := active(s, f)
	if err != nil {
		return nil, err
	}
	return r.commit(r.next(ledger.RollCancelled)).Command, nil
}

// Confirm lets the ledger level rise after a roll. Until then the level is held, so that hosts can be downgraded.
func Confirm(s *ledger.State, _ *Facts, _ string) (ledger.Command, error) {
	switch r := s.Rollout; {
	case r.Active():
		return nil, fmt.Errorf("the roll is still %s; see 'haven roll status'", r.State)
	case r == nil || !r.HoldsLevel:
		return nil, nil
	}
	p := s.Rollout.RollProgress
	p.Revision, p.HoldsLevel = p.Revision+1, false
	return ledger.AdvanceRoll{ID: s.Rollout.ID, RollProgress: p}, nil
}

// Start ends a cluster shutdown, so that the VMs start now.
func Start(s *ledger.State, f *Facts, _ string) (ledger.Command, error) {
	switch d := s.Shutdown; {
	case !d.Active():
		return nil, nil
	case d.Phase == ledger.ShutdownPoweringOff:
		return nil, errors.New("the hosts are already powering off; the VMs start by themselves when the hosts are on again")
	}
	return advance(s.Shutdown, f, ledger.ShutdownOver).Command, nil
}
