package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery/rules"
)

// rulesRoutes returns the routes for the rules of all VMs together.
func (ap *API) rulesRoutes() []api.Route {
	return []api.Route{
		viewRoute(client.PathRules, "Lists the rules of all VMs, with their sources and whether they hold now.", client.Rules{},
			ap.readViews(func(_ *api.Call, vw *views.Views) (any, error) { return vw.Rules(), nil })),
		viewRoute(client.PathRulesExport, "Returns the rules that were set through Haven, as a YAML file.", client.RulesFile{},
			ap.readViews(func(_ *api.Call, vw *views.Views) (any, error) { return vw.RulesFile(), nil })),
		{
			Pattern: "POST " + client.PathRules, Access: api.AccessOperator, MaxBytes: client.MaxRulesAct, Serve: ap.commands.applyRules,
			Summary: "Makes the rules match a YAML file, in one commit or not at all, and returns the differences.",
			Body:    client.RulesAct{}, Answer: client.RulesApplied{}, Errors: []int{http.StatusConflict},
		},
	}
}

// applyRules replaces the overrides of all VMs with those of a file, at the master.
func (cm *Commands) applyRules(ctx context.Context, c *api.Call) (any, error) {
	var q client.RulesAct
	if err := c.Decode(&q); err != nil {
		return nil, err
	}
	if err := attributeRequest(&q.Act, c); err != nil {
		return nil, err
	}
	if !cm.d.Consensus.IsMaster() {
		return cm.audit.forward(ctx, c, q)
	}
	// Only a change is audited: a tool may try the same file every few minutes.
	entry := auditOf(ctx)
	entry.readOnly = true
	plan, err := cm.planRules(q)
	if err != nil {
		return nil, err
	}
	answer := client.RulesApplied{Changes: plan.Changes, Warnings: plan.Warnings}
	if len(plan.Overrides) == 0 {
		return answer, nil
	}
	if level := cm.d.Ledger.Level(); level < ledger.RulesLevel {
		return nil, api.Refused("a file of rules needs ledger level %d, but the cluster is at level %d; upgrade all hosts first", ledger.RulesLevel, level)
	}
	packed, err := ledger.PackOverrides(plan.Overrides)
	if err != nil {
		return nil, api.Refused("%s; apply a file with a part of the changes first", err)
	}
	if q.DryRun {
		return answer, nil
	}
	entry.readOnly, entry.details = false, rulesDetails(plan)
	if err := cm.audit.commitAudited(ctx, ledger.ReplaceOverrides{Base: plan.Base, GZ: packed, By: q.By, At: time.Now()}); err != nil {
		return nil, err
	}
	cm.d.Log.Warn("operator acted", "by", q.By, "what", c.URI(), "reason", q.Reason, "vms", entry.details.Change)
	cm.notifyOperatorAction(c, q.Act, entry.details)
	cm.d.Planner.PoliciesChanged(ctx)
	answer.Applied = true
	return answer, nil
}

// planRules compares the cluster with a file. Its error is the answer to the request.
func (cm *Commands) planRules(q client.RulesAct) (plan rules.Plan, err error) {
	const maxName = 200
	name := cmp.Or(plain.Clip(q.Name, maxName), "the file")
	file, err := config.ParseRules(name, q.File)
	if err == nil {
		cm.d.Views.WithRules(func(_ *ledger.State, site *rules.Site) { plan, err = site.Plan(file, q.Force) })
	}
	switch {
	case errors.Is(err, rules.ErrForceable):
		return plan, api.Refused("nothing was applied\n%s\nTo apply the file as it is, add --force. Rules for a VM that does not exist then wait for it", err)
	case err != nil:
		return plan, api.BadRequest(fmt.Errorf("nothing was applied\n%w", err))
	case 2*plan.Removes > plan.Had && !q.Prune:
		return plan, api.Refused("%s would remove %d of %s, so it may be incomplete. To see them, add --prune --dry-run; to remove them, add --prune",
			name, plan.Removes, plain.Count(plan.Had, "rule"))
	}
	return plan, nil
}

// rulesDetails names the changed VMs for the audit log. The override of each also says who changed it, and when.
func rulesDetails(plan rules.Plan) auditDetails {
	const maxNames, maxName = 10, 60 // An entry has room for 1000 characters.
	var names []string
	for _, o := range plan.Overrides {
		names = append(names, plain.Clip(cmp.Or(o.Name, string(o.VM)), maxName))
	}
	details := auditDetails{Change: plain.ListAtMost(names, maxNames)}
	if plan.Unprotects {
		details.Protect = string(ledger.ProtectNo)
	}
	return details
}
