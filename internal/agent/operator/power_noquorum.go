package operator

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
)

// Without a quorum, an operator can still read a host's power state and switch the host on, which may be
// the way to regain the quorum. However, a majority may be running out of this agent's reach, and may have
// fenced the host without this agent's ledger showing it. The command must be safe even then (P1, P2):
//
//   - "On" is sent only to a device that switches power and currently reads off, so it begins a new boot.
//     A proof that the host was off concerns the previous boot and stays true. The boot gate keeps the new
//     boot from starting protected VMs.
//   - "On" is never sent to a device that cuts storage access or waits for a poison pill to act. That
//     would undo the fencing of a host that may still be running.
//
// Without a quorum, no host is switched off or confirmed off, and no VM is started (P3).

// servePowerOnFollower handles a power request on an agent that is not the master.
func (cm *Commands) servePowerOnFollower(ctx context.Context, c *api.Call, q client.Act) (any, error) {
	if cm.masterKnown() || c.From != "" {
		return cm.audit.forward(ctx, c, q)
	}
	id, err := cm.namedHost(c)
	if err != nil {
		return nil, err
	}
	answer := client.FenceAnswer{Host: id, Action: haven.FenceAction(c.Path("action")), Status: "done"}
	if err := power.CheckLight(answer.Action, q.Light); err != nil {
		return nil, api.BadRequest(err)
	}
	switch {
	case len(cm.d.Power.Levels(id)) == 0 && (answer.Action == haven.ActionOn || len(cm.d.Power.Storage(id)) == 0):
		return nil, api.Refused("host %s: %s", id, fence.ErrNoDevice)
	case answer.Action == haven.ActionStatus, answer.Action == haven.ActionTest:
		auditOf(ctx).readOnly = true
		answer.Devices = views.DescribeDevices(cm.d.Power.ReadDevices(ctx, id))
		cm.d.Notices.Notify(deviceReadEvent(answer, q.By))
		return answer, nil
	case answer.Action == haven.ActionOn:
		return cm.powerOnWithoutQuorum(ctx, c, answer, q)
	}
	return nil, &client.Error{
		Title: haven.ErrNotMaster.Error(), Status: http.StatusMisdirectedRequest,
		Detail: "without a quorum only 'haven fence status', 'test' and 'on' work; see 'haven status'",
	}
}

// masterKnown reports whether there is a master to forward a request to.
func (cm *Commands) masterKnown() bool {
	if cm.d.Consensus.Election.Votes() { // A voter relies on Raft, because gossip may still name a master that has lost its quorum.
		return cm.d.Consensus.Election.Leader().Host != ""
	}
	_, known := cm.d.Consensus.Master()
	return known
}

// powerOnWithoutQuorum switches a host on. Its audit entry is saved first, and reaches the
// ledger when there is a master again.
func (cm *Commands) powerOnWithoutQuorum(ctx context.Context, c *api.Call, answer client.FenceAnswer, q client.Act) (any, error) {
	id, d := answer.Host, auditOf(ctx)
	d.entryWritten = true
	act := d.auditEntry()
	record := func(outcome ledger.Outcome, detail string) {
		act.Outcome, act.Detail = outcome, plain.Clip(strings.TrimSuffix("without a quorum: "+detail, ": "), maxReason)
		if err := cm.audit.pendingActs.Put(act); err != nil { // A full disk may be what cost the quorum.
			cm.d.Log.Warn("an audit entry is kept in memory only", "by", act.By, "what", act.What, "error", err)
		}
	}
	levels, skipped := cm.powerSwitches(id)
	permit := func(context.Context) error {
		if cm.masterKnown() { // A repeated "on" could undo what the new master does.
			return api.Refused("there is a master again; run 'haven fence on %s' again if the host is still off", id)
		}
		if wrong := cm.d.Power.WrongDevice(id); wrong != "" {
			return api.Refused("a fence device of %s seems to belong to another host: %s", id, wrong)
		}
		return nil
	}
	err := permit(ctx)
	if len(levels) == 0 {
		err = api.Refused("host %s has no device that switches its power; %s could undo a fence, and needs a quorum", id,
			strings.Join(skipped, ", "))
	}
	var leave func()
	if err == nil {
		if leave, err = cm.d.Power.Readings.Acquire(id); err != nil {
			err = api.Refused("host %s: %s", id, err)
		}
	}
	if err != nil {
		record(ledger.OutcomeRefused, err.Error())
		return nil, err
	}
	act.Action = haven.ActionOn
	record(ledger.OutcomeBegun, "")
	cm.d.Log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason, "quorum", false)
	cm.notifyOperatorAction(c, q, auditDetails{})
	return cm.awaitCommand(ctx, act.At, answer, func(ctx context.Context) client.FenceAnswer {
		defer leave()
		ended := cm.runPowerCommand(ctx, answer, q, levels, permit)
		if len(skipped) > 0 {
			ended.Detail += fmt.Sprintf("; not switched without a quorum: %s", strings.Join(skipped, ", "))
			ended.DetailText = ended.Detail
		}
		record(ledger.Outcome(ended.Status), ended.Detail)
		return ended
	})
}

// powerSwitches returns a host's devices that only switch power, and the names of the others.
func (cm *Commands) powerSwitches(id haven.HostID) (levels [][]fencing.LevelDevice, skipped []string) {
	for _, level := range cm.d.Power.Levels(id) {
		for _, dev := range level {
			if dev.Storage || dev.Completion > 0 || dev.OnAtBoot {
				skipped = append(skipped, dev.Name)
			} else {
				levels = append(levels, []fencing.LevelDevice{cm.d.Fencer.LevelDevice(id, dev)})
			}
		}
	}
	return levels, skipped
}
