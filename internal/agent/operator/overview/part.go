// Package overview serves the reads behind the dashboard's pictures: the map of the cluster, what
// a host's failure would lead to, the memory that is left, the latency of stores and the downtime of VMs.
package overview

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/core/evidence"
	"github.com/haven-ha/haven/internal/agent/core/members"
	"github.com/haven-ha/haven/internal/agent/master/predict"
	"github.com/haven-ha/haven/internal/agent/operator"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/agent/watch/heartbeat"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
)

// Deps is what this package needs from the host and from other parts of the agent.
type Deps struct {
	Config *config.Live
	Host   haven.HostID

	Client   *client.Client
	Evidence *evidence.Store
	Ledger   *ledger.Store

	Audit      *operator.Audit
	Consensus  *consensus.Node
	Planner    *predict.Planner
	Heartbeats *heartbeat.Stores
	Hosts      *members.List
	Views      *views.Views

	// PlatformProblems returns what is wrong with the cloud manager.
	PlatformProblems func() []client.ReadinessProblem
}

// Overview answers these reads. It changes nothing.
type Overview struct {
	d *Deps
}

// New returns the part. It does no I/O.
func New(d Deps) *Overview { return &Overview{d: &d} }

// Routes returns the part's routes.
func (o *Overview) Routes() []api.Route {
	return []api.Route{
		{
			Pattern: "GET " + client.PathMap, Access: api.AccessViewer, Answer: client.Map{},
			Summary: "Returns every host with its paths and VMs, in a form that is small enough to poll.",
			Serve:   o.d.Audit.AtMasterOrLastKnown(func(_ *api.Call, known *ledger.Store) (any, error) { return o.clusterMap(known), nil }),
		},
		{
			Pattern: "GET /v1/hosts/{host}/what-if", Access: api.AccessViewer, Answer: client.WhatIf{}, Serve: o.serveWhatIf,
			Summary: "Predicts a hang, a power loss and a loss of mains on one hypervisor. It changes nothing and contacts no BMC.",
			Errors:  []int{http.StatusNotFound, http.StatusConflict},
		},
		{
			Pattern: "GET " + client.PathMemory, Access: api.AccessViewer, Answer: client.Memory{},
			Summary: "Returns the memory in use, the reserve for a failure, and the size of the largest VM that still fits.",
			Serve: func(ctx context.Context, c *api.Call) (any, error) {
				return o.d.Audit.AtMaster(func(bool) (any, error) {
					defer api.Pause(ctx)()
					return o.d.Planner.Memory(ctx)
				})(ctx, c)
			},
		},
		{
			Pattern: "GET " + client.PathStores, Access: api.AccessViewer, Answer: []client.Store{}, Key: "store",
			Summary: "Lists the heartbeat stores, with the state and latency that each host last reported.",
			Serve:   o.d.Audit.AtMasterOrLastKnown(func(*api.Call, *ledger.Store) (any, error) { return o.stores(), nil }),
		},
		{
			Pattern: "GET " + client.PathDowntime, Access: api.AccessViewer, Answer: client.Downtime{}, Serve: o.serveDowntime,
			Summary: "Returns the recorded outages of each protected VM, and its availability in a period.",
			Errors:  []int{http.StatusBadRequest, http.StatusNotFound, http.StatusConflict},
			Query: []api.Param{
				{Name: "vm", Description: "Only this VM, by name or UUID.", Example: "web-01"},
				{Name: "since", Description: "The period: its length in days or hours, or its first day in UTC.", Example: "90d"},
			},
		},
	}
}

func (o *Overview) serveDowntime(ctx context.Context, c *api.Call) (any, error) {
	var since time.Time
	if period := c.Query("since"); period != "" {
		var err error
		if since, err = client.ParseSince(period, time.Now()); err != nil {
			return nil, api.BadRequest(fmt.Errorf("since: %w", err))
		}
	}
	return o.d.Audit.AtMaster(func(bool) (any, error) { return o.d.Views.Downtime(c.Query("vm"), since) })(ctx, c)
}
