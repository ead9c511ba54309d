package vms

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
)

// Remediator resumes, reboots and resets VMs on this host.
type Remediator interface {
	// Resume resumes a paused VM. It succeeds if the VM is already running.
	Resume(ctx context.Context, id haven.VMID) error
	// Reboot asks a guest to reboot, and does not wait for it. The VM stays active throughout.
	Reboot(ctx context.Context, id haven.VMID) error
	// Reset hard-resets a VM and lets it run.
	Reset(ctx context.Context, id haven.VMID) error
}

// RemediateTimeout is the master's timeout for a remediation. It leaves the host time to respond
// after libvirt timed out.
const RemediateTimeout = StopTimeout + 2*time.Second

// ServeRemediate resumes, resets or stops a VM for the master, as its policy says. This host must
// see the problem too, and confirms with the master at the last moment: a VM that was restarted
// elsewhere must not continue here (P1).
func (hl *Health) ServeRemediate(ctx context.Context, from haven.HostID, q peer.RemediateRequest) (peer.StopAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	do := ledger.RemediationAction(q.Action)
	gone, err := hl.checkRemediation(ctx, from, q)
	if err != nil {
		return peer.StopAnswer{}, err
	}
	if do == ledger.RemediationStop {
		if err := hl.d.Executor.Release(q.VM); err != nil {
			return peer.StopAnswer{}, err
		}
	}
	if !gone {
		asked := hl.d.Boottime()
		if err := hl.confirmRemediation(ctx, from, q); err != nil {
			return peer.StopAnswer{}, err
		}
		if hl.d.Boottime()-asked > hl.d.Config.Current().Raft.Lease {
			return peer.StopAnswer{}, fmt.Errorf("remediate VM %s: the master's confirmation came too late: %w", q.VM, haven.ErrUnavailable)
		}
		hl.d.Log.Warn("remediating a VM according to its policy",
			"vm", q.VM, "name", hl.d.Inventory.Name(q.VM), "treatment", do, "master", from)
		if err = hl.remediate(ctx, q.VM, do); err != nil && do != ledger.RemediationStop {
			return peer.StopAnswer{}, api.Refused("%v", err)
		}
	}
	inv := hl.d.Inventory.Refresh(ctx)
	if do != ledger.RemediationStop {
		info, _ := inv.Find(q.VM)
		return peer.StopAnswer{Detail: "it is " + string(info.State)}, nil
	}
	ans := goneAnswer(inv, q.VM, hl.d.Heartbeats.HungStore())
	if err != nil && ans.Gone != haven.Yes {
		ans.Detail += "; " + err.Error()
	}
	return ans, nil
}

func (hl *Health) remediate(ctx context.Context, id haven.VMID, do ledger.RemediationAction) error {
	switch do {
	case ledger.RemediationResume:
		return hl.d.Remediator.Resume(ctx, id)
	case ledger.RemediationReset:
		hl.Guests.forget(id) // The guest may take a while to boot.
		return hl.d.Remediator.Reset(ctx, id)
	case ledger.RemediationStop:
		return hl.d.Stopper.Stop(ctx, id, false)
	}
	return fmt.Errorf("unknown remediation %q", do)
}

// checkRemediation checks the master's request against this host's own view. A VM that is to be
// stopped may be gone already, if an earlier response was lost.
func (hl *Health) checkRemediation(ctx context.Context, from haven.HostID, q peer.RemediateRequest) (gone bool, err error) {
	switch master, known := hl.d.Consensus.Master(); {
	case hl.d.Hypervisor == nil:
		return false, api.Refused("this host cannot remediate VMs")
	case q.Boot != hl.d.Boot:
		return false, api.Refused("this is boot %s, not %s", hl.d.Boot, q.Boot)
	case known && master != from:
		return false, fmt.Errorf("remediation of VM %s by %s: the master is %s: %w", q.VM, from, master, haven.ErrNotMaster)
	case hl.definitions.orderPending(q.VM):
		return false, api.Refused("a start of the VM is in progress")
	}
	if err := hl.d.Executor.See(q.Term); err != nil {
		return false, err
	}
	inv := hl.d.Inventory.Refresh(ctx)
	info, _ := inv.Find(q.VM)
	switch class := info.StateClass(); {
	case inv.Has(q.VM) == haven.No && q.Action == string(ledger.RemediationStop):
		return true, nil
	case class == haven.ClassIOError, class == haven.ClassHung, info.State == haven.VMStopping, hl.guestHangs(q.VM):
		return false, nil
	case class == haven.ClassUnknown:
		return false, fmt.Errorf("remediate VM %s: its state is unknown: %w", q.VM, haven.ErrUnavailable)
	}
	return false, api.Refused("it no longer needs remediation: %s", info.State)
}

// confirmRemediation asks the master, which verifies its leadership, whether the request is still
// valid.
func (hl *Health) confirmRemediation(ctx context.Context, master haven.HostID, q peer.RemediateRequest) (err error) {
	ans, err := hl.d.Peers.ConfirmRemediation.Call(ctx, master, q)
	if err == nil && !ans.Valid {
		err = api.Refused("%s", ans.Why)
	}
	return err
}
