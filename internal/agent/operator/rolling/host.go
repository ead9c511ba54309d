package rolling

import (
	"context"
	"errors"
	"fmt"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/recovery/rollout"
)

var errNoServices = errors.New("this host cannot run programs or shut itself down")

// ServeCanRoll returns why this host could not run the programs or shut down, or "".
func (dr *Driver) ServeCanRoll(ctx context.Context, _ haven.HostID, q peer.CanRollRequest) (string, error) {
	if dr.d.Services == nil {
		return errNoServices.Error(), nil
	}
	var paths []string
	for _, argv := range q.Programs {
		if err := dr.checkAllowed(ctx, argv); err != nil {
			return err.Error(), nil
		}
		paths = append(paths, argv[0])
	}
	if err := dr.d.Services.Check(ctx, paths...); err != nil {
		return err.Error(), nil
	}
	return "", nil
}

// checkAllowed refuses a program that this host's own file does not list.
func (dr *Driver) checkAllowed(ctx context.Context, argv []string) error {
	if err := dr.d.Settings.RereadAllowed(ctx); err != nil {
		return fmt.Errorf("cannot read allowed_programs: %w", err)
	}
	cfg := dr.d.Config.Current()
	switch err := cfg.AllowsCommand(argv); {
	case err == nil:
		return nil
	case cfg.Managed():
		return fmt.Errorf("%w; add it in haven.yaml there", err)
	default:
		return fmt.Errorf("%w; add it in haven.yaml there, and restart havend", err)
	}
}

// checkRequest refuses what does not come from the current master, or is for another boot.
func (dr *Driver) checkRequest(from haven.HostID, boot haven.BootID, term haven.Term) error {
	switch {
	case dr.d.Services == nil:
		return errNoServices
	case boot != dr.d.Boot:
		return errors.New("the host has rebooted")
	}
	master, _ := dr.d.Consensus.Master()
	return consensus.CheckMaster(from, master, term, dr.d.Executor.Highest())
}

// ServeJob starts a roll's program, or returns its state.
func (dr *Driver) ServeJob(ctx context.Context, from haven.HostID, q peer.JobRequest) (a peer.JobAnswer, err error) {
	if err := dr.checkRequest(from, q.Boot, q.Term); err != nil {
		return a, refused(err)
	}
	if err := dr.checkAllowed(ctx, q.Argv); err != nil {
		return a, refused(err)
	}
	a.Ended, a.Failure, err = dr.d.Services.Run(ctx, q.Unit, q.Argv)
	return a, refused(err)
}

// ServeHalt powers this host off, or reboots it if it has no VMs.
func (dr *Driver) ServeHalt(ctx context.Context, from haven.HostID, q peer.HaltRequest) (none peer.None, _ error) {
	if err := dr.checkRequest(from, q.Boot, q.Term); err != nil {
		return none, refused(err)
	}
	if q.PowerOff {
		dr.d.Log.Info("powering off for the cluster shutdown")
		return none, refused(dr.d.Services.PowerOff(ctx, rollout.PowerOffDelay))
	}
	if dr.d.Config.Current().Hosts[dr.d.Host].Role != haven.RoleWitness {
		inv := dr.d.Inventory.Refresh(ctx) // The master's copy may be older than a start by hand.
		if !inv.Complete {
			return none, api.Refused("libvirt does not list its VMs: %s", inv.Why)
		}
		for _, info := range inv.VMs {
			if inv.Has(info.ID) != haven.No {
				return none, api.Refused("%s is still on it", info.Name)
			}
		}
	}
	dr.d.Log.Info("rebooting for the roll")
	return none, refused(dr.d.Services.Reboot(ctx))
}

// refused converts err into an API refusal, so that its text reaches the caller. It returns nil for nil.
func refused(err error) error {
	if err == nil {
		return nil
	}
	return api.Refused("%s", err)
}
