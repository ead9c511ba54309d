package nfssetup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/haven-ha/haven/internal/agent/core/settings"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/config"
	"github.com/haven-ha/haven/internal/netx"
	"github.com/haven-ha/haven/internal/netx/sshcall"
	"github.com/haven-ha/haven/internal/plain"
)

// Routes returns the operator routes.
func (su *Setup) Routes() []api.Route {
	route := func(path, summary string, do step) api.Route {
		return api.Route{
			Pattern: "POST " + path, Access: api.AccessAdmin, MaxBytes: client.MaxSmallBytes, Serve: su.atMaster(do),
			Summary: summary, Body: client.NFSAct{}, Answer: client.NFSFencing{}, Errors: []int{http.StatusConflict},
		}
	}
	return []api.Route{
		route(client.PathNFSSetup, "Checks the hosts' NFS mounts, and returns the public SSH key that their server must authorize.", su.setUp),
		route(client.PathNFSEnable, "Tests NFS fencing from every host, and turns it on. No guest may connect to storage by itself.", su.enable),
	}
}

// request is an operator's request, with what the master has found out for it.
type request struct {
	client.NFSAct
	plan             *plan
	presentedHostKey string           // the fingerprint of the SSH host key that the server presented
	change           settings.Request // the change of the settings, which the step fills in
}

// step carries out a request, and reports whether it changed the settings.
type step func(context.Context, request) (view client.NFSFencing, changed bool, err error)

func (su *Setup) atMaster(do step) func(context.Context, *api.Call) (any, error) {
	return func(ctx context.Context, c *api.Call) (any, error) {
		var act client.NFSAct
		if err := c.Decode(&act); err != nil {
			return nil, err
		}
		if err := su.d.Audit.Sign(&act.Act, c); err != nil {
			return nil, err
		}
		if !su.d.Consensus.IsMaster() {
			return su.d.Audit.Forward(ctx, c, act)
		}
		if act.DryRun {
			su.d.Audit.Skip(ctx)
		}
		q, err := su.prepare(ctx, act)
		if err != nil {
			return nil, err
		}
		view, changed, err := do(ctx, q)
		if changed {
			su.d.Audit.Acted(c, act.Act)
		} else if err == nil {
			su.d.Audit.Skip(ctx)
		}
		return view, err
	}
}

func refuse(err error) error { return api.Refused("%s. Nothing was changed", plain.Error(err)) }

// prepare makes the plan for a request, and reads the server's key.
func (su *Setup) prepare(ctx context.Context, act client.NFSAct) (q request, err error) {
	var given netip.AddrPort
	if act.Server != "" {
		if given, err = netx.AddrPort(act.Server, 0); err != nil {
			return q, api.BadRequest(fmt.Errorf("the NFS server's %w", err))
		}
	}
	if !su.d.Settings.Managed() {
		return q, refuse(errors.New("this cluster keeps its settings in each host's haven.yaml, so it cannot store a key; run 'haven config adopt' first"))
	}
	q = request{NFSAct: act, change: su.newChange(act.By, act.Reason)}
	q.change.DryRun = act.DryRun
	if q.plan, err = su.planFor(ctx, given); err != nil {
		return q, refuse(err)
	}
	found, err := su.inspect(ctx, q.plan.hosts[0], peer.NFSInspectRequest{Server: q.plan.server})
	if err != nil {
		return q, refuse(fmt.Errorf("%s: %w", q.plan.hosts[0], err))
	}
	q.presentedHostKey = found.HostKey
	return q, nil
}

// newChange returns an empty change that is based on the current version of the settings. Call it before
// reading the settings, so that a concurrent change is detected. Force skips the master's own test of the
// device, because verify runs that test from each host.
func (su *Setup) newChange(by, reason string) settings.Request {
	return settings.Request{Base: su.d.Settings.Version(), By: by, Reason: reason, Admin: true, Force: true}
}

// planFor surveys all hosts. The given address and its port may each be zero.
func (su *Setup) planFor(ctx context.Context, given netip.AddrPort) (*plan, error) {
	cfg := su.d.Config.Current()
	found, err := su.survey(ctx, cfg, cfg.HostIDs())
	if err != nil {
		return nil, err
	}
	server, err := found.chooseServer(given.Addr().Unmap())
	if err != nil {
		return nil, err
	}
	present := cfg.Fencing.Devices[deviceName(cfg, server)].NFS.Server()
	return newPlan(cfg, found, netip.AddrPortFrom(server, cmp.Or(given.Port(), present.Port())))
}

// setUp makes the cluster's key, unless it has one.
func (su *Setup) setUp(ctx context.Context, q request) (view client.NFSFencing, changed bool, err error) {
	view = q.plan.view(q.presentedHostKey)
	key, missing := su.key()
	if missing != nil {
		if q.DryRun {
			return view, false, nil
		}
		key = sshcall.NewKey()
		q.change.Secrets = map[string]config.Secret{config.NFSKeyName: config.NewSecret(key)}
		if _, err := su.d.Settings.Change(ctx, q.change); err != nil {
			return view, false, err
		}
	}
	if view.PublicKey, err = sshcall.PublicKey(key); err != nil {
		return view, false, refuse(fmt.Errorf("%w; remove it with 'haven config unset secret:%s'", err, config.NFSKeyName))
	}
	return view, missing != nil, nil
}

// enable adds the device once every host has passed its test.
func (su *Setup) enable(ctx context.Context, q request) (view client.NFSFencing, changed bool, err error) {
	switch _, missing := su.key(); {
	case q.HostKey == "":
		return view, false, api.BadRequest(errors.New("host_key: give the fingerprint that 'haven nfs authorize' printed on the server"))
	case missing != nil:
		return view, false, refuse(errors.New("the cluster has no SSH key yet; run 'haven nfs setup' first"))
	case q.HostKey != q.presentedHostKey:
		other := &sshcall.HostKeyError{Server: q.plan.server.Addr(), Got: q.presentedHostKey, Want: q.HostKey}
		return view, false, refuse(fmt.Errorf("%w; if 'haven nfs authorize' printed the latter, it ran on another machine than the one at this address", other))
	}
	if err := su.verify(ctx, q.plan, q.HostKey); err != nil {
		return view, false, refuse(err)
	}
	if err := su.verifyWitnesses(ctx, q.plan, q.HostKey); err != nil {
		q.plan.warnings = append(q.plan.warnings, "a witness could not log in to the server, which it does as the master: "+err.Error())
	}
	q.change.Set = q.plan.settings(q.HostKey)
	result, err := su.d.Settings.Change(ctx, q.change)
	view = q.plan.view(q.presentedHostKey)
	view.Settings = &result
	return view, result.Committed, err
}
