package settings

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/pki"
)

// answerWait is how long the answer to a change waits for the hosts to take it.
const answerWait = 3 * time.Second

// Routes returns the operator routes for the settings.
func (st *Store) Routes() []api.Route {
	refusals := []int{http.StatusNotFound, http.StatusConflict}
	return []api.Route{
		{
			Pattern: "GET " + client.PathConfig, Access: api.AccessViewer, Serve: st.serveShow, Answer: client.Settings{}, Errors: []int{http.StatusNotFound},
			PerRole: true,
			Summary: "The cluster's settings, where each value comes from, and the version that each host runs. Secrets are only named.",
			Query:   []api.Param{{Name: "host", Description: "List the values that apply to this host, with what it inherits.", Example: "kvm-01"}},
		},
		{
			Pattern: "GET " + client.PathConfigKeys, Access: api.AccessViewer, Answer: []client.SettingKey{}, Key: "key",
			Summary: "The keys that can be set, with their types and allowed values.",
			Serve:   func(context.Context, *api.Call) (any, error) { return viewKeys(), nil },
		},
		{
			Pattern: "GET " + client.PathConfigHistory, Access: api.AccessViewer, Answer: []client.SettingsRevision{}, Key: "id",
			PerRole: true,
			Summary: "The latest versions of the settings, newest first.",
			Serve:   st.serveHistory,
		},
		{
			Pattern: "POST " + client.PathConfig, Access: api.AccessOperator, MaxBytes: client.MaxSettingsBytes, Serve: st.serveChange,
			Summary: "Validates and commits a change of the settings. Secrets, programs and some other keys need the admin role.",
			Body:    client.SettingsAct{}, Answer: client.SettingsResult{}, Errors: refusals,
		},
		{
			Pattern: "POST " + client.PathConfigRollback, Access: api.AccessOperator, MaxBytes: client.MaxSmallBytes, Serve: st.serveRollback,
			Summary: "Commits the values of an earlier version as a new one. The host list and the secrets stay as they are.",
			Body:    client.RollbackAct{}, Answer: client.SettingsResult{}, Errors: refusals,
		},
		{
			Pattern: "POST " + client.PathConfigAdopt, Access: api.AccessAdmin, MaxBytes: client.MaxSmallBytes, Serve: st.serveAdopt,
			Summary: "Moves the settings and secrets from the hosts' files into the ledger, if all hosts have the same.",
			Body:    client.AdoptAct{}, Answer: client.SettingsResult{}, Errors: []int{http.StatusConflict},
		},
	}
}

// serveShow answers at the master. Without one, every host can still show what it runs.
func (st *Store) serveShow(ctx context.Context, c *api.Call) (any, error) {
	answer, err := st.d.Audit().AtMaster(func(stale bool) (any, error) { return st.view(c.Query("host"), stale) })(ctx, c)
	if errors.Is(err, haven.ErrUnavailable) {
		answer, err = st.view(c.Query("host"), true)
	}
	if err != nil {
		return nil, err
	}
	return masked(c, answer, maskView)
}

func (st *Store) serveHistory(ctx context.Context, c *api.Call) (any, error) {
	answer, err := st.d.Audit().AtMaster(func(bool) (any, error) { return st.viewHistory(), nil })(ctx, c)
	if err != nil {
		return nil, err
	}
	return masked(c, answer, maskHistory)
}

func (st *Store) serveChange(ctx context.Context, c *api.Call) (any, error) {
	var body client.SettingsAct
	return st.serveWrite(ctx, c, &body, &body.Act, st.Change, func() (Request, error) {
		q := Request{
			Base: body.Base, Replace: body.Replace, Changes: body.Changes, Unset: body.Unset, Set: body.Set,
			Secrets: map[string]config.Secret{}, RemoveSecrets: body.RemoveSecrets, DryRun: body.DryRun,
		}
		for name, value := range body.Secrets {
			q.Secrets[name] = config.NewSecret(value)
		}
		return q, nil
	})
}

func (st *Store) serveRollback(ctx context.Context, c *api.Call) (any, error) {
	var body client.RollbackAct
	return st.serveWrite(ctx, c, &body, &body.Act, st.Change, func() (Request, error) {
		if body.To == 0 {
			return Request{}, api.BadRequest(errors.New("version: name the version to return to; 'haven config history' lists them"))
		}
		return Request{Base: body.Base, rollback: body.To, DryRun: body.DryRun}, nil
	})
}

func (st *Store) serveAdopt(ctx context.Context, c *api.Call) (any, error) {
	var body client.AdoptAct
	return st.serveWrite(ctx, c, &body, &body.Act, st.adopt, func() (Request, error) { return Request{DryRun: body.DryRun}, nil })
}

// serveWrite serves a request that changes the settings. It decodes the body, which contains act. The
// master then calls do with the result of request; any other agent forwards the body.
func (st *Store) serveWrite(
	ctx context.Context, c *api.Call, body any, act *client.Act,
	do func(context.Context, Request) (client.SettingsResult, error), request func() (Request, error),
) (any, error) {
	audit := st.d.Audit()
	if err := c.Decode(body); err != nil {
		return nil, err
	}
	if err := audit.Sign(act, c); err != nil {
		return nil, err
	}
	if !st.d.Consensus.IsMaster() {
		return audit.Forward(ctx, c, body)
	}
	q, err := request()
	if err != nil {
		return nil, err
	}
	q.By, q.Reason, q.Force, q.Admin = act.By, act.Reason, act.Force, c.Role.Includes(pki.RoleAdmin)
	audit.Describe(ctx, q.summary())
	r, err := do(ctx, q)
	if q.DryRun || (err == nil && !r.Committed) {
		audit.Skip(ctx)
	}
	if r.Committed {
		changes := r.Changes
		if r.Version == 1 { // An adoption lists every setting, but changes no value.
			changes = nil
		}
		audit.ChangedSettings(c, *act, changes)
		r.Pending = st.await(ctx, answerWait)
	}
	return r, err
}
