package operator

import (
	"context"
	"time"

	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// This file lets other packages serve operator routes.

// Add adds routes to the API. Those that need the operator or admin role are audited. It must be
// called before the agent runs.
func (ap *API) Add(routes ...api.Route) { ap.added = append(ap.added, routes...) }

// Sign sets the operator's name under which a request is audited, and validates the name and reason.
// No cryptography is involved.
func (*Audit) Sign(q *client.Act, c *api.Call) error { return attributeRequest(q, c) }

// Forward passes a request to the master on the operator's behalf. Call Sign first.
func (au *Audit) Forward(ctx context.Context, c *api.Call, q any) (any, error) {
	return au.forward(ctx, c, q)
}

// AtMasterOrLastKnown is like AtMaster, but without a master it also works after a restart: read then gets the ledger
// that this host last stored, which is only for display.
func (au *Audit) AtMasterOrLastKnown(read func(c *api.Call, known *ledger.Store) (any, error)) func(context.Context, *api.Call) (any, error) {
	return func(ctx context.Context, c *api.Call) (any, error) {
		if au.d.Consensus.IsMaster() {
			return read(c, au.d.Ledger)
		}
		if answer, err := au.askMaster(ctx, c, peer.OperatorTimeout); err == nil {
			return answer, nil
		}
		known, err := au.lastKnown(ctx)
		if err != nil {
			return nil, err
		}
		return read(c, known)
	}
}

// AtMaster returns a handler that runs serve on the master, forwarding the request if necessary. If no
// master answers, it runs serve on this agent with stale set.
func (au *Audit) AtMaster(serve func(stale bool) (any, error)) func(context.Context, *api.Call) (any, error) {
	return au.readFromMaster(serve)
}

// AtMasterWithin is AtMaster for an answer that may take the master longer.
func (au *Audit) AtMasterWithin(timeout time.Duration, serve func(stale bool) (any, error)) func(context.Context, *api.Call) (any, error) {
	return au.readFromMasterWithin(timeout, serve)
}

// Commit commits commands, with the audit entry of the request that ctx belongs to, if any.
func (au *Audit) Commit(ctx context.Context, cmds ...ledger.Command) error {
	return au.commitAudited(ctx, cmds...)
}

// Describe adds a text to the request's audit entry. Every viewer can read it.
func (*Audit) Describe(ctx context.Context, text string) { auditOf(ctx).details.Change = text }

// Skip keeps a request that changes nothing, such as a dry run, out of the audit log.
func (*Audit) Skip(ctx context.Context) { auditOf(ctx).readOnly = true }

// Acted logs a request that succeeded, and sends its notification.
func (au *Audit) Acted(c *api.Call, q client.Act) { au.ChangedSettings(c, q, nil) }

// ChangedSettings is Acted for a request that made these changes to the settings.
func (au *Audit) ChangedSettings(c *api.Call, q client.Act, changes []client.SettingChange) {
	au.d.Log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason)
	(&Commands{d: au.d}).notifyOperatorAction(c, q, auditDetails{settings: changes})
}
