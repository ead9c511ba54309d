package operator

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/diagnose"
	"github.com/haven-ha/haven/internal/agent/keyring"
	"github.com/haven-ha/haven/internal/agent/views"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/doctor"
)

// Routes returns all routes of the API, including those between agents.
func (ap *API) Routes() []api.Route {
	all := slices.Concat(ap.d.Peers.Routes(), ap.operatorRoutes(), ap.operateRoutes(), ap.policyRoutes(), ap.keyRoutes(),
		ap.raftRoutes(), ap.accessRoutes(), ap.eventRoutes(), ap.doctorRoutes(), ap.added)
	for i := range all {
		all[i] = ap.audit.recorded(all[i])
	}
	return api.Described(ap.d.Version, all)
}

// operatorRoutes returns the routes for views, incidents and actions.
func (ap *API) operatorRoutes() []api.Route {
	return slices.Concat(ap.viewRoutes(), ap.incidentRoutes(), ap.actRoutes())
}

// Error statuses of routes whose object may be missing, or in the wrong state for the request.
var (
	mayBeMissing = []int{http.StatusNotFound}
	mayBeRefused = []int{http.StatusNotFound, http.StatusConflict}
)

// view returns a read-only route. The answer argument is a zero value of the response type.
func view(path, summary string, answer any, serve func(context.Context, *api.Call) (any, error)) api.Route {
	return api.Route{Pattern: "GET " + path, Need: api.NeedViewer, Summary: summary, Answer: answer, Serve: serve}
}

// viewOf returns a read-only route for one object named in the path.
func viewOf(path, summary string, answer any, serve func(context.Context, *api.Call) (any, error)) api.Route {
	r := view(path, summary, answer, serve)
	r.Errors = mayBeMissing
	return r
}

// listBy marks a route as returning a list. Key is the field that identifies an entry, and only
// lists the filter parameters.
func listBy(key string, r api.Route, only ...api.Param) api.Route {
	r.Key, r.Query = key, only
	return r
}

var ofHost = api.Param{Name: "host", About: "Only those of this host.", Example: "kvm-01"}

func (ap *API) viewRoutes() []api.Route {
	plan := view("/v1/plan", "What would happen if hosts failed now: where each of their VMs would go, and how long it would take.",
		client.FailurePlan{},
		func(ctx context.Context, c *api.Call) (any, error) {
			return ap.audit.atMaster(func(bool) (any, error) { return ap.d.Planner.SurveyAndPlan(ctx, c.Query("fail")) })(ctx, c)
		})
	plan.Query = []api.Param{{
		Name: "fail", About: "The hosts that fail at once, with commas between them.", Example: "kvm-01,kvm-02", Required: true,
	}}
	return []api.Route{
		view("/v1/members", "The hosts as gossip shows them to the agent that answers.", client.Members{},
			func(context.Context, *api.Call) (any, error) { return ap.d.Views.Members(), nil }),
		view("/v1/raft", "Raft as the agent that answers sees it.", client.Raft{},
			func(context.Context, *api.Call) (any, error) { return ap.d.Views.Raft(), nil }),
		view("/v1/status", "The health of the cluster, and all that is held.", client.Status{},
			ap.audit.atMaster(func(bool) (any, error) { return ap.d.Views.Status(), nil })),
		listBy("host", view("/v1/hosts", "All configured hosts, with their verdicts and the evidence for them.", []client.Host{},
			ap.audit.atMaster(func(bool) (any, error) { return ap.d.Views.Hosts(), nil }))),
		viewOf("/v1/hosts/{host}", "One configured host.", client.Host{},
			func(ctx context.Context, c *api.Call) (any, error) {
				return ap.audit.atMaster(func(bool) (any, error) { return ap.d.Views.Host(haven.HostID(c.Path("host"))) })(ctx, c)
			}),
		listBy("at", viewOf("/v1/hosts/{host}/decisions", "The latest changes of a host's verdict, the latest first.", []client.Decision{},
			func(ctx context.Context, c *api.Call) (any, error) {
				return ap.audit.atMaster(func(bool) (any, error) { return ap.d.Views.Decisions(haven.HostID(c.Path("host"))) })(ctx, c)
			})),
		listBy("vm", view("/v1/vms", "All VMs that hosts report or that are protected.", []client.VM{},
			func(ctx context.Context, c *api.Call) (any, error) {
				return ap.audit.atMaster(func(bool) (any, error) { return views.VMsOf(ap.d.Views.VMs(), haven.HostID(c.Query("host"))), nil })(ctx, c)
			}), ofHost),
		view("/v1/capacity", "Whether all VMs would find a host again if hosts failed.", client.Capacity{},
			ap.audit.atMaster(func(bool) (any, error) { return ap.d.Planner.ViewCapacity() })),
		plan,
		view("/healthz", "Says that the agent answers.", client.Health{},
			func(context.Context, *api.Call) (any, error) { return client.Health{Status: "ok"}, nil }),
		view("/readyz", "Says that the agent takes part in a cluster that has a master; 503 when not.", client.Ready{},
			func(context.Context, *api.Call) (any, error) { return ap.d.Views.Ready() }),
	}
}

func (ap *API) incidentRoutes() []api.Route {
	recording := viewOf("/v1/incidents/{id}/recording",
		"A piece of what the flight recorder of the master, or else of the agent that answers, has of an incident.", client.RecordingPiece{},
		func(ctx context.Context, c *api.Call) (any, error) {
			return ap.audit.atMaster(func(bool) (any, error) {
				return ap.d.Detector.ReadRecording(ctx, haven.IncidentID(c.Path("id")), c.Query("offset"))
			})(ctx, c)
		})
	recording.Query = []api.Param{{Name: "offset", About: "Where the piece begins, in bytes.", Example: "0"}}
	return []api.Route{
		listBy("id", view("/v1/incidents", "All incidents, the latest first, without their time lines.", []client.Incident{},
			func(ctx context.Context, c *api.Call) (any, error) {
				return ap.audit.atMaster(func(bool) (any, error) {
					return views.IncidentsOf(ap.d.Views.Incidents(), haven.HostID(c.Query("host")), c.Query("state"))
				})(ctx, c)
			}), ofHost, api.Param{Name: "state", About: "Only those that are open, or closed.", Example: "open"}),
		viewOf("/v1/incidents/{id}", "One incident with its time line.", client.Incident{},
			func(ctx context.Context, c *api.Call) (any, error) {
				return ap.audit.atMaster(func(bool) (any, error) { return ap.d.Views.Incident(haven.IncidentID(c.Path("id"))) })(ctx, c)
			}),
		recording,
	}
}

// act returns the route of an operator action that the master carries out.
func (ap *API) act(path string, need api.Need, summary string, serve func(context.Context, *api.Call, client.Act) error) api.Route {
	return api.Route{
		Pattern: "POST " + path, Need: need, MaxBytes: client.MaxSmallBytes, Serve: ap.acting(serve),
		Summary: summary, Body: client.Act{}, Answer: client.Done{}, Errors: mayBeRefused,
	}
}

func (ap *API) actRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "POST " + client.PathNotifyTest, Need: api.NeedOperator, MaxBytes: client.MaxSmallBytes, Serve: ap.commands.testNotify,
			Summary: "Has the agent that answers send a test notification.", Body: client.NotifyTest{}, Answer: client.NotifyTested{},
			Errors: mayBeMissing,
		},
		ap.act("/v1/arm", api.NeedOperator, "Lets recovery fence hosts and start VMs again.", ap.commands.arm(true)),
		ap.act("/v1/disarm", api.NeedOperator, "Keeps recovery from fencing hosts and starting VMs.", ap.commands.arm(false)),
		ap.act("/v1/hosts/{host}/maintenance", api.NeedOperator, "Puts a host into maintenance.", ap.commands.maintenance(true)),
		ap.act("/v1/hosts/{host}/maintenance/end", api.NeedOperator, "Ends a host's maintenance.", ap.commands.maintenance(false)),
		ap.act("/v1/vms/{vm}/migrate", api.NeedOperator, "Has a VM migrated, or takes that back.", ap.commands.askMove),
		ap.act("/v1/hosts/{host}/confirm-dead", api.NeedOperator,
			"Takes an operator's word that a host is off, as the proof that it is dead.", ap.commands.confirmDead),
		ap.act("/v1/hosts/{host}/release", api.NeedAdmin, "Says that a host need not be waited for.", ap.commands.releaseHost),
		ap.act("/v1/hosts/{host}/trust-bmc", api.NeedAdmin, "Clears the distrust of a host's fence devices.", ap.commands.trustPower),
	}
}

// acting wraps the handler of an operator action. The master runs it; any other agent forwards the
// request on the operator's behalf.
func (ap *API) acting(serve func(context.Context, *api.Call, client.Act) error) func(context.Context, *api.Call) (any, error) {
	return func(ctx context.Context, c *api.Call) (any, error) {
		var q client.Act
		if err := c.Decode(&q); err != nil {
			return nil, err
		}
		if err := signAct(&q, c); err != nil {
			return nil, err
		}
		if !ap.d.Consensus.IsMaster() {
			return ap.audit.forward(ctx, c, q)
		}
		if err := serve(ctx, c, q); err != nil {
			return nil, err
		}
		ap.d.Log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason)
		ap.commands.notifyActed(c, q)
		return client.Done{Status: "done"}, nil
	}
}

// accessRoutes returns the routes for access control and the audit log.
func (ap *API) accessRoutes() []api.Route {
	return append(ap.Sessions.Routes(), []api.Route{
		api.WhoAmI(),
		listBy("name", view(client.PathTokens, "The bearer tokens, without their secrets.", []client.Token{},
			ap.audit.atMaster(ap.commands.listTokens))),
		{
			Pattern: "POST " + client.PathTokens, Need: api.NeedAdmin, MaxBytes: client.MaxSmallBytes, Serve: ap.commands.grantToken,
			Summary: "Makes a bearer token, and tells its secret this once.", Body: client.TokenAct{}, Answer: client.NewToken{},
			Errors: []int{http.StatusConflict},
		},
		ap.act(client.PathTokens+"/{name}/revoke", api.NeedAdmin, "Ends a bearer token, and the sessions that were begun with it.",
			ap.commands.revokeToken),
		listBy("at", view(client.PathAudit, "What operators did and tried, the latest first.", []client.Audit{},
			ap.audit.atMaster(ap.audit.viewAudit))),
	}...)
}

// doctorRoutes returns the diagnostic routes.
func (ap *API) doctorRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "GET /v1/doctor", Need: api.NeedViewer,
			Summary: "What is wrong or doubtful on each host and in the cluster, and what to do about it. Nothing is changed, but a lock test briefly creates an empty file on shared storage.",
			Query:   []api.Param{{Name: "host", About: "Only these hosts, with commas between them; without it all.", Example: "kvm-03"}},
			Answer:  doctor.Report{}, Errors: mayBeMissing, Serve: ap.d.Doctor.ServeDoctor,
		},
		ap.drillRoute(),
	}
}

// drillRoute returns the route that simulates a failure at the master. A drill puts load on BMCs
// and stores, so viewers may not run it.
func (ap *API) drillRoute() api.Route {
	return api.Route{
		Pattern: "GET /v1/drill", Need: api.NeedOperator,
		Summary: "How the failure of a host would go now: what is needed is really asked, read-only, and nothing is commanded or started.",
		Query:   []api.Param{{Name: "fail", About: "The hypervisor that fails.", Example: "kvm-03", Required: true}},
		Answer:  client.Drill{}, Errors: mayBeRefused, Serve: ap.serveDrill,
	}
}

func (ap *API) serveDrill(ctx context.Context, c *api.Call) (any, error) {
	auditOf(ctx).readOnly = true
	ctx, cancel := context.WithTimeout(ctx, diagnose.DrillTimeout)
	defer cancel()
	m := ap.d.Master.CurrentTerm()
	if master, ok := ap.d.Consensus.Master(); m == nil && ok && master != ap.d.Host && c.From == "" {
		var answer json.RawMessage
		err := ap.d.Client.GetFor(ctx, master, c.URI(), behalf(c), &answer)
		return answer, err
	}
	return ap.d.Doctor.RunDrill(ctx, m, c.Query("fail"))
}

// keyRoutes returns the routes for gossip keys.
func (ap *API) keyRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "GET " + client.PathKeys, Need: api.NeedViewer,
			Summary: "The gossip keys of all hosts, by fingerprint, and what comes next in a rotation.", Answer: client.Keys{},
			Serve: func(ctx context.Context, _ *api.Call) (any, error) {
				hosts := ap.d.Keyring.All(ctx)
				return client.Keys{Hosts: hosts, Next: keyring.NextStep(hosts)}, nil
			},
		},
		ap.act(client.PathKeys+"/"+client.KeyStepAdd, api.NeedAdmin, "Installs a gossip key on every host, a new one unless it is given.",
			ap.d.Keyring.Rotate(client.KeyStepAdd)),
		ap.act(client.PathKeys+"/"+client.KeyStepUse, api.NeedAdmin, "Has every host encrypt gossip with an installed key.",
			ap.d.Keyring.Rotate(client.KeyStepUse)),
		ap.act(client.PathKeys+"/"+client.KeyStepRemove, api.NeedAdmin, "Removes a gossip key from every host.",
			ap.d.Keyring.Rotate(client.KeyStepRemove)),
	}
}

// operateRoutes returns the routes for power control.
func (ap *API) operateRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "POST /v1/hosts/{host}/fence/{action}", Need: api.NeedOperator, MaxBytes: client.MaxSmallBytes, Serve: ap.commands.operate,
			Summary: "Reads or switches a host's power: status, test, on, off or blink.", Body: client.Act{}, Answer: client.FenceAnswer{},
			Errors: mayBeRefused,
		},
		ap.act("/v1/hosts/{host}/fence/readmit", api.NeedOperator, "Restores a host's access to its storage.", ap.commands.readmit),
		ap.act("/v1/hosts/{host}/fence/release", api.NeedOperator, "Gives a host that was fenced VMs again.", ap.commands.releaseFenced),
		listBy("at", view(client.PathActs, "What operators did about power, the latest first.", []client.FenceAct{},
			ap.audit.atMaster(ap.audit.viewActs))),
		ap.act(client.PathCapReset, api.NeedOperator, "Lets the power-downs so far count no more against the limit.", ap.commands.resetCap),
	}
}

// policyRoutes returns the routes that read and set VM policies.
func (ap *API) policyRoutes() []api.Route {
	return []api.Route{
		viewOf("/v1/vms/{vm}", "One VM, by its UUID or name, with its policy.", client.VMDetail{},
			func(ctx context.Context, c *api.Call) (any, error) {
				return ap.audit.atMaster(func(bool) (any, error) { return ap.d.Views.VM(c.Path("vm")) })(ctx, c)
			}),
		{
			Pattern: "POST /v1/vms/{vm}/policy", Need: api.NeedOperator, MaxBytes: client.MaxSmallBytes, Serve: ap.commands.setPolicy,
			Summary: "Says how a VM is treated. What the body does not name stays as it is.", Body: client.VMAct{}, Answer: client.VMDetail{},
			Errors: mayBeRefused,
		},
		ap.act("/v1/vms/{vm}/retry", api.NeedOperator, "Tries a VM that waits for a start again now.", ap.commands.retryVM),
		ap.act("/v1/vms/{vm}/start", api.NeedOperator, "Starts a VM that its user had stopped on a host that is gone.", ap.commands.startVM),
	}
}

// raftRoutes returns the routes that administer Raft. Its status is in viewRoutes.
func (ap *API) raftRoutes() []api.Route {
	restore := ap.act(client.PathRestore, api.NeedAdmin, "Replaces the ledger by a backup, as the next generation.", ap.commands.restoreLedger)
	restore.MaxBytes = client.MaxRestore
	return []api.Route{
		ap.act(client.PathTransfer, api.NeedAdmin, "Has another voter become the master.", ap.commands.transfer),
		ap.act(client.PathRaft+"/servers/{host}/remove", api.NeedAdmin, "Takes a host's vote.", ap.commands.removeServer),
		{
			Pattern: "GET " + client.PathBackup, Need: api.NeedAdmin, Serve: ap.commands.saveLedger,
			Summary: "A backup of the ledger. It may hold secrets of VMs.", Answer: client.Backup{}, Errors: mayBeRefused,
		},
		restore,
	}
}
