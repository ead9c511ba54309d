package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/fencing"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/master/fence"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/agent/watch/power"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/plain/audit"
)

// powerCommandTimeout bounds an operator's power command. It is shorter than the agent's shutdown limit.
const powerCommandTimeout = time.Minute

// resetPowerOffLimit resets the count of power-offs to which fencing.limit applies.
func (cm *Commands) resetPowerOffLimit(ctx context.Context, c *api.Call, q client.Act) error {
	act := ledger.Act{Action: ledger.ActCapReset, By: q.By, Reason: q.Reason, At: c.At}
	return cm.audit.commitAudited(ctx, ledger.RecordAct{Act: act})
}

// servePowerCommand serves "haven fence on", "off", "status", "blink" and "test". On an agent that is not the master,
// it passes the request to servePowerOnFollower.
func (cm *Commands) servePowerCommand(ctx context.Context, c *api.Call) (any, error) {
	var q client.Act
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := attributeRequest(&q, c); err != nil {
		return nil, err
	}
	m := cm.d.Consensus.Leading()
	if m == nil {
		return cm.servePowerOnFollower(ctx, c, q)
	}
	id, err := cm.namedHost(c)
	if err != nil {
		return nil, err
	}
	answer := client.FenceAnswer{Host: id, Action: haven.FenceAction(c.Path("action")), Status: "done"}
	if err := power.CheckLight(answer.Action, q.Light); err != nil {
		return nil, api.BadRequest(err)
	}
	levels := cm.d.Fencer.Levels(id)
	reads := answer.Action == haven.ActionStatus || answer.Action == haven.ActionTest
	if len(levels) == 0 && (!reads || len(cm.d.Power.Storage(id)) == 0) {
		return nil, api.Refused("host %s: %s", id, fence.ErrNoDevice)
	}
	switch answer.Action {
	case haven.ActionStatus, haven.ActionTest:
		auditOf(ctx).readOnly = true
		answer.Devices = views.DescribeDevices(cm.d.Power.ReadDevices(ctx, id))
		cm.d.Notices.Notify(deviceReadEvent(answer, q.By))
		return answer, nil
	case haven.ActionOff:
		if err := cm.gatherLivenessEvidence(ctx, id, q); err != nil {
			return nil, err
		}
		fallthrough
	case haven.ActionOn, haven.ActionBlink:
		if err := cm.checkPowerCommand(id, answer.Action, q); err != nil {
			return nil, err
		}
		return cm.recordAndSendPowerCommand(ctx, m, c, answer, q, levels)
	case haven.ActionNone, haven.ActionReboot:
		fallthrough
	default:
		return nil, api.BadRequest(fmt.Errorf("action %q: want on, off, status, blink or test", answer.Action))
	}
}

// deviceReadEvent returns the notification that an operator has read or tested a host's fence devices. It
// is meant for notification targets that want all events, and so every access to a BMC.
func deviceReadEvent(answer client.FenceAnswer, by string) notify.Event {
	var words []string
	for _, d := range answer.Devices {
		words = append(words, d.Device+": "+cmp.Or(d.Failed, string(d.Power)))
	}
	return notify.Event{
		Kind: notify.KindOperator, Severity: notify.Info, Host: answer.Host, Title: powerSentence(answer, by), Audience: notify.OnlyDetailed,
		Text: powerSentence(answer, by) + " (" + strings.Join(words, ", ") + ")",
		ID:   notify.NewID(notify.KindOperator, string(answer.Action), string(answer.Host), time.Now().UTC().Format(time.RFC3339Nano)),
	}
}

// powerSentence says who did what to a host's power, or tried to.
func powerSentence(answer client.FenceAnswer, by string) string {
	return audit.Sentence(audit.Entry{By: by, Action: string(answer.Action), Host: string(answer.Host), Outcome: answer.Status})
}

// recordAndSendPowerCommand records an operator's power command in the ledger and then sends it.
func (cm *Commands) recordAndSendPowerCommand(
	ctx context.Context, m *consensus.Leadership, c *api.Call, answer client.FenceAnswer, q client.Act, levels [][]fencing.LevelDevice,
) (any, error) {
	leave, err := cm.d.Power.Readings.Acquire(answer.Host)
	if err != nil {
		return nil, api.Refused("host %s: %s", answer.Host, err)
	}
	act := ledger.Act{
		Action: answer.Action, Host: answer.Host, By: q.By, Reason: reasonOf(q), Force: q.Force, At: c.At, Outcome: ledger.OutcomeBegun,
	}
	if err := cm.audit.commitAudited(ctx, ledger.RecordAct{Act: act}); err != nil {
		leave()
		return nil, err
	}
	cm.d.Log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason)
	cm.notifyOperatorAction(c, q, auditDetails{})
	permit := func(ctx context.Context) error {
		if err := cm.d.Consensus.VerifyLeadership(ctx, m); err != nil {
			return err
		}
		return cm.checkPowerCommand(answer.Host, answer.Action, q)
	}
	return cm.awaitCommand(ctx, act.At, answer, func(ctx context.Context) client.FenceAnswer {
		defer leave() // before replying, since the caller may then send the next command
		ended := cm.runPowerCommand(ctx, answer, q, levels, permit)
		cm.audit.recordOutcome(ctx, ledger.EndAct{By: act.By, At: act.At, Outcome: ledger.Outcome(ended.Status), Detail: ended.Detail})
		return ended
	})
}

// awaitCommand runs a power command and returns its result, or "begun" if it takes long. The
// command outlives the operator's request, but ends before the agent does.
func (cm *Commands) awaitCommand(
	ctx context.Context, at time.Time, answer client.FenceAnswer, run func(context.Context) client.FenceAnswer,
) (any, error) {
	long, cancel := context.WithTimeout(context.WithoutCancel(ctx), powerCommandTimeout)
	over := make(chan client.FenceAnswer, 1)
	cm.d.Tasks.Go(func() {
		defer cancel()
		over <- run(long)
	})
	timer := time.NewTimer(power.OperatorWait)
	defer timer.Stop()
	select {
	case answer = <-over:
	case <-timer.C:
		answer.AuditAt = at
		answer.Status, answer.Detail = "begun", "still in progress; to see the power state, run: haven fence status "+string(answer.Host)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return answer, nil
}

// reasonOf returns the reason to store in the ledger. The identify light's duration is put into the
// text because an audit entry has no field for it.
func reasonOf(q client.Act) string {
	lightText := ""
	switch {
	case q.Light == nil:
		return q.Reason
	case *q.Light == 0:
		lightText = "light out"
	default:
		lightText = fmt.Sprintf("light for %d s", *q.Light)
	}
	if q.Reason != "" {
		lightText += ": " + q.Reason
	}
	return lightText
}

// runPowerCommand sends the command, then logs and notifies its result.
func (cm *Commands) runPowerCommand(
	ctx context.Context, answer client.FenceAnswer, q client.Act, levels [][]fencing.LevelDevice, permit fencing.Permit,
) client.FenceAnswer {
	var err error
	switch answer.Action {
	case haven.ActionOff:
		var out fencing.ClimbOutcome
		if out, err = fencing.ExecuteClimb(ctx, fencing.DefaultClimbPolicy(), levels, permit); err == nil && !out.Proved {
			err = &fence.UnprovedError{ClimbOutcome: out}
		}
		answer.Detail = out.Detail
	case haven.ActionOn:
		answer.Detail, err = fencing.TurnOn(ctx, levels, permit)
	case haven.ActionBlink:
		answer.Detail, err = fencing.Blink(ctx, levels, power.LightLength(q.Light), permit)
	case haven.ActionNone, haven.ActionReboot, haven.ActionStatus, haven.ActionTest: // see servePowerCommand
	}
	if err != nil {
		answer.Status, answer.Detail = "failed", plain.Error(err)
	}
	answer.DetailText = answer.Detail
	cm.d.Log.Warn("an operator's power command has finished", "by", q.By, "host", answer.Host, "action", answer.Action, "status",
		answer.Status, "detail", answer.DetailText)
	cm.d.Notices.Notify(notify.Event{
		Kind: notify.KindOperator, Host: answer.Host, Title: powerSentence(answer, q.By),
		Text: withReason(strings.TrimSuffix(powerSentence(answer, q.By)+": "+answer.DetailText, ": "), q),
		ID: notify.NewID(notify.KindOperator, string(answer.Action), string(answer.Host), answer.Status,
			time.Now().UTC().Format(time.RFC3339Nano)),
	})
	cm.d.Detector.Wake()
	return answer
}

// checkPowerCommand returns an error if an operator's power command is not allowed now. It is called
// before the command is recorded and again just before it is sent.
func (cm *Commands) checkPowerCommand(id haven.HostID, action haven.FenceAction, q client.Act) error {
	pending, cut, guests, wrong := false, false, false, cm.d.Power.WrongDevice(id)
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if h := s.Hosts[id]; h != nil {
			cut = h.HasProof() && h.Proof.Kind == haven.ProofDevice
		}
		for _, in := range s.OpenIncidents() {
			if _, p := in.PendingAttempt(); p && in.Host == id {
				pending = true
			}
			guests = guests || (in.Host == id && s.AllowsTakeover(in.ID) && s.TakingOver(in) && in.Hold.Reason == "")
		}
	})
	switch {
	case action == haven.ActionBlink:
		return nil
	case wrong != "":
		return api.Refused("a fence device of %s seems to belong to another host: %s. "+
			"Only if it is the right one and reports the host's true power state, run: haven host trust-bmc %s", id, wrong, id)
	case pending:
		return api.Refused("%s is being fenced; try again when that has finished", id)
	case action == haven.ActionOn && cut:
		return api.Refused("host %s was cut off its storage and has not booted since: it may still run VMs that were started elsewhere, and would write to their disks; power-cycle it first", id)
	case action == haven.ActionOn && guests: // A recovery that is on hold does not count: the cloud manager may need this host.
		return api.Refused("the guests of host %s are being recovered, and booting it now would interfere; try again when that has finished", id)
	case action == haven.ActionOn:
		return nil
	case id == cm.d.Host:
		return api.Refused("%s is the master and cannot power itself off; first run: haven raft transfer", id)
	case q.Force && q.By == api.ByLocal:
		return api.BadRequest(errors.New("a forced power-off must be recorded under a person's name, not root: add --by with your name"))
	case q.Force:
		return nil
	}
	return cm.checkSilent(id)
}
