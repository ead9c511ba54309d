package rebalance

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
)

// proposalTimeout is how long another agent waits for the master's proposal.
const proposalTimeout = 7 * time.Second

// Routes returns the routes that show, start and cancel a rebalance.
func (b *Balancer) Routes() []api.Route {
	return []api.Route{
		{
			Pattern: "GET " + client.PathRebalance, Access: api.AccessViewer, Serve: b.serveView,
			Summary: "Returns the migrations that would improve the placement of VMs, and the latest rebalance.", Answer: client.Rebalance{},
		},
		{
			Pattern: "POST " + client.PathRebalance, Access: api.AccessOperator, MaxBytes: client.MaxSmallBytes, Serve: b.serveStart,
			Summary: "Starts the proposed migrations, if there are any. The master makes them one at a time.",
			Body:    client.RebalanceAct{}, Answer: client.Rebalance{}, Errors: []int{http.StatusConflict},
		},
		{
			Pattern: "POST " + client.PathRebalanceCancel, Access: api.AccessOperator, MaxBytes: client.MaxSmallBytes, Serve: b.serveCancel,
			Summary: "Cancels the rebalance and its current migration.", Body: client.Act{}, Answer: client.Done{}, Errors: []int{http.StatusConflict},
		},
	}
}

// runAndProposal returns the latest run and, unless that is still going, the proposal.
func (b *Balancer) runAndProposal(ctx context.Context) (*ledger.Rebalance, *proposal, error) {
	m, run := b.readyTerm(), b.currentRun()
	switch {
	case m == nil:
		return nil, nil, fmt.Errorf("only a master can plan a rebalance, and none is ready; see 'haven status': %w", haven.ErrUnavailable)
	case run.Next() != nil:
		return run, nil, nil
	}
	p, err := b.propose(ctx, m)
	return run, p, err
}

func (b *Balancer) serveView(ctx context.Context, c *api.Call) (any, error) {
	return b.d.Audit.AtMasterWithin(proposalTimeout, func(bool) (any, error) {
		resume := api.Pause(ctx)
		run, p, err := b.runAndProposal(ctx)
		resume()
		if err != nil {
			return nil, err
		}
		return b.view(run, p), nil
	})(ctx, c)
}

func (b *Balancer) serveStart(ctx context.Context, c *api.Call) (any, error) {
	var q client.RebalanceAct
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	act := client.Act{By: q.By, Reason: q.Reason}
	if err := b.d.Audit.Sign(&act, c); err != nil {
		return nil, err
	}
	if q.By = act.By; !b.d.Consensus.IsMaster() {
		return b.d.Audit.Forward(ctx, c, q)
	}
	run, p, err := b.runAndProposal(ctx)
	switch {
	case err != nil:
		return nil, err
	case p == nil:
		return nil, api.Refused("a rebalance is already running. To see it, run: haven rebalance")
	case p.blocked != nil:
		return nil, api.Refused("cannot rebalance now: %s. Nothing was changed. For details, run: haven status", p.blocked)
	case q.Plan != "" && q.Plan != p.id():
		return nil, api.Refused("plan %.20q is not the current proposal. Nothing was changed. To see that, run: haven rebalance", q.Plan)
	case len(p.moves) == 0:
		b.d.Audit.Skip(ctx)
		return b.view(run, p), nil
	}
	begin := ledger.BeginRebalance{N: run.Number() + 1, By: q.By, At: c.At, Moves: p.moves}
	if err := b.d.Audit.Commit(ctx, begin); err != nil {
		return nil, err
	}
	b.d.Audit.Acted(c, act)
	select {
	case b.started <- struct{}{}:
	default:
	}
	return b.view(&ledger.Rebalance{N: begin.N, By: begin.By, At: begin.At, Moves: begin.Moves}, nil), nil
}

func (b *Balancer) serveCancel(ctx context.Context, c *api.Call) (any, error) {
	var q client.Act
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := b.d.Audit.Sign(&q, c); err != nil {
		return nil, err
	}
	if !b.d.Consensus.IsMaster() {
		return b.d.Audit.Forward(ctx, c, q)
	}
	run := b.currentRun()
	if run.Next() == nil {
		return nil, api.Refused("no rebalance is running")
	}
	if err := b.d.Audit.Commit(ctx, ledger.StopRebalance{N: run.N, Why: q.By + " cancelled it", At: c.At}); err != nil {
		return nil, err
	}
	b.d.Audit.Acted(c, q)
	return client.Done{Status: "done"}, nil
}
