package master

import (
	"context"
	"fmt"
	"time"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/api/peer"
	"github.com/haven-ha/haven/internal/ledger"
	"github.com/haven-ha/haven/internal/recovery"
	"github.com/haven-ha/haven/vmrestart/libvirt"
)

const (
	// collectTimeout bounds one request for the firmware state or the definition that a VM left on its last host.
	collectTimeout = 1500 * time.Millisecond
	// collectFor is how long an order waits for the answer before it goes by the ledger alone.
	collectFor = 10 * time.Second
)

// orderedVM returns copies of a VM's record and of its pending order.
func (ac *Actions) orderedVM(act recovery.SendOrder) (vm ledger.VM, order ledger.OrderRecord, err error) {
	err = fmt.Errorf("send order %s: %w", act.Order, haven.ErrNotFound)
	ac.d.Ledger.View(func(s *ledger.State, _ ledger.Position) {
		if v := s.VMs[act.VM]; v != nil && v.Phase == ledger.PhaseOrdered && v.Order.ID == act.Order {
			vm, order, err = *v, *v.Order, nil
		}
	})
	return vm, order, err
}

// sendOrder sends a committed order to its target. The target confirms it with the master right
// before it starts the VM.
func (ac *Actions) sendOrder(ctx context.Context, m *Term, act recovery.SendOrder) (haven.OrderReport, error) {
	vm, order, err := ac.orderedVM(act)
	if err != nil {
		return haven.OrderReport{}, err
	}
	xml, err := vm.Definition.Unpack()
	if err != nil {
		return haven.OrderReport{}, fmt.Errorf("send order %s: %w", act.Order, err)
	}
	if vm.Facts.Needs.FirmwareState && order.Status == haven.OrderNone && vm.LastHost != act.Host {
		if err := ac.collectFirmware(ctx, m, &vm, xml); err != nil && time.Since(order.CommittedAt).Abs() < collectFor {
			return haven.OrderReport{}, fmt.Errorf("send order %s: %w", act.Order, err)
		}
		if vm, order, err = ac.orderedVM(act); err != nil {
			return haven.OrderReport{}, err
		}
	}
	q := peer.OrderRequest{Order: order.Order, XML: xml, Start: startDetails(ac.d.Ledger.Level(), &vm, act.Host, xml)}
	if err := ac.gatherDiskEvidence(ctx, m, &vm, order, q.Start); err != nil {
		return haven.OrderReport{}, fmt.Errorf("send order %s: %w", act.Order, err)
	}
	if err := ac.d.Consensus.VerifyLeadership(ctx, m.Leadership); err != nil {
		return haven.OrderReport{}, fmt.Errorf("send order %s: %w", act.Order, err)
	}
	if q.Start != nil {
		q.Start.Replaces = knownDefinition(&vm, act.Host)
	}
	return ac.d.Peers.Order.Call(ctx, act.Host, q)
}

// gatherDiskEvidence brings an order's signs of a switch to other images up to date. details may be nil.
func (ac *Actions) gatherDiskEvidence(ctx context.Context, m *Term, vm *ledger.VM, order ledger.OrderRecord, details *peer.StartDetails) (err error) {
	var locks peer.ImageLocks
	if dead, ok := recovery.FreedByDeathOf(vm); ok { // Also if this VM needs no check: its start would take new locks.
		locks, err = ac.leftoverLocks(ctx, m, dead)
	} else {
		locks = m.lockTests.finished(recovery.HostBoot{Host: vm.Revision.Seen.Host, Boot: vm.Revision.Seen.Boot})
	}
	if err != nil || details == nil || details.CheckDisks == nil {
		return err
	}
	check := details.CheckDisks
	check.Signs = withLocks(check.Signs, vm, locks)
	if check.Signs.IsZero() {
		return nil
	}
	confirmed, err := ac.lastHostConfirms(ctx, m, vm)
	if confirmed {
		check.Signs = peer.SwitchSigns{}
	}
	if time.Since(order.CommittedAt).Abs() >= collectFor { // The signs stay, so the target refuses.
		return nil
	}
	return err
}

// collectFirmware brings the ledger's copy up to date from the VM's last host, if that answers.
// A guest writes its last changes while it shuts down, or just before its host reboots.
func (ac *Actions) collectFirmware(ctx context.Context, m *Term, vm *ledger.VM, xml []byte) (err error) {
	if in := m.LastInput(); in == nil || !in.Hosts[vm.LastHost].Connected || vm.RestoresFirmware() {
		return nil
	}
	ask, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	q := peer.FirmwareRequest{VM: vm.ID, XML: xml, Term: m.Term}
	u, err := ac.d.Peers.ReadFirmware.Call(ask, vm.LastHost, q)
	switch {
	case err != nil:
		return fmt.Errorf("fetch firmware state from %s: %w", vm.LastHost, err)
	case u.Problem != "":
		ac.d.Log.Warn("the VM's last host has no usable firmware state; using the ledger's copy",
			"vm", vm.Name, "host", vm.LastHost, "error", u.Problem)
		return nil
	case u.Digest == vm.Firmware.Digest:
		return nil
	}
	u.VM, u.Replaces = vm.ID, vm.Firmware.Digest
	return ac.saveFirmware(ctx, vm.LastHost, u)
}

// startDetails returns what the target must check and restore before it starts a VM with the definition xml. It
// returns nil for an old record without a last host, until the ledger can tell where such a VM ran last.
func startDetails(level int, vm *ledger.VM, target haven.HostID, xml []byte) *peer.StartDetails {
	if vm.LastHost == "" && level < ledger.EvidenceLevel {
		return nil
	}
	needs := vm.Facts.Needs
	if vm.RequirementsEpoch == 0 && !needs.FirmwareState { // The record may be older than that field.
		parsed, err := libvirt.Parse(xml)
		needs.FirmwareState = err == nil && parsed.Needs.FirmwareState
	}
	return &peer.StartDetails{
		Needs: needs.Host, NeedsListed: needs.Listed, RanHereLast: vm.LastHost == target, AcceptDisks: vm.ChangedDisksAccepted, CheckDisks: diskCheck(level, vm, target),
		HasFirmware: needs.FirmwareState, Firmware: vm.Firmware.Data, Outdated: !vm.Firmware.Current(), AcceptLoss: vm.FirmwareLossAccepted,
		Restored: vm.RestoresFirmware(), Resume: recovery.MayResume(vm, target),
	}
}
