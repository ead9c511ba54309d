package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/peer"
	"github.com/haven-ha/haven/internal/pki"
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

// atMaster answers from the master, who alone knows everything. An agent that
// cannot reach it answers from its own copy of the ledger; /v1/status then says
// stale.
func (a *Agent) atMaster(serve func(stale bool) (any, error)) func(context.Context, *api.Call) (any, error) {
	return func(ctx context.Context, c *api.Call) (any, error) {
		if a.isMaster() {
			return serve(false)
		}
		if master, ok := a.master(); ok && master != a.d.Host && c.From == "" {
			var answer json.RawMessage
			// The master may have died a moment ago: what is known here, and
			// marked as old, is worth more than an answer that never comes.
			ask, cancel := context.WithTimeout(ctx, peer.OperatorTimeout)
			err := a.client.Get(ask, master, c.URI(), &answer)
			cancel()
			if err == nil {
				return answer, nil
			}
			a.log.Debug("master did not answer for an operator", "master", master, "error", err)
		}
		if a.ledger.Generation() == 0 {
			own := ""
			if h, ok := a.selfHold(); ok {
				own = "; " + h.Detail
			} else if said := a.selfSentence(a.viewSelf()); said != "" {
				own = "; " + strings.TrimSuffix(said, ".")
			}
			for _, p := range a.masterProblems() {
				own += fmt.Sprintf(". %s. %s", p.Text(), p.Fix)
			}
			return nil, fmt.Errorf("no master can be reached, and this agent has no copy of the ledger%s: %w", own, haven.ErrUnavailable)
		}
		return serve(true)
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

// Bounds of an operator's words: they are kept in the ledger.
const (
	maxBy     = 200
	maxReason = 1000
)

// sign puts the name of who acts under an act. Only an admin may act in another
// name, and is named too. What a host passes on was signed where it came in.
func sign(q *client.Act, c *api.Call) error {
	switch {
	case q.By == "" || c.From == "" && c.Role != pki.RoleAdmin:
		q.By = c.By
	case c.From == "":
		q.By += " as " + c.By
	}
	for _, w := range []struct {
		name, text string
		limit      int
	}{{"by", q.By, maxBy}, {"reason", q.Reason, maxReason}} {
		// It is shown on terminals, too.
		if len(w.text) > w.limit || !utf8.ValidString(w.text) || strings.ContainsFunc(w.text, unicode.IsControl) {
			return api.BadRequest(fmt.Errorf("%s: want at most %d characters on one line", w.name, w.limit))
		}
	}
	c.Act = *q
	return nil
}

// behalf is who a call is passed on for.
func behalf(c *api.Call) client.Behalf {
	return client.Behalf{By: c.By, Role: string(c.Role), Via: string(c.Via), Address: c.Remote}
}

func (a *Agent) passOn(ctx context.Context, c *api.Call, q any) (any, error) {
	master, ok := a.master()
	if !ok || c.From != "" || master == a.d.Host {
		return nil, &client.Error{Problem: client.Problem{Title: haven.ErrNotMaster.Error(), Status: http.StatusMisdirectedRequest, Master: master}}
	}
	deedOf(ctx).elsewhere = true
	var answer json.RawMessage
	err := a.client.PostFor(ctx, master, c.URI(), behalf(c), q, &answer)
	return answer, err
}
