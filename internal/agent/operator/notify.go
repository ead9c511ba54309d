package operator

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/notify"
	"github.com/haven-ha/haven/internal/plain"
)

// maxWeakenedKeys is how many keys a notification names.
const maxWeakenedKeys = 5

// notifyOperatorAction sends a notification about an operator's action.
func (cm *Commands) notifyOperatorAction(c *api.Call, q client.Act, with auditDetails) {
	what, text := strings.TrimPrefix(c.URI(), "/v1/"), ""
	act := (&auditedWrite{call: c, details: with}).auditEntry()
	if act.By = q.By; c.Path("action") != "" {
		act.Outcome = ledger.OutcomeBegun // The result of a power command has its own notification.
	}
	cm.d.Ledger.View(func(s *ledger.State, _ ledger.Position) { text = s.AuditSentence(act) })
	title := text
	if keys := weakenedKeys(with.settings); len(keys) > 0 {
		text += ". This may weaken protection: " + plain.JoinAtMost(keys, maxWeakenedKeys)
	}
	audience := audienceOf(c.Pattern(), q, with)
	if act.Outcome == ledger.OutcomeBegun {
		audience = notify.OnlyDetailed
	}
	do := ""
	if c.Pattern() == "POST /v1/disarm" {
		do = plain.HoldAdvice(haven.HoldDisarmed, "", "").String()
	}
	cm.d.Notices.Notify(notify.Event{
		Kind: notify.KindOperator, Host: haven.HostID(c.Path("host")), Title: title, Text: withReason(text, q), Do: do, Audience: audience,
		ID: notify.NewID(notify.KindOperator, what, time.Now().UTC().Format(time.RFC3339Nano)),
	})
}

// withReason adds the reason that an operator gave for an action, if any.
func withReason(text string, q client.Act) string {
	if q.Reason == "" {
		return text
	}
	return text + ". Reason: " + q.Reason
}

// testNotify sends a test notification from this agent, not the master: each agent has its own
// network path to the targets, and any may become master.
func (cm *Commands) testNotify(ctx context.Context, c *api.Call) (any, error) {
	var q client.NotifyTest
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	refuse := func(err error) error {
		return &client.Error{Title: "no notification target", Status: http.StatusNotFound, Detail: err.Error()}
	}
	if cm.d.Notifier == nil {
		return nil, refuse(fmt.Errorf("%w is configured; see docs/guide/monitoring.md", notify.ErrNoTarget))
	}
	out, err := cm.d.Notifier.Test(ctx, q.Target, c.By)
	if errors.Is(err, notify.ErrNoTarget) {
		return nil, refuse(err)
	}
	if err != nil {
		return nil, err
	}
	cm.d.Log.Info("sent a test notification", "by", c.By, "target", q.Target)
	answer := client.NotifyTested{By: cm.d.Host}
	for _, o := range out {
		answer.Targets = append(answer.Targets, client.NotifyOutcome{
			Target: o.Target, Type: o.Type, Took: client.MillisOf(o.Took), Error: o.Error,
		})
	}
	return answer, nil
}
