package vms

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/agent/core/consensus"
	"github.com/haven-ha/haven/internal/agent/host/vms/firmware"
	"github.com/haven-ha/haven/internal/api"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/plain"
	"github.com/haven-ha/haven/storagebeat"
)

// RunningNeeds finds out what a live migration requires, and prepares its target.
type RunningNeeds interface {
	// CanLeave checks whether a running VM of this host can migrate at all.
	CanLeave(ctx context.Context, id haven.VMID) (haven.NeedCheck, error)
	// OfRunning lists what a running VM requires of a target host. If the VM's storage cannot be read, it returns
	// the CPU requirements together with the error.
	OfRunning(ctx context.Context, id haven.VMID) (haven.VMNeeds, error)
	// Prepare starts and refreshes the storage pools that the needs use.
	Prepare(ctx context.Context, needs []haven.Need) error
}

const (
	// prepareTimeout bounds each host's part of the preparation. It is the API's limit for a request.
	prepareTimeout = 15 * time.Second
	// poolsTimeout leaves time to confirm the migration and to check the needs.
	poolsTimeout = prepareTimeout - peer.Timeout - readTimeout
)

// ServeMigrationNeeds tells the master whether a VM could leave this host, and what it would need.
func (mg *Migrations) ServeMigrationNeeds(ctx context.Context, from haven.HostID, q peer.MigrationNeedsRequest) (answer peer.MigrationNeeds, err error) {
	if mg.d.Hypervisor == nil {
		return answer, api.Refused("this host cannot migrate VMs")
	}
	master, _ := mg.d.Consensus.Master()
	if err := consensus.CheckMaster(from, master, q.Term, mg.d.Executor.Highest()); err != nil {
		return answer, fmt.Errorf("check a migration: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, listNeedsTimeout)
	defer cancel()
	defer mg.d.DiskProbe.Reads.MarkUsed()
	answer.Failures = mg.failures.of(mg.infoOf(q.VM), time.Now())
	if answer.Needs, err = mg.d.Needs.OfRunning(ctx, q.VM); err == nil {
		answer.CanLeave, err = mg.d.Needs.CanLeave(ctx, q.VM)
	}
	if err != nil {
		answer.CanLeave = haven.NeedCheck{Problem: err.Error()}
	}
	return answer, nil
}

func (mg *Migrations) infoOf(id haven.VMID) haven.VMInfo {
	inv, _, _, _ := mg.d.Inventory.Get()
	info, _ := inv.Find(id)
	return info
}

// prepareTarget has the target get ready for a VM, and returns an error if the VM must not go there. It returns the
// file in which the VM must keep its UEFI variables there, or "" for its present one.
func (mg *Migrations) prepareTarget(ctx context.Context, q peer.MigrateRequest) (nvram string, err error) {
	listing, cancel := context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	defer mg.d.DiskProbe.Reads.MarkUsed()
	needs, err := mg.d.Needs.OfRunning(listing, q.VM)
	if err != nil && !errors.Is(err, storagebeat.ErrTimeout) { // On slow storage, the disks are left to libvirt.
		return "", err
	}
	ctx, cancel = context.WithTimeout(ctx, prepareTimeout)
	defer cancel()
	here, err := mg.d.locateFirmware(ctx, q.VM)
	if err != nil {
		return "", fmt.Errorf("find the VM's UEFI variables: %w", err)
	}
	if here.NVRAM != "" {
		needs.Host = append(needs.Host, haven.Need{Kind: peer.NeedNVRAM, Name: here.NVRAM})
	}
	ready, err := mg.d.Peers.PrepareMigration.Call(ctx, q.To, peer.PrepareRequest{VM: q.VM, N: q.N, Needs: needs.Host})
	switch {
	case errors.Is(err, haven.ErrNotFound): // Its agent is older.
	case err != nil:
		return "", fmt.Errorf("prepare %s: %w", q.To, err)
	case ready.Met != haven.Yes:
		return "", fmt.Errorf("on %s, %s", q.To, ready)
	}
	return ready.NVRAM, nil
}

// ServePrepareMigration prepares this host for a VM that the caller is about to migrate here. It verifies that this
// host sees the same disks and supports the guest's CPU. libvirt could miss a mismatch in these, which would harm
// the guest.
func (mg *Migrations) ServePrepareMigration(ctx context.Context, from haven.HostID, q peer.PrepareRequest) (peer.Prepared, error) {
	if mg.d.Hypervisor == nil {
		return peer.Prepared{}, api.Refused("this host cannot receive migrations")
	}
	if err := mg.confirm(ctx, q.VM, q.N, from); err != nil {
		return peer.Prepared{}, api.Refused("%s", err)
	}
	pools, cancel := context.WithTimeout(ctx, poolsTimeout)
	defer cancel()
	if err := mg.d.Needs.Prepare(pools, q.Needs); err != nil {
		mg.d.Log.Warn("cannot prepare the storage pools of a VM", "vm", q.VM, "error", err)
	}
	ctx, cancel = context.WithTimeout(ctx, readTimeout)
	defer cancel()
	defer mg.d.DiskProbe.Reads.MarkUsed()
	vital := slices.DeleteFunc(slices.Clone(q.Needs), func(n haven.Need) bool { return !n.HoldsData() && n.Kind != haven.NeedGuestCPU })
	for i, check := range mg.d.Needs.Check(ctx, vital, false) {
		// An unknown result for a disk is accepted, so that slow storage does not block the evacuation of a host.
		if check.Met == haven.No || (check.Met == haven.Unknown && vital[i].Kind == haven.NeedGuestCPU) {
			return peer.Prepared{NeedCheck: check}, nil
		}
	}
	return mg.reserveNVRAM(q), nil
}

// reserveNVRAM finds a file for the UEFI variables of an arriving VM. QEMU would overwrite that of another VM.
func (mg *Migrations) reserveNVRAM(q peer.PrepareRequest) peer.Prepared {
	ready := peer.Prepared{Met: haven.Yes}
	i := slices.IndexFunc(q.Needs, func(n haven.Need) bool { return n.Kind == peer.NeedNVRAM })
	if i < 0 || mg.d.Firmware.ReserveFirmwarePath(q.VM, q.Needs[i].Name) == "" {
		return ready
	}
	ready.NVRAM = firmware.OwnPath(q.Needs[i].Name, q.VM)
	if other := mg.d.Firmware.ReserveFirmwarePath(q.VM, ready.NVRAM); other != "" {
		return peer.Prepared{
			Met:     haven.No,
			Problem: fmt.Sprintf("the VM %s also keeps its UEFI variables at %s", other, ready.NVRAM),
			Fix:     "give it another path: virsh edit " + plain.ShellQuote(other),
		}
	}
	return ready
}
