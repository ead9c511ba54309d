package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// Without a quorum an operator can still read a host's power and switch it on, which is how a
// quorum comes back. A majority may be at work elsewhere, and this agent's ledger may be old,
// so the command must be safe whatever has been proved of the host (P1, P2):
//
//   - "On" goes only to a device that reads off and switches power. It begins a new boot. A proof
//     is about the boot that ended, and the boot gate keeps the new one from starting protected VMs.
//   - It never goes to a device that cuts storage access or waits for a poison pill to act.
//     That would undo the fence of a boot that may still run.
//
// Nothing is switched off, proved or ordered (P3).

// pendingEvery is how often audit entries that wait for a master are offered to one.
const pendingEvery = 2 * time.Second

// operateElsewhere handles a power request on an agent that is not the master.
func (a *Agent) operateElsewhere(ctx context.Context, c *api.Call, q client.Act) (any, error) {
	_, known := a.master()
	if a.election.Votes() { // Gossip names a master for as long as it holds its followers for alive.
		known = a.election.Leader().Host != ""
	}
	if known || c.From != "" {
		return a.passOn(ctx, c, q)
	}
	id, err := a.namedHost(c)
	if err != nil {
		return nil, err
	}
	answer := client.FenceAnswer{Host: id, Action: haven.FenceAction(c.Path("action")), Status: "done"}
	if err := checkLight(answer.Action, q.Light); err != nil {
		return nil, api.BadRequest(err)
	}
	switch {
	case len(a.fences[id]) == 0:
		return nil, api.Refused("host %s: %s", id, errNoDevice)
	case answer.Action == haven.ActionStatus, answer.Action == haven.ActionTest:
		deedOf(ctx).none = true
		answer.Devices = a.readDevices(ctx, id)
		a.notify(looked(answer, q.By))
		return answer, nil
	case answer.Action == haven.ActionOn:
		return a.powerOnWithoutQuorum(ctx, c, answer, q)
	}
	return nil, &client.Error{Problem: client.Problem{
		Title: haven.ErrNotMaster.Error(), Status: http.StatusMisdirectedRequest,
		Detail: "without a quorum only 'haven fence status', 'test' and 'on' work; see 'haven status'",
	}}
}

// powerOnWithoutQuorum switches a host on. Its audit entry is saved first, and reaches the
// ledger when there is a master again.
func (a *Agent) powerOnWithoutQuorum(ctx context.Context, c *api.Call, answer client.FenceAnswer, q client.Act) (any, error) {
	id, d := answer.Host, deedOf(ctx)
	d.entered = true
	act := d.act()
	record := func(outcome ledger.Outcome, detail string) {
		act.Outcome, act.Detail = outcome, clip(strings.TrimSuffix("without a quorum: "+detail, ": "), maxReason)
		if err := a.pendingActs.Put(act); err != nil { // A full disk may be what cost the quorum.
			a.log.Warn("an audit entry is kept in memory only", "by", act.By, "what", act.What, "error", err)
		}
	}
	ladder, skipped := a.powerSwitches(id)
	permit := func(context.Context) error {
		if wrong := a.wrongDevice(id); wrong != "" {
			return api.Refused("a device of host %s seems to be another host's: %s", id, wrong)
		}
		return nil
	}
	err := permit(ctx)
	if len(ladder) == 0 {
		err = api.Refused("host %s has no device that switches its power; %s could undo a fence, and needs a quorum", id, strings.Join(skipped, ", "))
	}
	var leave func()
	if err == nil {
		if leave, err = a.power.enter(id); err != nil {
			err = api.Refused("host %s: %s", id, err)
		}
	}
	if err != nil {
		record(ledger.OutcomeRefused, err.Error())
		return nil, err
	}
	act.Action = haven.ActionOn
	record(ledger.OutcomeBegun, "")
	a.log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason, "quorum", false)
	a.notifyActed(c, q)
	return a.awaitCommand(ctx, answer, func(ctx context.Context) client.FenceAnswer {
		defer leave()
		ended := a.carryOut(ctx, answer, q, ladder, permit)
		if len(skipped) > 0 {
			ended.Detail += fmt.Sprintf("; not switched without a quorum: %s", strings.Join(skipped, ", "))
		}
		record(ledger.Outcome(ended.Status), ended.Detail)
		return ended
	})
}

// powerSwitches returns a host's devices that only switch power, and the names of the others.
func (a *Agent) powerSwitches(id haven.HostID) (ladder [][]fencing.Rung, skipped []string) {
	for _, level := range a.fences[id] {
		for _, dev := range level {
			if dev.Storage || dev.Completion > 0 || dev.OnAtBoot {
				skipped = append(skipped, dev.Name)
			} else {
				ladder = append(ladder, []fencing.Rung{a.rung(id, dev)})
			}
		}
	}
	return ladder, skipped
}

// recordPending hands the audit entries that were made without a quorum to the next master.
func (a *Agent) recordPending(ctx context.Context) {
	tick := time.NewTicker(pendingEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, act := range a.pendingActs.All() {
			if a.offerAct(ctx, act) != nil {
				break
			}
			if err := a.pendingActs.Recorded(act); err != nil {
				a.log.Warn("cannot save the audit entries that wait for a master", "error", err)
			}
		}
	}
}

// offerAct has the master record one entry. The history of power commands takes neither a host
// that never registered nor an entry that is passed to an older master; then the entry goes
// into the audit log alone.
func (a *Agent) offerAct(ctx context.Context, act ledger.Act) error {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	err := a.recordAct(ctx, act)
	if answer, ok := errors.AsType[*client.Error](err); ok && act.Action != "" && (answer.Status == http.StatusConflict || answer.Status == http.StatusBadRequest) {
		act.Action = ""
		return a.recordAct(ctx, act)
	}
	return err
}
