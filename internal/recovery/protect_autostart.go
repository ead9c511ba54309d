package recovery

import (
	"slices"

	"github.com/haven-ha/haven"
	"github.com/haven-ha/haven/internal/ledger"
)

// DisableAutostart asks an agent to disable libvirt's autostart for a VM. The VM is protected only afterwards. Otherwise a
// host that died in between would start it at its next boot, while it runs elsewhere (P1).
type DisableAutostart struct {
	Host haven.HostID
	VM   haven.VMID
	// Protect is the command to commit on success.
	Protect ledger.ProtectVM
}

// Key allows one request per host and VM at a time.
func (a DisableAutostart) Key() string { return "take-over/" + string(a.Host) + "/" + string(a.VM) }

// protectVM puts a VM and its definition into the ledger. For a new VM, or one known only from a
// restored ledger, the agent must first take over its autostart.
func (pr *protector) protectVM(s *ledger.State, c ledger.ProtectVM) {
	c.At = pr.now
	if vm := s.VMs[c.VM]; vm == nil || s.CanProtectAgain(vm) {
		pr.begin(DisableAutostart{Host: c.Host, VM: c.VM, Protect: c})
		return
	}
	pr.propose(c)
}

// disableAutostartDone records a VM as protected, now that its autostart is disabled. If the DisableAutostart failed, the VM stays
// unprotected until its definition is fetched again.
func (pr *protector) disableAutostartDone(act DisableAutostart, d Done) {
	if d.Err != nil {
		pr.noteFailure(act.Host, act.VM, d)
		return
	}
	act.Protect.Autostart = d.Autostart
	pr.propose(act.Protect)
}

// Instruction is the master's answer about the VMs that are defined on a host.
type Instruction struct {
	// Protected lists the VMs that are in the ledger. libvirt must not autostart them.
	Protected []haven.VMAssignment `json:"protected,omitempty"`
	// SetAside lists the VMs that have moved elsewhere, whose local definitions are stale.
	SetAside []haven.VMID `json:"set_aside,omitempty"`
}

// Instruct returns the instruction for the VMs in a registered host's inventory. latest returns a host's last
// reported inventory.
func Instruct(s *ledger.State, host haven.HostID, inv haven.Inventory, latest func(haven.HostID) haven.Inventory) Instruction {
	var to Instruction
	for i, info := range inv.VMs {
		if recorded := s.Recorded[info.ID]; recorded != nil && info.Manager == "" {
			to.assignLeftover(s, recorded, host, inv, latest)
		}
		vm := s.VMs[info.ID]
		if vm == nil || info.Manager != "" {
			continue
		}
		policy, here := s.PolicyOf(vm), vm.Owner == host && !vm.InAnyMigration()
		activeTransient := !info.Persistent && info.State.Present()
		replicates, digest := replicatesFirmware(s, vm, host), ""
		if replicates {
			digest = vm.Firmware.Digest
		}
		dated := replicates && s.Level >= ledger.EvidenceLevel
		to.Protected = slices.Grow(to.Protected, len(inv.VMs)-i)
		to.Protected = append(to.Protected, haven.VMAssignment{
			VM: vm.ID, Here: here, Autostart: vm.Autostart,
			Isolation: onIsolation(vm.Owner, policy), StorageLost: policy.StorageLost, Heartbeat: policy.Heartbeat != haven.HeartbeatOff,
			Define:   here && activeTransient && definedElsewhere(s, vm, latest),
			Stays:    s.Disarm != nil || vm.Unprotected || slices.ContainsFunc(vm.Facts.Obstacles, func(o haven.Obstacle) bool { return !o.Travels() }),
			Firmware: replicates, FirmwareDigest: digest, RestoreFirmware: vm.AwaitsFirmwareOn(host),
			DateFirmware: dated, FirmwareUndated: dated && vm.Firmware.Read.Boot == "",
		})
		if isStale(s, vm, host) && inv.Has(vm.ID) == haven.No {
			// Set this definition aside only if the owner has a persistent one. Otherwise it may be the last copy (P5).
			if now, listed := latest(vm.Owner).Find(vm.ID); (listed && now.Persistent) || receivedInThisBoot(vm) {
				to.SetAside = append(to.SetAside, vm.ID)
			}
		}
	}
	return to
}

// replicatesFirmware reports whether a host should send its UEFI and TPM state of a VM to the ledger.
func replicatesFirmware(s *ledger.State, vm *ledger.VM, host haven.HostID) bool {
	switch {
	case !vm.Facts.Needs.FirmwareState, vm.Unprotected && s.Level < ledger.RecordedLevel:
		return false
	case vm.RestoresFirmware(): // The ledger's copy is about to replace the host's files.
		return false
	}
	return vm.LastHost == host
}

// definedElsewhere reports whether a host other than the owner has a persistent definition of a VM. If no host has
// one, the user has undefined the VM, and it should disappear when it stops.
func definedElsewhere(s *ledger.State, vm *ledger.VM, latest func(haven.HostID) haven.Inventory) bool {
	for id := range s.Hosts {
		if info, listed := latest(id).Find(vm.ID); id != vm.Owner && listed && info.Persistent {
			return true
		}
	}
	return false
}
