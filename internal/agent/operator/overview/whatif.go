package overview

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/master/predict"
	"github.com/haven-ha/haven/internal/agent/operator/views"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/client"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/internal/recovery"
)

func (o *Overview) serveWhatIf(ctx context.Context, c *api.Call) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, predict.DrillTimeout)
	defer cancel()
	host := haven.HostID(c.Path("host"))
	switch conf, known := o.d.Config.Current().Host(host); {
	case !known:
		return nil, fmt.Errorf("host %q: %w", host, haven.ErrNotFound)
	case conf.Role == haven.RoleWitness:
		return nil, api.Refused("%s is a witness: it runs no VMs", host)
	}
	if master, ok := o.d.Consensus.Master(); ok && master != o.d.Host && c.From == "" {
		defer api.Pause(ctx)()
		var answer json.RawMessage
		err := o.d.Client.Get(ctx, master, c.URI(), &answer)
		return answer, client.ExplainOlderAgent(err, "the master "+string(master))
	}
	if err := o.checkInService(host); err != nil {
		return nil, err
	}
	resume := api.Pause(ctx)
	f, err := o.d.Planner.PredictFailure(ctx, []haven.HostID{host}, recovery.Causes(), false)
	resume()
	if err != nil {
		return nil, err
	}
	vms := o.d.Views.SelectVMs(views.VMFilter{Host: host})
	return f.WhatIf(vms, vmNames(o.d.Views.VMNames(views.VMFilter{})), o.platformProblem(host)), nil
}

// checkInService refuses a host whose failure cannot be simulated, because it is not up.
func (o *Overview) checkInService(host haven.HostID) (err error) {
	o.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		switch h := s.Hosts[host]; {
		case !o.d.Consensus.IsMaster():
		case h == nil:
			err = api.Refused("%s has not joined the cluster yet", host)
		case h.ConfirmedOff():
			err = api.Refused("%s went down and has not rejoined; for details, run: haven explain %s", host, host)
		case h.Incident != "" && s.Incidents[h.Incident] != nil:
			err = api.Refused("%s already has an open incident; for details, run: haven explain %s", host, host)
		}
	})
	return err
}

// platformProblem returns why the cloud manager would not recover the host's guests, if it would not.
func (o *Overview) platformProblem(host haven.HostID) string {
	for _, p := range o.d.PlatformProblems() {
		if p.Level == client.LevelBlocking && p.Cause != client.CausePlatformImageDisks && (len(p.Hosts) == 0 || slices.Contains(p.Hosts, host)) {
			return p.Detail
		}
	}
	return ""
}

func vmNames(vms []client.VMName) plain.Names {
	names := make(map[haven.VMID]string, len(vms))
	for i := range vms {
		names[vms[i].VM] = vms[i].Name
	}
	return func(id haven.VMID) string { return names[id] }
}
