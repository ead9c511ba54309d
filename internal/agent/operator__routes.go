package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/doctor"
)

// routes is the whole API.
func (a *Agent) routes() []api.Route {
	all := slices.Concat(a.peers.Routes(), a.operatorRoutes(), a.operateRoutes(), a.policyRoutes(), a.keyRoutes(), a.raftRoutes(), a.accessRoutes(), a.eventRoutes(), a.doctorRoutes())
	for i := range all {
		all[i] = a.recorded(all[i])
	}
	return api.Described(a.d.Version, all)
}

// operatorRoutes are for people and their programs.
func (a *Agent) operatorRoutes() []api.Route {
	return slices.Concat(a.viewRoutes(), a.incidentRoutes(), a.actRoutes())
}

// The statuses of a route about one thing, which may not be there, and which may be
// in no state for what is asked.
var (
	mayBeMissing = []int{http.StatusNotFound}
	mayBeRefused = []int{http.StatusNotFound, http.StatusConflict}
)

// view makes a route that only tells. Answer is a zero value of what it tells.
func view(path, summary string, answer any, serve func(context.Context, *api.Call) (any, error)) api.Route {
	return api.Route{Pattern: "GET " + path, Need: api.NeedViewer, Summary: summary, Answer: answer, Serve: serve}
}

// viewOf makes a route that tells of one thing in the path.
func viewOf(path, summary string, answer any, serve func(context.Context, *api.Call) (any, error)) api.Route {
	r := view(path, summary, answer, serve)
	r.Errors = mayBeMissing
	return r
}

// listBy makes a route one whose answer is a list, with the field that tells its entries
// apart and what it can be asked for only.
func listBy(key string, r api.Route, only ...api.Param) api.Route {
	r.Key, r.Query = key, only
	return r
}

var ofHost = api.Param{Name: "host", About: "Only those of this host.", Example: "kvm-01"}

func (a *Agent) viewRoutes() []api.Route {
	plan := view("/v1/plan", "What would happen if hosts failed now: where each of their VMs would go, and how long it would take.", client.FailurePlan{},
		func(ctx context.Context, c *api.Call) (any, error) {
			return a.atMaster(func(bool) (any, error) { return a.surveyAndPlan(ctx, c.Query("fail")) })(ctx, c)
		})
	plan.Query = []api.Param{{Name: "fail", About: "The hosts that fail at once, with commas between them.", Example: "kvm-01,kvm-02", Required: true}}
	return []api.Route{
		view("/v1/members", "The hosts as gossip shows them to the agent that answers.", client.Members{},
			func(context.Context, *api.Call) (any, error) { return a.viewMembers(), nil }),
		view("/v1/raft", "Raft as the agent that answers sees it.", client.Raft{},
			func(context.Context, *api.Call) (any, error) { return a.viewRaft(), nil }),
		view("/v1/status", "The health of the cluster, and all that is held.", client.Status{},
			a.atMaster(func(bool) (any, error) { return a.viewStatus(), nil })),
		listBy("host", view("/v1/hosts", "All configured hosts, with their verdicts and the evidence for them.", []client.Host{},
			a.atMaster(func(bool) (any, error) { return a.viewHosts(), nil }))),
		viewOf("/v1/hosts/{host}", "One configured host.", client.Host{},
			func(ctx context.Context, c *api.Call) (any, error) {
				return a.atMaster(func(bool) (any, error) { return a.viewHost(haven.HostID(c.Path("host"))) })(ctx, c)
			}),
		listBy("at", viewOf("/v1/hosts/{host}/decisions", "The latest changes of a host's verdict, the latest first.", []client.Decision{},
			func(ctx context.Context, c *api.Call) (any, error) {
				return a.atMaster(func(bool) (any, error) { return a.viewDecisions(haven.HostID(c.Path("host"))) })(ctx, c)
			})),
		listBy("vm", view("/v1/vms", "All VMs that hosts report or that are protected.", []client.VM{},
			func(ctx context.Context, c *api.Call) (any, error) {
				return a.atMaster(func(bool) (any, error) { return vmsOf(a.viewVMs(), haven.HostID(c.Query("host"))), nil })(ctx, c)
			}), ofHost),
		view("/v1/capacity", "Whether all VMs would find a host again if hosts failed.", client.Capacity{},
			a.atMaster(func(bool) (any, error) { return a.viewCapacity() })),
		plan,
		view("/healthz", "Says that the agent answers.", client.Health{},
			func(context.Context, *api.Call) (any, error) { return client.Health{Status: "ok"}, nil }),
		view("/readyz", "Says that the agent takes part in a cluster that has a master; 503 when not.", client.Ready{},
			func(context.Context, *api.Call) (any, error) { return a.viewReady() }),
	}
}

func (a *Agent) incidentRoutes() []api.Route {
	recording := viewOf("/v1/incidents/{id}/recording", "A piece of what the flight recorder of the master, or else of the agent that answers, has of an incident.", client.RecordingPiece{},
		func(ctx context.Context, c *api.Call) (any, error) {
			return a.atMaster(func(bool) (any, error) {
				return a.readRecording(ctx, haven.IncidentID(c.Path("id")), c.Query("offset"))
			})(ctx, c)
		})
	recording.Query = []api.Param{{Name: "offset", About: "Where the piece begins, in bytes.", Example: "0"}}
	return []api.Route{
		listBy("id", view("/v1/incidents", "All incidents, the latest first, without their time lines.", []client.Incident{},
			func(ctx context.Context, c *api.Call) (any, error) {
				return a.atMaster(func(bool) (any, error) {
					return incidentsOf(a.viewIncidents(), haven.HostID(c.Query("host")), c.Query("state"))
				})(ctx, c)
			}), ofHost, api.Param{Name: "state", About: "Only those that are open, or closed.", Example: "open"}),
		viewOf("/v1/incidents/{id}", "One incident with its time line.", client.Incident{},
			func(ctx context.Context, c *api.Call) (any, error) {
				return a.atMaster(func(bool) (any, error) { return a.viewIncident(haven.IncidentID(c.Path("id"))) })(ctx, c)
			}),
		recording,
	}
}

// vmsOf picks the VMs of one host, if one is named.
func vmsOf(all []client.VM, host haven.HostID) []client.VM {
	return slices.DeleteFunc(all, func(v client.VM) bool { return host != "" && v.Owner != host })
}

// incidentsOf picks the incidents of one host, if one is named, and of one state.
func incidentsOf(all []client.Incident, host haven.HostID, state string) (any, error) {
	if state != "" && state != "open" && state != "closed" {
		return nil, api.BadRequest(fmt.Errorf("state %.30q: want open or closed", state))
	}
	return slices.DeleteFunc(all, func(in client.Incident) bool {
		return host != "" && in.Host != host || state != "" && (state == "closed") != (in.Step == haven.StepClosed)
	}), nil
}

// act makes a route of an operator's act, which the master carries out.
func (a *Agent) act(path string, need api.Need, summary string, serve func(context.Context, *api.Call, client.Act) error) api.Route {
	return api.Route{
		Pattern: "POST " + path, Need: need, MaxBytes: client.MaxSmallBytes, Serve: a.acting(serve),
		Summary: summary, Body: client.Act{}, Answer: client.Done{}, Errors: mayBeRefused,
	}
}

func (a *Agent) actRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "POST " + client.PathNotifyTest, Need: api.NeedOperator, MaxBytes: client.MaxSmallBytes, Serve: a.testNotify,
			Summary: "Has the agent that answers send a test notification.", Body: client.NotifyTest{}, Answer: client.NotifyTested{}, Errors: mayBeMissing,
		},
		a.act("/v1/arm", api.NeedOperator, "Lets recovery fence hosts and start VMs again.", a.arm(true)),
		a.act("/v1/disarm", api.NeedOperator, "Keeps recovery from fencing hosts and starting VMs.", a.arm(false)),
		a.act("/v1/hosts/{host}/maintenance", api.NeedOperator, "Puts a host into maintenance.", a.maintenance(true)),
		a.act("/v1/hosts/{host}/maintenance/end", api.NeedOperator, "Ends a host's maintenance.", a.maintenance(false)),
		a.act("/v1/vms/{vm}/migrate", api.NeedOperator, "Has a VM migrated, or takes that back.", a.askMove),
		a.act("/v1/hosts/{host}/confirm-dead", api.NeedOperator, "Takes an operator's word that a host is off, as the proof that it is dead.", a.confirmDead),
		a.act("/v1/hosts/{host}/release", api.NeedAdmin, "Says that a host need not be waited for.", a.releaseHost),
		a.act("/v1/hosts/{host}/remove", api.NeedAdmin, "Has the ledger forget a host that is gone for good.", a.removeHost),
		a.act("/v1/hosts/{host}/trust-bmc", api.NeedAdmin, "Clears the distrust of a host's fence devices.", a.trustPower),
	}
}

// acting makes a route of an operator's act. The master carries it out; any
// other agent passes it on, in the operator's name.
func (a *Agent) acting(serve func(context.Context, *api.Call, client.Act) error) func(context.Context, *api.Call) (any, error) {
	return func(ctx context.Context, c *api.Call) (any, error) {
		var q client.Act
		if err := c.Decode(&q); err != nil {
			return nil, err
		}
		if err := sign(&q, c); err != nil {
			return nil, err
		}
		if !a.isMaster() {
			return a.passOn(ctx, c, q)
		}
		if err := serve(ctx, c, q); err != nil {
			return nil, err
		}
		a.log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason)
		a.notifyActed(c, q)
		return client.Done{Status: "done"}, nil
	}
}

// accessRoutes are about who may come in, and what he did.
func (a *Agent) accessRoutes() []api.Route {
	return append(a.sessions.Routes(), []api.Route{
		api.WhoAmI(),
		listBy("name", view(client.PathTokens, "The bearer tokens, without their secrets.", []client.Token{}, a.atMaster(a.viewTokens))),
		{
			Pattern: "POST " + client.PathTokens, Need: api.NeedAdmin, MaxBytes: client.MaxSmallBytes, Serve: a.grantToken,
			Summary: "Makes a bearer token, and tells its secret this once.", Body: client.TokenAct{}, Answer: client.NewToken{}, Errors: []int{http.StatusConflict},
		},
		a.act(client.PathTokens+"/{name}/revoke", api.NeedAdmin, "Ends a bearer token, and the sessions that were begun with it.", a.revokeToken),
		listBy("at", view(client.PathAudit, "What operators did and tried, the latest first.", []client.Audit{}, a.atMaster(a.viewAudit))),
	}...)
}

// doctorRoutes are for those who want to know what is wrong.
func (a *Agent) doctorRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "GET /v1/doctor", Need: api.NeedViewer, Summary: "What is wrong or doubtful on each host and in the cluster, and what to do about it. Nothing is changed, but a lock test briefly creates an empty file on shared storage.",
			Query:  []api.Param{{Name: "host", About: "Only these hosts, with commas between them; without it all.", Example: "kvm-03"}},
			Answer: doctor.Report{}, Errors: mayBeMissing, Serve: a.examineHosts,
		},
		a.drillRoute(),
	}
}

// drillRoute plays a failure through, at the master. It asks boards and stores, which is
// work for them: who only looks may not have them kept busy.
func (a *Agent) drillRoute() api.Route {
	return api.Route{
		Pattern: "GET /v1/drill", Need: api.NeedOperator, Summary: "How the failure of a host would go now: what is needed is really asked, read-only, and nothing is commanded or started.",
		Query:  []api.Param{{Name: "fail", About: "The hypervisor that fails.", Example: "kvm-03", Required: true}},
		Answer: client.Drill{}, Errors: mayBeRefused, Serve: a.serveDrill,
	}
}

func (a *Agent) serveDrill(ctx context.Context, c *api.Call) (any, error) {
	deedOf(ctx).none = true
	ctx, cancel := context.WithTimeout(ctx, drillTimeout)
	defer cancel()
	m := a.masterState()
	if master, ok := a.master(); m == nil && ok && master != a.d.Host && c.From == "" {
		var answer json.RawMessage
		err := a.client.GetFor(ctx, master, c.URI(), behalf(c), &answer)
		return answer, err
	}
	return a.drillHost(ctx, m, c.Query("fail"))
}

// keyRoutes are about the gossip keys.
func (a *Agent) keyRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "GET " + client.PathKeys, Need: api.NeedViewer, Summary: "The gossip keys of all hosts, by fingerprint, and what comes next in a rotation.", Answer: client.Keys{},
			Serve: func(ctx context.Context, _ *api.Call) (any, error) {
				hosts := a.allKeys(ctx)
				return client.Keys{Hosts: hosts, Next: nextKeyStep(hosts)}, nil
			},
		},
		a.act(client.PathKeys+"/"+client.KeyStepAdd, api.NeedAdmin, "Installs a gossip key on every host, a new one unless it is given.", a.stepKeys(client.KeyStepAdd)),
		a.act(client.PathKeys+"/"+client.KeyStepUse, api.NeedAdmin, "Has every host encrypt gossip with an installed key.", a.stepKeys(client.KeyStepUse)),
		a.act(client.PathKeys+"/"+client.KeyStepRemove, api.NeedAdmin, "Removes a gossip key from every host.", a.stepKeys(client.KeyStepRemove)),
	}
}

// operateRoutes are what operators do about power.
func (a *Agent) operateRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "POST /v1/hosts/{host}/fence/{action}", Need: api.NeedOperator, MaxBytes: client.MaxSmallBytes, Serve: a.operate,
			Summary: "Reads or switches a host's power: status, test, on, off or blink.", Body: client.Act{}, Answer: client.FenceAnswer{}, Errors: mayBeRefused,
		},
		a.act("/v1/hosts/{host}/fence/release", api.NeedOperator, "Gives a host that was fenced VMs again.", a.releaseFenced),
		listBy("at", view(client.PathActs, "What operators did about power, the latest first.", []client.FenceAct{}, a.atMaster(a.viewActs))),
		a.act(client.PathCapReset, api.NeedOperator, "Lets the power-downs so far count no more against the limit.", a.resetCap),
	}
}

// policyRoutes are how operators see and say how VMs are treated.
func (a *Agent) policyRoutes() []api.Route {
	return []api.Route{
		viewOf("/v1/vms/{vm}", "One VM, by its UUID or name, with its policy.", client.VMDetail{}, func(ctx context.Context, c *api.Call) (any, error) {
			return a.atMaster(func(bool) (any, error) { return a.viewVM(c.Path("vm")) })(ctx, c)
		}),
		{
			Pattern: "POST /v1/vms/{vm}/policy", Need: api.NeedOperator, MaxBytes: client.MaxSmallBytes, Serve: a.setPolicy,
			Summary: "Says how a VM is treated. What the body does not name stays as it is.", Body: client.VMAct{}, Answer: client.VMDetail{}, Errors: mayBeRefused,
		},
		a.act("/v1/vms/{vm}/retry", api.NeedOperator, "Tries a VM that waits for a start again now.", a.retryVM),
		a.act("/v1/vms/{vm}/start", api.NeedOperator, "Starts a VM that its user had stopped on a host that is gone.", a.startVM),
	}
}

// raftRoutes are what operators do about the replicated log. Looking at it is with the
// other views.
func (a *Agent) raftRoutes() []api.Route {
	restore := a.act(client.PathRestore, api.NeedAdmin, "Replaces the ledger by a backup, as the next generation.", a.restoreLedger)
	restore.MaxBytes = client.MaxRestore
	return []api.Route{
		a.act(client.PathTransfer, api.NeedAdmin, "Has another voter become the master.", a.transfer),
		a.act(client.PathRaft+"/servers/{host}/remove", api.NeedAdmin, "Takes a host's vote.", a.removeServer),
		{
			Pattern: "GET " + client.PathBackup, Need: api.NeedAdmin, Serve: a.saveLedger,
			Summary: "A backup of the ledger. It may hold secrets of VMs.", Answer: client.Backup{}, Errors: mayBeRefused,
		},
		restore,
	}
}
