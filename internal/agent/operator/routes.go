package operator

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/host/keyring"
	"github.com/haven-ha/haven/internal/agent/master/predict"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/explain/doctor"
)

// Routes returns all routes of the API, including those between agents.
func (ap *API) Routes() []api.Route {
	all := slices.Concat(ap.d.Peers.Routes(), ap.viewAndActionRoutes(), ap.fenceRoutes(), ap.vmRoutes(), ap.rulesRoutes(), ap.keyRoutes(),
		ap.raftRoutes(), ap.accessRoutes(), ap.eventRoutes(), ap.doctorRoutes(), ap.added)
	for i := range all {
		all[i] = ap.audit.withAudit(all[i])
	}
	return api.WithOpenAPI(ap.d.Version, all)
}

// viewAndActionRoutes returns the read-only views of the cluster and its incidents, and the general
// actions, such as arming and maintenance.
func (ap *API) viewAndActionRoutes() []api.Route {
	return slices.Concat(ap.viewRoutes(), ap.incidentRoutes(), ap.actionRoutes())
}

// Error statuses of routes whose object may be missing, or in the wrong state for the request.
var (
	mayBeMissing = []int{http.StatusNotFound}
	mayBeRefused = []int{http.StatusNotFound, http.StatusConflict}
)

// viewRoute returns a read-only route. The answer argument is a zero value of the response type.
func viewRoute(path, summary string, answer any, serve func(context.Context, *api.Call) (any, error)) api.Route {
	return api.Route{Pattern: "GET " + path, Access: api.AccessViewer, Summary: summary, Answer: answer, Serve: serve}
}

// objectViewRoute returns a read-only route for one object named in the path.
func objectViewRoute(path, summary string, answer any, serve func(context.Context, *api.Call) (any, error)) api.Route {
	r := viewRoute(path, summary, answer, serve)
	r.Errors = mayBeMissing
	return r
}

// listRoute marks a route as returning a list. key is the field that identifies an entry. The remaining
// arguments are the query parameters that filter the list.
func listRoute(key string, r api.Route, only ...api.Param) api.Route {
	r.Key, r.Query = key, only
	return r
}

// instant marks a route as one that never waits behind other reads.
func instant(r api.Route) api.Route {
	r.Instant = true
	return r
}

var hostFilter = api.Param{Name: "host", Description: "Only entries of this host.", Example: "kvm-01"}

func (ap *API) serveStatus(ctx context.Context, c *api.Call) (any, error) {
	fresh, err := c.Flag("fresh")
	if err != nil {
		return nil, err
	}
	brief, err := c.Flag("brief")
	if err != nil {
		return nil, err
	}
	status := ap.d.Views.Status
	if brief {
		status = ap.d.Views.BriefStatus
	}
	timeout := peer.OperatorTimeout
	if fresh {
		resume := api.Pause(ctx)
		ap.d.Planner.Refresh(ctx)
		resume()
		timeout += predict.RefreshTimeout
	}
	answer, err := ap.audit.readFromMasterWithin(timeout, func(bool) (any, error) { return status(), nil })(ctx, c)
	// After a restart, a member has no ledger until there is a master. Its own status is still useful, because
	// it names the voters that are missing.
	member := ap.d.Ledger.Generation() > 0 || ap.d.Consensus.NewestGeneration() > 0 || len(ap.d.Consensus.KnownVoters()) > 1
	if err != nil && member {
		return status(), nil
	}
	if err != nil {
		return nil, ap.audit.noLedgerErrorAdvising("Start havend on the other hosts, or ask one of them for the status")
	}
	forwarded, ok := answer.(json.RawMessage)
	if !ok {
		return answer, nil
	}
	var st client.Status
	if err := json.Unmarshal(forwarded, &st); err != nil {
		return nil, fmt.Errorf("read the master's status: %w", err)
	}
	if st.Stale && member { // The host that answered is no longer the master, so its view is no better than this agent's.
		return status(), nil
	}
	return ap.d.Views.WithLocalState(st), nil
}

func (ap *API) viewRoutes() []api.Route {
	plan := viewRoute("/v1/plan", "Returns where the VMs of some hosts would restart if those hosts failed now, and how long it would take.",
		client.FailurePlan{},
		func(ctx context.Context, c *api.Call) (any, error) {
			return ap.audit.readFromMasterWithin(predict.RefreshTimeout, func(bool) (any, error) {
				defer api.Pause(ctx)()
				return ap.d.Planner.Plan(ctx, c.Query("fail"), c.Query("cause"))
			})(ctx, c)
		})
	plan.Query = []api.Param{{
		Name: "fail", Description: "The hosts that fail together, separated by commas.", Example: "kvm-01,kvm-02", Required: true,
	}, {
		Name: "cause", Description: "How they fail: hung (the default), power-lost, or mains-lost, which includes the BMC.", Example: "mains-lost",
	}}
	status := viewRoute("/v1/status", "Returns the cluster's health, its failover readiness and everything that is blocked.", client.Status{}, ap.serveStatus)
	status.Query = []api.Param{
		{Name: "fresh", Description: "With true, fence devices and hosts are checked first, which can take 9 s.", Example: "true"},
		{Name: "brief", Description: "With true, it says only who the master is, whether that answered, and whether recovery is armed.", Example: "true"},
	}
	return []api.Route{
		viewRoute("/v1/members", "Lists the gossip members, as this agent sees them.", client.Members{},
			func(context.Context, *api.Call) (any, error) { return ap.d.Views.Members(), nil }),
		viewRoute("/v1/raft", "Returns the Raft state of this agent.", client.Raft{},
			func(context.Context, *api.Call) (any, error) { return ap.d.Views.Raft(), nil }),
		status,
		listRoute("host", viewRoute("/v1/hosts", "Lists all configured hosts, with their verdicts and evidence.", []client.Host{},
			ap.readViews(func(c *api.Call, vw *views.Views) (any, error) {
				return vw.SelectHosts(haven.HostID(c.Query("host"))), nil
			})), hostFilter),
		objectViewRoute("/v1/hosts/{host}", "Returns one configured host.", client.Host{},
			ap.readViews(func(c *api.Call, vw *views.Views) (any, error) { return vw.Host(haven.HostID(c.Path("host"))) })),
		listRoute("at", objectViewRoute("/v1/hosts/{host}/decisions", "Lists recent changes of a host's verdict, newest first.", []client.Decision{},
			ap.readViews(func(c *api.Call, vw *views.Views) (any, error) { return vw.Decisions(haven.HostID(c.Path("host"))) }))),
		ap.vmListRoute(),
		viewRoute("/v1/capacity", "Returns whether all VMs would fit on the remaining hosts after a failure.", client.Capacity{},
			ap.audit.readFromMaster(func(bool) (any, error) { return ap.d.Planner.ViewCapacity() })),
		plan,
		instant(viewRoute("/healthz", "Liveness check: answers 200 while the agent runs.", client.Health{},
			func(context.Context, *api.Call) (any, error) { return client.Health{Status: "ok"}, nil })),
		instant(viewRoute("/readyz", "Readiness check: answers 200 if the agent is in a cluster with a master, otherwise 503.", client.Ready{},
			func(context.Context, *api.Call) (any, error) { return ap.d.Views.Ready() })),
	}
}

func (ap *API) incidentRoutes() []api.Route {
	recording := objectViewRoute("/v1/incidents/{id}/recording",
		"Returns part of an incident's recording, from the master or, without one, from this agent.", client.RecordingPiece{},
		func(ctx context.Context, c *api.Call) (any, error) {
			return ap.audit.readFromMaster(func(bool) (any, error) {
				defer api.Pause(ctx)()
				return ap.d.Detector.ReadRecording(ctx, haven.IncidentID(c.Path("id")), c.Query("offset"))
			})(ctx, c)
		})
	recording.Query = []api.Param{{Name: "offset", Description: "The offset of the part, in bytes.", Example: "0"}}
	return []api.Route{
		listRoute("id", viewRoute("/v1/incidents", "Lists all incidents, newest first, without their timelines.", []client.Incident{},
			ap.readViews(func(c *api.Call, vw *views.Views) (any, error) {
				return views.IncidentsOf(vw.Incidents(), haven.HostID(c.Query("host")), c.Query("state"))
			})), hostFilter, api.Param{Name: "state", Description: "Only open, or only closed incidents.", Example: "open"}),
		objectViewRoute("/v1/incidents/{id}", "Returns one incident with its timeline.", client.Incident{},
			ap.readViews(func(c *api.Call, vw *views.Views) (any, error) { return vw.Incident(haven.IncidentID(c.Path("id"))) })),
		recording,
	}
}

// actionRoute returns the route of an operator action that the master carries out.
func (ap *API) actionRoute(path string, need api.Access, summary string, serve func(context.Context, *api.Call, client.Act) error) api.Route {
	return ap.actionRouteWithResult(path, need, summary, func(ctx context.Context, c *api.Call, q client.Act) (client.Done, error) {
		return client.Done{}, serve(ctx, c, q)
	})
}

// action carries out an operator's request at the master. Its caller sets the result's status.
type action func(context.Context, *api.Call, client.Act) (client.Done, error)

// actionRouteWithResult is like actionRoute, for an action that returns its own response.
func (ap *API) actionRouteWithResult(path string, need api.Access, summary string, serve action) api.Route {
	return api.Route{
		Pattern: "POST " + path, Access: need, MaxBytes: client.MaxSmallBytes, Serve: ap.actionHandler(serve),
		Summary: summary, Body: client.Act{}, Answer: client.Done{}, Errors: mayBeRefused,
	}
}

func (ap *API) actionRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "POST " + client.PathNotifyTest, Access: api.AccessOperator, MaxBytes: client.MaxSmallBytes, Serve: ap.commands.testNotify,
			Summary: "Sends a test notification from this agent.", Body: client.NotifyTest{}, Answer: client.NotifyTested{},
			Errors: mayBeMissing,
		},
		ap.actionRoute("/v1/arm", api.AccessOperator, "Arms recovery: Haven may fence hosts and restart VMs.", ap.commands.arm(true)),
		ap.actionRoute("/v1/disarm", api.AccessOperator, "Disarms recovery: Haven fences no host and restarts no VM.", ap.commands.arm(false)),
		ap.actionRouteWithResult("/v1/hosts/{host}/maintenance", api.AccessOperator,
			"Puts a host into maintenance. The answer has a note if Ceph may still need the host.", ap.commands.beginMaintenance),
		ap.actionRouteWithResult("/v1/hosts/{host}/maintenance/end", api.AccessOperator,
			"Ends a host's maintenance. The answer has a note if guests have not finished shutting down.", ap.commands.endMaintenance),
		ap.actionRoute("/v1/vms/{vm}/migrate", api.AccessOperator, "Requests the migration of a VM, or cancels one that runs or waits. A stopped VM moves at once, and stays off.", ap.commands.requestMigration),
		ap.actionRoute("/v1/hosts/{host}/confirm-dead", api.AccessOperator,
			"Confirms that a host is off, so that its VMs can restart elsewhere.", ap.commands.confirmDead),
		ap.actionRoute("/v1/hosts/{host}/release", api.AccessAdmin, "Stops waiting for a host to report after the ledger was restored.", ap.commands.releaseHost),
		ap.actionRouteWithResult("/v1/hosts/{host}/acknowledge", api.AccessOperator,
			"Accepts the present faults of a host's parts, so that they no longer count. The answer has a note that names them.", ap.commands.acknowledgeFaults),
		ap.actionRouteWithResult("/v1/hosts/{host}/trust-bmc", api.AccessAdmin,
			"Trusts a host's fence devices again once the host reports and they read on. The answer has a note if that is not yet so.", ap.commands.trustPower),
	}
}

// actionHandler wraps the handler of an operator action. The master runs it; any other agent forwards the
// request on the operator's behalf.
func (ap *API) actionHandler(serve action) func(context.Context, *api.Call) (any, error) {
	return func(ctx context.Context, c *api.Call) (any, error) {
		var q client.Act
		if err := c.Decode(&q); err != nil {
			return nil, err
		}
		if err := attributeRequest(&q, c); err != nil {
			return nil, err
		}
		if !ap.d.Consensus.IsMaster() {
			return ap.audit.forward(ctx, c, q)
		}
		done, err := serve(ctx, c, q)
		if err != nil {
			return nil, err
		}
		ap.d.Log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason)
		ap.commands.notifyOperatorAction(c, q, auditDetails{})
		done.Status = "done"
		return done, nil
	}
}

// accessRoutes returns the routes for access control and the audit log.
func (ap *API) accessRoutes() []api.Route {
	return append(ap.Sessions.Routes(), []api.Route{
		api.WhoAmI(),
		ap.loginLinkRoute(),
		listRoute("name", viewRoute(client.PathTokens, "Lists the API tokens, without their secrets.", []client.Token{},
			ap.audit.readFromMaster(ap.commands.listTokens))),
		{
			Pattern: "POST " + client.PathTokens, Access: api.AccessAdmin, MaxBytes: client.MaxSmallBytes, Serve: ap.commands.grantToken,
			Summary: "Creates an API token. Its secret is returned only once.", Body: client.TokenAct{}, Answer: client.NewToken{},
			Errors: []int{http.StatusConflict},
		},
		ap.actionRouteWithResult(client.PathTokens+"/{name}/revoke", api.AccessAdmin, "Revokes an API token, ends its sessions, and names the tokens that it created.",
			ap.commands.revokeToken),
		{
			Pattern: "POST " + client.PathRevokeCertificate, Access: api.AccessAdmin, MaxBytes: client.MaxSmallBytes, Serve: ap.commands.revokeCertificate,
			Summary: "Revokes one certificate, or all of a name, on every host.", Body: client.RevokeCertificateAct{}, Answer: client.Done{},
			Errors: []int{http.StatusConflict},
		},
		listRoute("at", viewRoute(client.PathAudit, "Lists the audit log, newest first.", []client.Audit{},
			ap.audit.readFromMaster(ap.audit.viewAudit))),
	}...)
}

// doctorRoutes returns the diagnostic routes.
func (ap *API) doctorRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "GET /v1/doctor", Access: api.AccessViewer,
			Summary: "Checks each host and the cluster, and returns the findings with their fixes. Nothing is changed, but a lock test briefly creates an empty file on shared storage.",
			Query:   []api.Param{{Name: "host", Description: "Only these hosts, separated by commas.", Example: "kvm-03"}},
			Answer:  doctor.Report{}, Errors: mayBeMissing, Serve: ap.d.Doctor.ServeDoctor,
		},
		ap.drillRoute(),
	}
}

// drillRoute returns the route that simulates a failure at the master. A drill puts load on BMCs
// and stores, so viewers may not run it.
func (ap *API) drillRoute() api.Route {
	return api.Route{
		Pattern: "GET /v1/drill", Access: api.AccessOperator,
		Summary: "Simulates the failure of a host, with real read-only queries to hosts, stores and BMCs. It changes nothing, and is recorded in the audit log.",
		Query:   []api.Param{{Name: "fail", Description: "The hypervisor that fails.", Example: "kvm-03", Required: true}},
		Answer:  client.Drill{}, Errors: mayBeRefused, Serve: ap.serveDrill,
	}
}

// serveDrill runs a drill on the master, which records it in the audit log with its result.
func (ap *API) serveDrill(ctx context.Context, c *api.Call) (any, error) {
	entry := auditOf(ctx)
	ctx, cancel := context.WithTimeout(ctx, predict.DrillTimeout)
	defer cancel()
	m := ap.d.Master.CurrentTerm()
	if master, ok := ap.d.Consensus.Master(); m == nil && ok && master != ap.d.Host && c.From == "" {
		entry.forwarded = true
		var answer json.RawMessage
		err := ap.d.Client.GetFor(ctx, master, c.URI(), callerIdentity(c), &answer)
		return answer, err
	}
	if host, err := haven.ParseHostID(c.Query("fail")); err == nil {
		entry.details.Name = string(host)
	}
	answer, err := ap.d.Planner.RunDrill(ctx, m, c.Query("fail"))
	if drill, ran := answer.(client.Drill); ran && err == nil {
		entry.result = drillResult(drill)
		ap.d.Log.Warn("operator acted", "by", c.By, "what", c.URI(), "result", entry.result)
	}
	return answer, err
}

// drillResult says how each failure of a drill would end.
func drillResult(drill client.Drill) string {
	var results []string
	for _, w := range drill.Walks {
		results = append(results, w.Summary)
	}
	return strings.Join(results, " ")
}

// keyRoutes returns the routes for gossip keys.
func (ap *API) keyRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "GET " + client.PathKeys, Access: api.AccessViewer,
			Summary: "Lists the fingerprints of each host's gossip keys, and the next step of a rotation.", Answer: client.Keys{},
			Serve: func(ctx context.Context, _ *api.Call) (any, error) {
				defer api.Pause(ctx)()
				hosts := ap.d.Keyring.KeysOfAllHosts(ctx)
				return client.Keys{Hosts: hosts, Next: keyring.NextStep(hosts)}, nil
			},
		},
		ap.actionRoute(client.PathKeys+"/"+client.KeyStepAdd, api.AccessAdmin, "Installs a gossip key on every host. Without a key in the body, it generates one.",
			ap.d.Keyring.Rotate(client.KeyStepAdd)),
		ap.actionRoute(client.PathKeys+"/"+client.KeyStepUse, api.AccessAdmin, "Switches every host to an installed gossip key.",
			ap.d.Keyring.Rotate(client.KeyStepUse)),
		ap.actionRoute(client.PathKeys+"/"+client.KeyStepRemove, api.AccessAdmin, "Removes a gossip key from every host.",
			ap.d.Keyring.Rotate(client.KeyStepRemove)),
	}
}

// fenceRoutes returns the routes behind "haven fence": power control, readmission, the log of
// those actions and the reset of the power-off limit.
func (ap *API) fenceRoutes() []api.Route {
	return []api.Route{
		{
			Pattern: "POST /v1/hosts/{host}/fence/{action}", Access: api.AccessOperator, MaxBytes: client.MaxSmallBytes, Serve: ap.commands.servePowerCommand,
			Summary: "Reads or switches a host's power: status, test, on, off or blink.", Body: client.Act{}, Answer: client.FenceAnswer{},
			Errors: mayBeRefused,
		},
		ap.actionRoute("/v1/hosts/{host}/fence/readmit", api.AccessOperator, "Restores a host's access to its storage.", ap.commands.readmit),
		ap.actionRoute("/v1/hosts/{host}/fence/release", api.AccessOperator, "Allows a fenced host to run VMs again.", ap.commands.releaseFenced),
		listRoute("at", viewRoute(client.PathFenceLog, "Lists operators' power and fencing actions, newest first.", []client.FenceAct{},
			ap.audit.readFromMaster(ap.audit.viewPowerHistory))),
		ap.actionRoute(client.PathPowerOffLimitReset, api.AccessOperator, "Resets the count of power-offs that fencing.limit applies to.", ap.commands.resetPowerOffLimit),
	}
}

// vmRoutes returns the routes for a single VM: its details, policy, start, reboot, shutdown and
// firmware state.
func (ap *API) vmRoutes() []api.Route {
	return []api.Route{
		objectViewRoute("/v1/vms/{vm}", "Returns one VM, by name or UUID, with its policy.", client.VMDetail{}, ap.serveVM),
		{
			Pattern: "GET /v1/vms/{vm}/definition", Access: api.AccessAdmin, Serve: ap.serveDefinition, Answer: client.VMDefinition{}, Errors: mayBeRefused,
			Summary: "Returns a protected VM's definition from this host's copy of the ledger. It needs no master, and works only on the local socket.",
		},
		{
			Pattern: "POST /v1/vms/{vm}/policy", Access: api.AccessOperator, MaxBytes: client.MaxSmallBytes, Serve: ap.commands.setPolicy,
			Summary: "Changes a VM's protection and policy. Fields that the body omits are kept.", Body: client.VMAct{}, Answer: client.VMDetail{},
			Errors: mayBeRefused,
		},
		ap.actionRoute("/v1/vms/{vm}/retry", api.AccessOperator, "Retries the start of a waiting VM now.", ap.commands.retryVM),
		ap.actionRouteWithResult("/v1/vms/{vm}/start", api.AccessOperator,
			"Starts a stopped VM, on the host start_on if that is set, or withdraws the request to shut a running one down. The answer has a note if the VM runs already.", ap.commands.startVM),
		ap.actionRoute("/v1/vms/{vm}/reboot", api.AccessOperator, "Asks a VM's guest to reboot. A guest that ignores the request keeps running.", ap.commands.rebootVM),
		ap.actionRoute("/v1/vms/{vm}/shutdown", api.AccessOperator, "Asks a VM's guest to shut down or, with force, powers the VM off.", ap.commands.shutDownVM),
		ap.actionRoute("/v1/vms/{vm}/firmware/restore", api.AccessOperator, "Gives a stopped VM an earlier UEFI and TPM state.", ap.commands.restoreFirmware),
		ap.actionRoute("/v1/vms/{vm}/firmware/discard", api.AccessAdmin, "Deletes an earlier UEFI and TPM state of a VM.", ap.commands.discardFirmware),
	}
}

// raftRoutes returns the routes that administer Raft. Its status is in viewRoutes.
func (ap *API) raftRoutes() []api.Route {
	restore := ap.actionRouteWithResult(client.PathRestore, api.AccessAdmin, "Restores the ledger from a backup, as a new generation.", ap.commands.restoreLedger)
	restore.MaxBytes = client.MaxRestore
	restore.LimitBody = limitRestore
	return []api.Route{
		ap.actionRoute(client.PathTransfer, api.AccessAdmin, "Moves the master role to another voter.", ap.commands.transferLeadership),
		ap.actionRoute(client.PathRaft+"/servers/{host}/remove", api.AccessAdmin, "Removes a host from the voters.", ap.commands.removeServer),
		{
			Pattern: "GET " + client.PathBackup, Access: api.AccessAdmin, Serve: ap.commands.saveLedger,
			Summary: "Returns a backup of the ledger. It may contain secrets from VM definitions.", Answer: client.Backup{}, Errors: mayBeRefused,
		},
		restore,
	}
}
