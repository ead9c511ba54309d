package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/pki"
)

// readFromMaster forwards a read request to the master, which alone has the full state. If the master is
// unreachable, the agent answers from its own ledger copy and /v1/status reports stale.
func (au *Audit) readFromMaster(serve func(stale bool) (any, error)) func(context.Context, *api.Call) (any, error) {
	return au.readFromMasterWithin(peer.OperatorTimeout, serve)
}

func (au *Audit) readFromMasterWithin(timeout time.Duration, serve func(stale bool) (any, error)) func(context.Context, *api.Call) (any, error) {
	return func(ctx context.Context, c *api.Call) (any, error) {
		if au.d.Consensus.IsMaster() {
			return serve(false)
		}
		// The master may have just died. A local answer marked as stale is better than none.
		if answer, err := au.askMaster(ctx, c, timeout); err == nil {
			return answer, nil
		}
		if au.d.Ledger.Generation() == 0 {
			return nil, au.noLedgerError()
		}
		return serve(true)
	}
}

// askMaster forwards a read request to the master.
func (au *Audit) askMaster(ctx context.Context, c *api.Call, timeout time.Duration) (answer json.RawMessage, err error) {
	err = au.askMasterInto(ctx, c, timeout, &answer)
	return answer, err
}

// askMasterInto is like askMaster, and decodes the answer into out.
func (au *Audit) askMasterInto(ctx context.Context, c *api.Call, timeout time.Duration, out any) (err error) {
	master, ok := au.d.Consensus.Master()
	if !ok || master == au.d.Host || c.From != "" {
		return haven.ErrNotMaster
	}
	defer api.Pause(ctx)()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err = au.d.Client.Get(ctx, master, c.URI(), out); err != nil {
		au.d.Log.Debug("cannot forward a request to the master", "master", master, "error", err)
	}
	return err
}

// lastKnown returns the newest ledger that this host has, or an error if it has none.
func (au *Audit) lastKnown(ctx context.Context) (*ledger.Store, error) {
	defer api.Pause(ctx)() // The ledger may have to be read from the disk.
	known, err := au.d.Consensus.LastKnown(ctx)
	if err == nil && known.Generation() == 0 {
		return nil, au.noLedgerError()
	}
	return known, err
}

// readViews answers from the master's views or, without a master, from what this host last knew.
func (ap *API) readViews(read func(*api.Call, *views.Views) (any, error)) func(context.Context, *api.Call) (any, error) {
	return ap.audit.AtMasterOrLastKnown(func(c *api.Call, known *ledger.Store) (any, error) { return read(c, ap.d.Views.WithLedger(known)) })
}

// noLedgerError returns the error for a read that neither a master nor a local copy can answer.
func (au *Audit) noLedgerError() error {
	return au.noLedgerErrorAdvising("For the next step, run 'haven status'")
}

func (au *Audit) noLedgerErrorAdvising(advice string) error {
	why := ""
	for _, p := range au.d.Planner.MasterProblems() {
		why += ". " + p.Text()
	}
	if self := au.d.SelfCheck.ViewSelf(); why == "" && self.Reached < self.Hosts {
		why = fmt.Sprintf(". It reaches %d of %d hosts: %s", self.Reached, self.Hosts, self.Why)
	}
	return fmt.Errorf("no master can be reached, and %s cannot answer without one%s. %s: %w", au.d.Host, why, advice, haven.ErrUnavailable)
}

// Length limits of an operator's name and reason, which are stored in the ledger.
const (
	maxBy     = 200
	maxReason = 1000
)

// attributeRequest sets q.By, the name for the audit log, and validates the name and reason. No cryptography is
// involved. Only an admin may supply another name, which is recorded as "NAME as ADMIN". A forwarded
// request keeps the name that the first agent set.
func attributeRequest(q *client.Act, c *api.Call) error {
	switch {
	case q.By == "" || (c.From == "" && c.Role != pki.RoleAdmin):
		q.By = c.By
	case c.From == "":
		q.By += " as " + c.By
	}
	for _, w := range []struct {
		name, text string
		limit      int
	}{{"by", q.By, maxBy}, {"reason", q.Reason, maxReason}} {
		// Control characters are refused because the text is printed on terminals.
		if len(w.text) > w.limit || !utf8.ValidString(w.text) || strings.ContainsFunc(w.text, unicode.IsControl) {
			return api.BadRequest(fmt.Errorf("%s must be one line of at most %d characters", w.name, w.limit))
		}
		if w.text != "" && strings.TrimSpace(w.text) == "" {
			return api.BadRequest(client.ErrorCause{Text: w.name + " has only spaces", Fields: []string{w.name}}.Err("; give a text for the audit log"))
		}
	}
	c.AuditDetails = *q
	return nil
}

// callerIdentity returns the identity on whose behalf a call is forwarded.
func callerIdentity(c *api.Call) client.ForwardedCaller {
	return client.ForwardedCaller{By: c.By, Role: string(c.Role), Via: string(c.Via), Address: c.Remote, With: c.Credential.Header()}
}

func (au *Audit) forward(ctx context.Context, c *api.Call, q any) (any, error) {
	master, ok := au.d.Consensus.Master()
	if !ok || c.From != "" || master == au.d.Host {
		return nil, &client.Error{
			Title: haven.ErrNotMaster.Error(), Status: http.StatusMisdirectedRequest, Master: master,
		}
	}
	auditOf(ctx).forwarded = true
	var answer json.RawMessage
	err := au.d.Client.PostFor(ctx, master, c.URI(), callerIdentity(c), q, &answer)
	if _, answered := errors.AsType[*client.Error](err); err != nil && !answered {
		au.d.Log.Info("cannot forward a request to the master", "master", master, "error", err)
		err = fmt.Errorf("the master did not answer, and may have accepted the request; see 'haven status': %w", haven.ErrUnavailable)
	}
	return answer, client.ExplainOlderAgent(err, "the master "+string(master))
}
