package rolling

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery/rollout"
)

type handler = func(context.Context, *api.Call) (any, error)

// Routes returns the operators' routes.
func (dr *Driver) Routes() []api.Route {
	post := func(path string, need api.Access, body, answer any, serve handler, summary string) api.Route {
		return api.Route{
			Pattern: "POST " + path, Access: need, MaxBytes: client.MaxSmallBytes, Serve: serve,
			Summary: summary, Body: body, Answer: answer, Errors: []int{http.StatusConflict},
		}
	}
	control := func(verb string, need api.Access, do rollout.Control, summary string) api.Route {
		return post(client.PathRoll+"/"+verb, need, client.Act{}, client.Roll{}, serveControl(dr, do, dr.viewRoll), summary)
	}
	return []api.Route{
		{
			Pattern: "GET " + client.PathRoll, Access: api.AccessViewer, Serve: serveView(dr, dr.viewRoll),
			Summary: "The progress of the latest roll.", Answer: client.Roll{},
		},
		post(client.PathRoll, api.AccessAdmin, client.RollRequest{}, client.Roll{}, dr.serveRoll, "Starts or plans a roll: a program or a reboot on one drained host after another."),
		control("pause", api.AccessOperator, rollout.Pause, "Pauses the roll before its next step."),
		control("resume", api.AccessAdmin, rollout.Resume, "Tries the paused roll's step again."),
		control("skip", api.AccessAdmin, rollout.Skip, "Continues the paused roll without its step."),
		control("cancel", api.AccessAdmin, rollout.Cancel, "Ends the roll."),
		control("confirm", api.AccessAdmin, rollout.Confirm, "Lets the ledger level rise after a roll that upgraded Haven."),
		{
			Pattern: "GET " + client.PathShutdown, Access: api.AccessViewer, Serve: serveView(dr, dr.viewShutdown),
			Summary: "The progress of the latest cluster shutdown.", Answer: client.Shutdown{},
		},
		post(client.PathShutdown, api.AccessAdmin, client.ShutdownRequest{}, client.Shutdown{}, dr.serveShutdown, "Starts or plans a shutdown of all VMs and hypervisors."),
		post(client.PathClusterStart, api.AccessAdmin, client.Act{}, client.Shutdown{}, serveControl(dr, rollout.Start, dr.viewShutdown),
			"Ends a cluster shutdown, so that the VMs start now."),
	}
}

func (dr *Driver) viewRoll() (v client.Roll) {
	dr.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		v = rollout.ViewRoll(s, s.Rollout, dr.outcomeOf(s).waitReason)
	})
	return v
}

func (dr *Driver) viewShutdown() (v client.Shutdown) {
	dr.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		waiting := ""
		if s.Shutdown.Active() {
			waiting = dr.outcomeOf(s).waitReason
		}
		v = rollout.ViewShutdown(s.Shutdown, waiting)
	})
	return v
}

func serveView[V any](dr *Driver, view func() V) handler {
	return dr.d.Audit.AtMaster(func(stale bool) (any, error) {
		if stale {
			return nil, fmt.Errorf("no master can be reached: %w", haven.ErrUnavailable)
		}
		return view(), nil
	})
}

// serveOrForward decodes the body into request, and sets the operator's name in act, which must point into
// request. On the master it then calls serve. Any other agent forwards the request to the master.
func (dr *Driver) serveOrForward(ctx context.Context, c *api.Call, request any, act *client.Act, serve func() (any, error)) (any, error) {
	if err := c.Decode(request); err != nil {
		return nil, err
	}
	if err := dr.d.Audit.Sign(act, c); err != nil {
		return nil, err
	}
	if !dr.d.Consensus.IsMaster() {
		answer, err := dr.d.Audit.Forward(ctx, c, request)
		if e, answered := errors.AsType[*client.Error](err); answered && e.Status == http.StatusMisdirectedRequest {
			err = fmt.Errorf("no master can be reached, so nothing was changed; see 'haven status': %w", haven.ErrUnavailable)
		}
		return answer, err
	}
	return serve()
}

func serveControl[V any](dr *Driver, do rollout.Control, view func() V) handler {
	return func(ctx context.Context, c *api.Call) (any, error) {
		var q client.Act
		return dr.serveOrForward(ctx, c, &q, &q, func() (any, error) {
			var cmd ledger.Command
			err := dr.withFacts(func(s *ledger.State, f *rollout.Facts) (err error) {
				if r := s.Rollout; r.Active() {
					dr.d.Audit.Describe(ctx, fmt.Sprintf("%s on %s", r.Step, r.Host))
				}
				cmd, err = do(s, f, q.By)
				return refused(err)
			})
			switch {
			case err != nil:
			case cmd == nil:
				dr.d.Audit.Skip(ctx)
			default:
				err = dr.commitRequest(ctx, c, cmd)
			}
			return view(), err
		})
	}
}

// commitRequest commits an operator's request.
func (dr *Driver) commitRequest(ctx context.Context, c *api.Call, cmd ledger.Command) error {
	if err := dr.d.Audit.Commit(ctx, cmd); err != nil {
		return err
	}
	dr.d.Audit.Acted(c, c.AuditDetails)
	return nil
}
