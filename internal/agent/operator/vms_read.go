package operator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
)

// readVMs answers a question about VMs at the master or, without one, from what this host last knew.
// Only the master knows the transient VMs and cloud managers' guests, so only the master can say that a VM does not exist.
func (ap *API) readVMs(ctx context.Context, c *api.Call, timeout time.Duration, read func(*views.Views) (any, error)) (any, error) {
	if ap.d.Consensus.IsMaster() {
		return read(ap.d.Views)
	}
	forwarded := client.Page{Entries: new(json.RawMessage)}
	err := ap.audit.askMasterInto(ctx, c, timeout, &forwarded)
	if err == nil || isFinalAnswer(err) {
		return forwarded, err
	}
	known, err := ap.audit.lastKnown(ctx)
	if err != nil {
		return nil, err
	}
	answer, err := read(ap.d.Views.WithLedger(known))
	if errors.Is(err, haven.ErrNotFound) {
		err = fmt.Errorf("no master can be reached, and %s knows no VM %q; see 'haven status': %w", ap.d.Host, c.Path("vm"), haven.ErrUnavailable)
	}
	return answer, err
}

// isFinalAnswer reports whether the master has refused a question about VMs, so that no other agent may answer it.
func isFinalAnswer(err error) bool {
	e, answered := errors.AsType[*client.Error](err)
	return answered && (e.Status == http.StatusBadRequest || slices.Contains(mayBeRefused, e.Status))
}

// vmListRoute returns the route that lists VMs.
func (ap *API) vmListRoute() api.Route {
	r := listRoute("vm", viewRoute("/v1/vms", "Lists all VMs, protected or not.", []client.VM{}, ap.serveVMs), hostFilter,
		api.Param{Name: "name", Description: "Only VMs with this name or UUID.", Example: "web-1"},
		api.Param{Name: "check", Description: "The name or UUID of a running VM whose migration_targets are wanted, which can take 6 s.", Example: "web-1"},
		api.Param{Name: "brief", Description: "With true, each entry has only the fields vm, name and owner.", Example: "true"})
	r.PagesItself = true
	return r
}

// serveVMs lists the VMs, and checks where one of them could migrate if the request names it.
func (ap *API) serveVMs(ctx context.Context, c *api.Call) (any, error) {
	brief, err := c.Flag("brief")
	if err != nil {
		return nil, err
	}
	check, timeout := c.Query("check"), peer.OperatorTimeout
	if check != "" {
		timeout += master.MigrationCheckTimeout
	}
	return ap.readVMs(ctx, c, timeout, func(vw *views.Views) (any, error) {
		var span api.Span
		var err error
		filter := views.VMFilter{Host: haven.HostID(c.Query("host")), Name: c.Query("name")}
		if c.WantsPage() {
			filter.Page = func(keys []string) (from, to int) {
				span, err = c.Page(keys)
				return span.From, span.To
			}
		}
		if brief {
			names := vw.VMNames(filter)
			return client.Page{Entries: names, Link: span.Link}, err
		}
		vms := ap.d.Planner.WithReadiness(vw.SelectVMs(filter))
		if check != "" {
			vw.CheckMigration(ctx, vms, check)
		}
		return client.Page{Entries: vms, Link: span.Link}, err
	})
}

func (ap *API) serveVM(ctx context.Context, c *api.Call) (any, error) {
	return ap.readVMs(ctx, c, peer.OperatorTimeout, func(vw *views.Views) (any, error) { return vw.VM(c.Path("vm")) })
}

// serveDefinition returns a VM's recorded definition. That may contain a console password, so it goes
// only to root on this host, who can read the same from the data directory.
func (ap *API) serveDefinition(ctx context.Context, c *api.Call) (any, error) {
	auditOf(ctx).readOnly = true // The audit log needs a master.
	if c.Via != api.ViaLocal || c.From != "" {
		return nil, api.Refused("a definition may contain passwords, so only root on a host can read it; run the command there, without --server")
	}
	known, err := ap.d.Consensus.LastKnown(ctx)
	if err != nil {
		return nil, err
	}
	_, hasMaster := ap.d.Consensus.Master()
	if known.Generation() == 0 || (hasMaster && !ap.d.Consensus.Election.Votes()) {
		return nil, api.Refused("%s has no current copy of the ledger; run the command on a voter, which 'haven raft' lists", ap.d.Host)
	}
	definition, err := ap.d.Views.WithLedger(known).Definition(c.Path("vm"))
	if err != nil {
		return nil, err
	}
	ap.d.Log.Info("root read the recorded definition of a VM", "vm", definition.Name)
	definition.Stale = !hasMaster
	return definition, nil
}
